/** The guide's repository with its view counter, and its login session, on the README's set-up. */
import { SqlClient } from "@effect/sql"
import { PgClient } from "@effect/sql-pg"
import { describe, expect, layer } from "@effect/vitest"
import { Effect, Layer, Redacted } from "effect"
import { GhostDB, GhostDBTest, NearCache, Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { programWith, write } from "../docs/snippets.js"
import { defectOf } from "../support/exits.js"
import * as Postgres from "../support/postgres.js"
import { poll } from "../support/until.js"
import { database, promised } from "./drivers/support.js"
import { serverLayer } from "./support.js"

interface Posts {
  readonly list: (
    board: number,
    user: number,
    page?: number
  ) => Effect.Effect<ReadonlyArray<{ id: number; title: string | null; views: number }>>
  readonly view: (id: number) => Effect.Effect<unknown>
}

interface Sessions {
  readonly byToken: (token: Redacted.Redacted<string>) => Effect.Effect<{ user_id: number } | undefined>
}

/** Creates a table in a new database, and gives the layer of an audited service. */
const setUp = Effect.fnUntraced(function* (table: Outbox.Rule, create: string) {
  const url = Redacted.make(yield* database)
  const Database = PgClient.layer({ url }).pipe(Transactions.track(PgClient.PgClient, { singleWrites: true }))
  const statements = [create, Outbox.migration([table])]
  const migrate = Effect.flatMap(SqlClient.SqlClient, (sql) => Effect.forEach(statements, (text) => sql.unsafe(text)))
  yield* Effect.provide(migrate, Database)
  return Outbox.layer([table]).pipe(
    Layer.provide(PgClient.layer({ url })),
    Layer.provideMerge(Database),
    Layer.provideMerge(NearCache.layer({ capacity: 1000, consistent: true, shareValues: true })),
    Layer.provide(GhostDB.audited(GhostDBTest))
  )
})

const recipe = programWith("examples/guide/recipes.md", "makePosts")
let copies = 0

/** Runs an audited test of the recipe after these changes to its text. Of 22 posts, the last is user 8's draft. */
const withPosts = <E>(
  changes: Readonly<Record<string, string>>,
  test: (posts: Posts, sql: SqlClient.SqlClient) => Effect.Effect<unknown, E, GhostDB>
) =>
  Effect.gen(function* () {
    // The counts must not expire while a slow machine runs the test.
    const all = Object.entries({ ...changes, '"10 seconds"': '"1 day"' })
    const code = all.reduce((code, [from, to]) => code.replace(from, to), recipe.code)
    const [written] = write(`posts-${copies++}`, [{ ...recipe, code }])
    const { makePosts, posts }: { makePosts: Effect.Effect<Posts>; posts: Outbox.Rule } = yield* promised(
      () => import(written!.file)
    )
    const Live = yield* setUp(
      posts,
      `create table posts as select id, 3 as board, 8 as author, id < 22 as is_public, null::text as title,
        5 as views, now() as created_at from generate_series(1, 22) as id`
    )
    yield* Effect.gen(function* () {
      yield* test(yield* makePosts, yield* SqlClient.SqlClient)
    }).pipe(GhostDB.auditAll, Effect.provide(Live))
  }).pipe(Effect.scoped)

const misses = Effect.map(GhostDB.storeStats, (all) => all.find(({ store }) => store === "posts")?.misses)

describe.skipIf(!Postgres.isInstalled)("the guide's repository", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    it.effect("caches each page for each user", () =>
      withPosts({}, ({ list }) =>
        Effect.gen(function* () {
          const pages = Effect.all([list(3, 7), list(3, 7, 2), list(3, 8, 2), list(3, 8, 3)])
          const loaded = yield* pages
          expect(loaded.map(({ length }) => length)).toEqual([20, 1, 2, 0])
          expect([yield* pages, yield* misses]).toEqual([loaded, 4])
        })
      )
    )

    const shorter = {
      "0 as views": "views",
      '"1 hour",': '"1 hour", audit: false,',
      "views.get(post.id)": "post.views"
    }
    for (const [form, changes, views] of [
      ["long", {}, 5],
      ["shorter", shorter, 6]
    ] as const) {
      it.effect(`lets only the views lag, in the ${form} form`, () =>
        withPosts(changes, ({ list, view }, sql) =>
          Effect.gen(function* () {
            yield* Effect.zipRight(list(3, 7, 2), view(21))
            expect([yield* list(3, 7, 2), yield* misses]).toMatchObject([[{ title: null, views: 5 }], 1])
            yield* sql`update posts set title = 'Tea' where id = 21`
            expect(yield* list(3, 7, 2)).toMatchObject([{ title: "Tea", views }])
            yield* GhostDB.delete("views:21")
            expect(yield* list(3, 7, 2)).toMatchObject([{ views: 6 }])
          })
        )
      )
    }

    it.effect("fails its audit if the exact query returns the views", () =>
      Effect.gen(function* () {
        const exit = yield* Effect.exit(withPosts({ "0 as views": "views" }, ({ list }) => list(3, 7)))
        expect(defectOf(exit)).toContain("reads the ignored column views")
      })
    )
  })
})

describe.skipIf(!Postgres.isInstalled)("the guide's login session", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    it.effect("is cached until its row is deleted, and ends at its time without a write", () =>
      Effect.gen(function* () {
        const [written] = write("sessions", [programWith("examples/guide/recipes.md", "makeSessions")])
        const { makeSessions, sessionRows }: { makeSessions: Effect.Effect<Sessions>; sessionRows: Outbox.Rule } =
          yield* promised(() => import(written!.file))
        const Live = yield* setUp(
          sessionRows,
          "create table sessions (token text, user_id int, expires_at timestamptz)"
        )
        const loads = Effect.map(GhostDB.storeStats, (all) => all.find(({ store }) => store === "session")?.loads)

        yield* Effect.gen(function* () {
          const [{ byToken }, sql] = [yield* makeSessions, yield* SqlClient.SqlClient]
          const userOf = (token: string) => Effect.map(byToken(Redacted.make(token)), (session) => session?.user_id)
          yield* sql`insert into sessions values ('ann', 1, now() + '1 hour'), ('bea', 2, now() + '1 hour')`
          const users = Effect.forEach(["ann", "bea", "nobody"], userOf)
          expect([yield* users, yield* users, yield* loads]).toEqual([[1, 2, undefined], [1, 2, undefined], 3])

          yield* sql`delete from sessions where token = 'ann'`
          expect([yield* users, yield* loads]).toEqual([[undefined, 2, undefined], 4])

          yield* sql`update sessions set expires_at = now() + '500 milliseconds'`
          expect([yield* poll(userOf("bea"), (user) => user === undefined), yield* loads]).toEqual([undefined, 5])
        }).pipe(GhostDB.auditAll, Effect.provide(Live))
      }).pipe(Effect.scoped)
    )
  })
})
