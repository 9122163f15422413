/** The recipes of a repository with a view counter, and of a login session, with `PgCache` and with the outbox. */

import { PgClient } from "@effect/sql-pg"
import { describe, expect, layer } from "@effect/vitest"
import { Cause, Effect, Exit, Layer, Redacted } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, GhostDBTest, NearCache, Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as PgCache from "effect-ghostdb/PgCache"
import { programWith, write } from "../docs/snippets.ts"
import * as Postgres from "../support/postgres.ts"
import { poll } from "../support/until.ts"
import { database, promised } from "../tables/driver/support.ts"
import { serverLayer } from "./support.ts"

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

type Way = "PgCache" | "Outbox"
const ways: ReadonlyArray<Way> = ["PgCache", "Outbox"]

let copies = 0

/** Imports a recipe after these changes to its text. */
const imported = <Module>(way: Way, name: string, changes: Readonly<Record<string, string>> = {}) => {
  const recipe = programWith(`examples/recipes/${name}.ts`, "PgCache.query")
  const code = Object.entries(changes).reduce((code, [from, to]) => {
    expect(code).toContain(from)
    return code.replace(from, to)
  }, recipe.code)
  const [written] = write(`recipe-${copies++}`, [{ ...recipe, code: code.replaceAll("PgCache", way) }])
  return promised((): Promise<Module> => import(written!.file))
}

/** Creates a table in a new database, and runs an audited test there. The test can count the loads of all queries. */
const audited = Effect.fnUntraced(function* <E>(
  way: Way,
  table: Outbox.Rule,
  create: string,
  test: (loads: Effect.Effect<number>) => Effect.Effect<unknown, E, SqlClient.SqlClient>
) {
  const url = Redacted.make(yield* database)
  const pool = () => PgClient.layer({ url })
  const statements = [create, { PgCache, Outbox }[way].migration([table])]
  const migrate = Effect.flatMap(SqlClient.SqlClient, (sql) => Effect.forEach(statements, (text) => sql.unsafe(text)))
  yield* Effect.provide(migrate, pool())
  if (way === "PgCache") {
    const Live = PgCache.layer([table], { audit: true }).pipe(Layer.provide(pool()), Layer.provideMerge(pool()))
    const counted = Effect.flatMap(PgCache.PgCache, ({ stats }) => test(Effect.map(stats, ({ loads }) => loads)))
    return yield* Effect.provide(counted, Live)
  }
  const Live = Outbox.layer([table]).pipe(
    Layer.provide(pool()),
    Layer.provideMerge(pool().pipe(Transactions.track(PgClient.PgClient, { singleWrites: true }))),
    Layer.provideMerge(NearCache.layer({ capacity: 1000, consistent: true, shareValues: true })),
    Layer.provide(GhostDB.audited(GhostDBTest))
  )
  const loads = Effect.map(GhostDB.storeStats, (all) => all.reduce((sum, { loads }) => sum + loads, 0))
  return yield* Effect.flatMap(Effect.context<GhostDB>(), (context) => test(Effect.provide(loads, context))).pipe(
    GhostDB.auditAll,
    Effect.provide(Live)
  )
})

/** Runs a test of the repository. Of 22 posts, the last is user 8's draft. */
const withPosts = <E>(
  way: Way,
  changes: Readonly<Record<string, string>>,
  test: (posts: Posts, sql: SqlClient.SqlClient, loads: Effect.Effect<number>) => Effect.Effect<unknown, E>
) =>
  Effect.gen(function* () {
    // The counts must not expire while a slow machine runs the test.
    const all = { '"10 seconds"': '"1 day"', ...changes }
    const { makePosts, posts } = yield* imported<{ makePosts: Effect.Effect<Posts>; posts: Outbox.Rule }>(
      way,
      "cache-per-user",
      all
    )
    const create = `create table posts as select id, 3 as board, 8 as author, id < 22 as is_public, null::text as title,
      5 as views, now() as created_at from generate_series(1, 22) as id`
    yield* audited(way, posts, create, (loads) =>
      Effect.gen(function* () {
        yield* test(yield* makePosts, yield* SqlClient.SqlClient, loads)
      })
    )
  }).pipe(Effect.scoped)

const shorter = { "0 as views": "views", '"1 hour",': '"1 hour", audit: false,', "views.get(post.id)": "post.views" }

describe.skipIf(!Postgres.isInstalled)("the guide's recipes", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    for (const way of ways) {
      it.effect(`cache each page for each user, with ${way}`, () =>
        withPosts(way, {}, ({ list }, _, loads) =>
          Effect.gen(function* () {
            const pages = Effect.all([list(3, 7), list(3, 7, 2), list(3, 8, 2), list(3, 8, 3)])
            const loaded = yield* pages
            expect(loaded.map(({ length }) => length)).toEqual([20, 1, 2, 0])
            // Each page has a list and its counts.
            expect([yield* pages, yield* loads]).toEqual([loaded, 8])
          })
        )
      )

      for (const [form, changes] of Object.entries({ long: {}, shorter })) {
        it.effect(`let only the views lag, in the ${form} form, with ${way}`, () =>
          withPosts(way, changes, ({ list, view }, sql, loads) =>
            Effect.gen(function* () {
              yield* Effect.andThen(list(3, 7, 2), view(21))
              expect([yield* list(3, 7, 2), yield* loads]).toMatchObject([[{ title: null, views: 5 }], 2])
              yield* sql`update posts set title = 'Tea' where id = 21`
              expect(yield* list(3, 7, 2)).toMatchObject([{ title: "Tea", views: 6 }])
            })
          )
        )
      }

      it.effect(`show new views when the counts expire, with ${way}`, () =>
        withPosts(way, { '"10 seconds"': '"100 millis"' }, ({ list, view }) =>
          Effect.andThen(
            Effect.andThen(list(3, 7, 2), view(21)),
            Effect.map(
              poll(list(3, 7, 2), ([post]) => post?.views === 6),
              (page) => expect(page).toMatchObject([{ views: 6 }])
            )
          )
        )
      )

      it.effect(`fail their audit if the exact query returns the views, with ${way}`, () =>
        Effect.gen(function* () {
          const exit = yield* Effect.exit(withPosts(way, { "0 as views": "views" }, ({ list }) => list(3, 7)))
          expect(Exit.isFailure(exit) && Cause.pretty(exit.cause)).toContain("reads the ignored column views")
        })
      )

      it.effect(`cache a session until its row is deleted, and end it on time without a write, with ${way}`, () =>
        Effect.gen(function* () {
          const { makeSessions, sessionRows } = yield* imported<{
            makeSessions: Effect.Effect<Sessions>
            sessionRows: Outbox.Rule
          }>(way, "login-session")
          const create = "create table sessions (token text, user_id int, expires_at timestamptz)"
          yield* audited(way, sessionRows, create, (loads) =>
            Effect.gen(function* () {
              const [{ byToken }, sql] = [yield* makeSessions, yield* SqlClient.SqlClient]
              const userOf = (token: string) => Effect.map(byToken(Redacted.make(token)), (session) => session?.user_id)
              yield* sql`insert into sessions values ('ann', 1, now() + '1 hour'), ('bea', 2, now() + '1 hour')`
              const users = Effect.forEach(["ann", "bea", "nobody"], userOf)
              expect([yield* users, yield* users, yield* loads]).toEqual([[1, 2, undefined], [1, 2, undefined], 3])

              yield* sql`delete from sessions where token = 'ann'`
              expect([yield* users, yield* loads]).toEqual([[undefined, 2, undefined], 4])

              yield* sql`update sessions set expires_at = now() + '500 milliseconds'`
              yield* poll(userOf("bea"), (user) => user === undefined)
              // An entry of PgCache ends at the time in its row, so the last read may have loaded it again.
              expect(way === "PgCache" ? [5, 6] : [5]).toContain(yield* loads)
            })
          )
        }).pipe(Effect.scoped)
      )
    }
  })
})
