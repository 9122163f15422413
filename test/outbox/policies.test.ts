/** The recipe of row-level security runs as pasted, and with the outbox, for a role that is no superuser. */
import { readFileSync } from "node:fs"
import { inspect } from "node:util"
import { assert, describe, expect, layer } from "@effect/vitest"
import { Cause, Effect, Exit, Layer } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { programWith, write } from "../docs/snippets.ts"
import * as Postgres from "../support/postgres.ts"
import { poll } from "../support/until.ts"
import { database, pgClient, promised } from "../tables/driver/support.ts"
import { isStarted, serverLayer } from "./support.ts"

interface User {
  readonly tenant: string
  readonly id: number
}

/** The recipe's exports, and `execute`, which runs a statement on the service's pool. */
interface Service {
  readonly Live: Layer.Layer<SqlClient.SqlClient, unknown, GhostDB>
  /** The layer of `PgCache` migrates by itself. */
  readonly migrate?: Effect.Effect<unknown, unknown>
  readonly listDrafts: (user: User) => Effect.Effect<ReadonlyArray<string>, unknown>
  readonly addDraft: (user: User, title: string) => Effect.Effect<unknown, unknown>
  readonly execute: (text: string) => Effect.Effect<ReadonlyArray<object>, unknown>
}

/** A part of a program, and what takes its place. */
type Edit = readonly [part: RegExp, replacement: string]

const edited = (code: string, edits: ReadonlyArray<Edit>) =>
  edits.reduce((text, [part, replacement]) => {
    assert.match(text, part)
    return text.replace(part, () => replacement)
  }, code)

const recipe = "examples/recipes/row-level-security"

/** The recipe, and its function for Drizzle. */
const asPasted = [
  programWith(`${recipe}.ts`, "export const Live").code,
  /^import \{ sql \}.*/ms
    .exec(programWith(`${recipe}-drizzle.ts`, "queryAs").code)![0]
    .replace(/^(type User|import \{ Effect) .*/gm, "")
].join("\n")

/** The example with the outbox in place of `PgCache`, as the recipe describes it. */
const example = edited(asPasted.replaceAll("PgCache", "Outbox"), [
  [/^/, 'import { Transactions } from "effect-ghostdb"\n'],
  [
    /^export const Live.*/m,
    `const pool = (maxConnections) => PgClient.layer({ url, maxConnections, connectTimeout: "1 minute" })
    export const migrate = Effect.provide(PgClient.PgClient.use((sql) => sql.unsafe(Outbox.migration(tables))), pool(1))
    export const Live = Outbox.layer(tables).pipe(
      Layer.provide(pool(2)),
      Layer.provideMerge(pool(10).pipe(Transactions.track(PgClient.PgClient, { singleWrites: true })))
    )`
  ]
])

const withExecute: Edit = [
  /$/,
  "export const execute = (text) => Effect.flatMap(PgClient.PgClient, (sql) => sql.unsafe(text))"
]
const patient: Edit = [/\{ url \}/, '{ url, connectTimeout: "1 minute" }']

/** The pool and `Db` of the outbox's set-up with a driver. */
const wrappedPool = /^function discard.*?^const Database = .*?$/ms.exec(
  programWith("examples/guide/outbox.md", "export const Live").code
)![0]

/** Each service has one connection, so that a setting which outlives its transaction meets the next statement. */
const services = {
  "Effect SQL": edited(example, [[/pool\(10\)/, "pool(1)"], withExecute]),
  Drizzle: edited(example, [
    [/const sql = yield.*/, "const db = yield* Db"],
    [/const query = .*/, 'const query = async (tx) => (await tx.execute("select title from drafts order by 1")).rows'],
    [/asUser\(user, query\)/, "queryAs(db, user, query)"],
    [
      /^export const addDraft.*?(?=^import)/ms,
      `import { drizzle } from "drizzle-orm/node-postgres"
      import { Context } from "effect"
      import pg from "pg"
      const { DATABASE_URL } = process.env
      ${wrappedPool}
      export const addDraft = (user, title) => Effect.flatMap(Db, (db) =>
        queryAs(db, user, (tx) => tx.execute(sql\`insert into drafts values \${[user.tenant, user.id, title]}\`)))
      export const execute = (text) => Effect.flatMap(Db, (db) => Effect.promise(async () => (await db.execute(text)).rows))
      export const migrate = Effect.provide(execute(Outbox.migration(tables)), Database)
      const unwrap = Layer["unwrapScoped"] ?? Layer["unwrap"]
      export const Live = Layer.provide(Database, unwrap(Effect.map(makePool(2), (driver) => Outbox.layer(tables, { driver }))))
      `
    ],
    [/makePool\(10\)/, "makePool(1)"],
    [/connectionTimeoutMillis: \d+/, "connectionTimeoutMillis: 60_000"]
  ])
}

const withoutMembership: Edit = [/memberRows\.where.*/, ""]

/** With these edits, each read of the Drizzle service follows an insert in a transaction, which its load is given. */
const inTransaction: ReadonlyArray<Edit> = [
  [/export const listDrafts/, "const read"],
  [
    /$/,
    `export const listDrafts = (user) => Effect.flatMap(Db, (db) => Transactions.drizzle(db)((tx) =>
      Effect.promise(() => tx.execute(sql\`insert into drafts values \${[user.tenant, user.id, "new"]}\`)).pipe(
        Effect.andThen(Effect.provideService(read(user), Db, tx)))))`
  ]
]

const ann = { tenant: "acme", id: 1 }
const users = [ann, { tenant: "acme", id: 2 }, { tenant: "globex", id: 1 }, { tenant: "globex", id: 2 }]
const ownDrafts = [["acme 1"], ["acme 2"], ["globex 1"], ["globex 2"]]
const withoutAnn = [[], ...ownDrafts.slice(1)]

const revoke = "delete from memberships where user_id = 1 and tenant_id = 'acme'"
const grant = "insert into memberships values (1, 'acme')"

const identity = `select trim(concat_ws(' ', current_user,
  current_setting('app.tenant_id', true), current_setting('app.user_id', true))) as name`

const loads = Effect.map(GhostDB.storeStats, ([drafts]) => drafts?.loads)

const failureOf = <R>(effect: Effect.Effect<unknown, unknown, R>) =>
  Effect.map(Effect.exit(effect), (exit) =>
    Exit.isFailure(exit) ? `${Cause.pretty(exit.cause)} ${inspect(Cause.squash(exit.cause), { depth: 6 })}` : ""
  )

interface Scene extends Service {
  readonly readAll: Effect.Effect<ReadonlyArray<ReadonlyArray<string>>, unknown>
  /** Runs a statement as another program does. */
  readonly outside: (text: string) => Effect.Effect<unknown>
}

let copies = 0

/** Runs a test with a service on a new database, in which each user has one draft in each tenant. */
const serving = (
  code: string,
  test: (scene: Scene) => Effect.Effect<unknown, unknown, GhostDB | SqlClient.SqlClient>,
  cache: Layer.Layer<GhostDB, unknown> = GhostDBTest
) =>
  Effect.gen(function* () {
    const url = yield* database
    const admin = yield* pgClient(url)
    const outside = (text: string) => promised(() => admin.query(text))
    yield* Effect.acquireRelease(
      outside(`create role service login createrole;
        grant create on database ${admin.database} to service; grant create on schema public to service;
        set role service; ${readFileSync(`${recipe}.sql`, "utf8")} reset role;
        insert into memberships values (1, 'acme'), (2, 'acme'), (1, 'globex'), (2, 'globex');
        insert into drafts select tenant_id, user_id, tenant_id || ' ' || user_id from memberships`),
      () => outside("drop owned by service cascade; drop role app_user, service")
    )
    const env = JSON.stringify({ DATABASE_URL: url.replace("postgres@", "service@") })
    const [written] = write(`policies-${copies++}`, [{ source: recipe, code: edited(code, [[/process\.env/, env]]) }])
    const service: Service = yield* promised(() => import(written!.file))
    yield* service.migrate ?? Effect.void
    const hasOutbox = code.includes("Outbox.layer")
    // A poll that applied the migration's records late would cost a test its hits.
    if (hasOutbox) yield* outside("delete from ghostdb.ghostdb_outbox")
    const readAll = Effect.forEach(users, service.listDrafts, { concurrency: "unbounded" })
    yield* Effect.provide(
      Effect.andThen(hasOutbox ? isStarted : Effect.void, test({ ...service, outside, readAll })),
      Layer.provideMerge(service.Live, cache)
    )
  }).pipe(Effect.scoped)

describe.skipIf(!Postgres.isInstalled)("the example of row-level security", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    it.effect(
      "follows memberships and policies with PgCache, and a changed function once all entries are dropped",
      () =>
        serving(edited(asPasted, [patient, withExecute]), ({ execute, outside, readAll }) =>
          Effect.gen(function* () {
            expect(yield* readAll).toEqual(ownDrafts)
            yield* outside(revoke)
            expect(yield* readAll).toEqual(withoutAnn)
            yield* outside(grant)
            expect(yield* readAll).toEqual(ownDrafts)
            const allow = (all: boolean) =>
              execute(`create or replace function allowed() returns boolean language sql as 'select ${all}'`)
            yield* Effect.andThen(allow(false), execute("alter policy own_drafts on drafts using (allowed())"))
            expect(yield* poll(readAll, (all) => all.flat().length === 0)).toEqual([[], [], [], []])
            yield* allow(true)
            yield* execute(/^select nextval.*$/m.exec(readFileSync("examples/guide/pgcache.md", "utf8"))![0])
            expect(yield* readAll).toEqual(users.map(() => ownDrafts.flat()))
          })
        )
    )

    it.effect("passes the audit of PgCache, whether or not it names the membership", () =>
      Effect.gen(function* () {
        const code = edited(asPasted, [patient, [/migrate: true/, "migrate: true, audit: true"]])
        yield* serving(code, ({ listDrafts }) => listDrafts(ann))
        yield* serving(edited(code, [withoutMembership]), ({ listDrafts }) => listDrafts(ann))
      })
    )

    for (const [name, code] of Object.entries(services)) {
      it.effect(`caches each user's own rows, and follows memberships and writes, with ${name}`, () =>
        serving(code, ({ addDraft, execute, listDrafts, outside, readAll }) =>
          Effect.gen(function* () {
            expect(yield* readAll).toEqual(ownDrafts)
            expect(yield* readAll).toEqual(ownDrafts)
            expect(yield* loads).toBe(4)

            yield* execute(revoke)
            expect(yield* readAll).toEqual(withoutAnn)
            expect(yield* loads, "the other user keeps both entries").toBe(6)
            expect(yield* failureOf(addDraft(ann, "refused"))).toContain("violates row-level security policy")
            yield* execute(grant)
            expect(yield* readAll).toEqual(ownDrafts)

            yield* outside(revoke)
            expect(yield* poll(readAll, ([first]) => first?.length === 0)).toEqual(withoutAnn)
            yield* outside(grant)
            expect(yield* poll(readAll, ([first]) => first?.length === 1)).toEqual(ownDrafts)

            yield* addDraft(ann, "new")
            expect(yield* listDrafts(ann)).toEqual(["acme 1", "new"])
          })
        )
      )

      it.effect(`leaves no setting to the pool's next user, even after a failed load, with ${name}`, () =>
        serving(code, ({ addDraft, execute, listDrafts, outside }) =>
          Effect.gen(function* () {
            const before = yield* execute(identity)
            expect(before).toMatchObject([{ name: "service" }])
            yield* listDrafts(ann)
            expect(yield* execute(identity)).toEqual(before)
            yield* addDraft(ann, "new")
            expect(yield* execute(identity)).toEqual(before)
            yield* outside("revoke select on drafts from app_user")
            expect(yield* failureOf(listDrafts(ann))).toContain("permission denied")
            expect(yield* execute(identity)).toEqual(before)
            expect(yield* execute("select title from drafts")).toHaveLength(5)
          })
        )
      )

      it.effect(`passes an audit only if it names the membership, with ${name}`, () =>
        Effect.gen(function* () {
          const audit = (code: string) =>
            serving(code, ({ listDrafts }) => GhostDB.auditAll(listDrafts(ann)), GhostDB.audited(GhostDBTest))
          yield* audit(code)
          expect(yield* failureOf(audit(edited(code, [withoutMembership])))).toContain(
            "reads the table memberships without declaring"
          )
        })
      )
    }

    it.effect("serves no former member even if it does not name the membership", () =>
      serving(edited(services["Effect SQL"], [withoutMembership]), ({ execute, readAll }) =>
        Effect.gen(function* () {
          yield* readAll
          yield* execute(revoke)
          expect(yield* readAll).toEqual(withoutAnn)
        })
      )
    )

    it.effect("follows a changed policy once the table's tags are expired", () =>
      serving(services["Effect SQL"], ({ execute, readAll }) =>
        Effect.gen(function* () {
          yield* readAll
          yield* execute("alter policy own_drafts on drafts using (false)")
          yield* Outbox.awaitApplied
          expect(yield* readAll).toEqual(ownDrafts)
          yield* GhostDB.expireTags(["outbox-table:drafts", "outbox-table:drafts/"])
          expect(yield* readAll).toEqual([[], [], [], []])
        })
      )
    )

    it.effect("gives each user only their own rows, with uncommitted ones, in a transaction of Drizzle", () =>
      serving(edited(services.Drizzle, inTransaction), ({ execute, readAll }) =>
        Effect.gen(function* () {
          expect(yield* readAll).toEqual(ownDrafts.map((titles) => [...titles, "new"]))
          expect(yield* execute(identity)).toMatchObject([{ name: "service" }])
        })
      )
    )

    it.effect("caches nothing in an outer transaction, and keeps its settings until that ends", () =>
      serving(services["Effect SQL"], ({ addDraft, execute, listDrafts, readAll }) =>
        Effect.gen(function* () {
          const sql = yield* SqlClient.SqlClient
          const body = Effect.gen(function* () {
            yield* addDraft(ann, "new")
            expect(yield* listDrafts(ann)).toEqual(["acme 1", "new"])
            expect(yield* execute(identity)).toMatchObject([{ name: "app_user acme 1" }])
          })
          yield* Effect.flip(sql.withTransaction(Effect.andThen(body, Effect.fail("rolled back"))))
          expect(yield* readAll).toEqual(ownDrafts)
          yield* sql.withTransaction(body)
          expect(yield* execute(identity)).toMatchObject([{ name: "service" }])
          expect(yield* listDrafts(ann)).toEqual(["acme 1", "new"])
        })
      )
    )
  })
})
