/** One cache takes a declared table's records, and layers with other caches are non-owners. */
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { describe, expect, layer } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, GhostDBMemory, GhostDBOff, GhostDBTest, Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Records from "../../../../src/outbox/apply/Records.ts"
import * as Installation from "../../../../src/outbox/check/Installation.ts"
import * as Names from "../../../../src/outbox/declare/Names.ts"
import * as Pool from "../../../../src/tables/connection/Pool.ts"
import * as Session from "../../../../src/tables/connection/Session.ts"
import { root } from "../../../docs/snippets.ts"
import * as Postgres from "../../../support/postgres.ts"
import { until } from "../../../support/until.ts"
import { cacheAt, migrated, processOf } from "../../caches.ts"
import { entries, isCached, isProbeCached, members, role, warm } from "../../roles.ts"
import {
  count,
  inTransaction,
  isolated,
  metric,
  notes,
  run,
  Server,
  serverLayer,
  session,
  track,
  value,
  withSingleWrites
} from "../../support.ts"
import { withLimits } from "../../timeLimits.ts"

const set = (to: string) => run(`update members set role = '${to}'`)

/** The role after all committed changes. */
const latestRole = Effect.andThen(Outbox.awaitApplied, role)

const becomesCached = until(Effect.andThen(Outbox.awaitApplied, isCached()))

/** A writer checks the installation after such a statement. */
const check = withSingleWrites(run("drop table if exists other"))

/** Lets the ownerships of all layers lapse, as a pause or a kill does. */
const lapse = run(`update ${notes}_layers set until = '-infinity'`)

/** A database with a warm process of the cache `production`. `other` is a second cache. */
const setUp = Effect.gen(function* () {
  yield* migrated
  const [production, other] = [yield* cacheAt("production"), yield* cacheAt("laptop")]
  const first = yield* processOf(production)
  return { production, other, first, before: yield* first(warm) }
})

const inProcess = { GhostDBTest, GhostDBMemory: GhostDBMemory(), GhostDBOff }

/** A process whose SQL client spells the address differently, so that its transactions involve no other layer. */
const apart = (cache: Parameters<typeof processOf>[0]) =>
  Effect.gen(function* () {
    const on = yield* session(undefined, { maxConnections: 4, host: "localhost" })
    const process = yield* on(Effect.andThen(track, processOf(cache)))
    return Object.assign(<A, E, R>(effect: Effect.Effect<A, E, R>) => on(process(effect)), { ...process })
  })

const writes = {
  "a library's transaction": (to: string) => Transactions.around(set(to)),
  awaitApplied: (to: string) => Effect.andThen(set(to), Outbox.awaitApplied),
  "a tracked transaction": (to: string) => inTransaction(set(to)),
  "hundreds of notes": (to: string) =>
    Transactions.around(run(`do $$ begin for n in 1..300 loop update members set role = '${to}'; end loop; end $$`))
}

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("claims:", (it) => {
    const test = (name: string, body: () => Generator<unknown, void, never>) =>
      it.effect(name, () => isolated()(Effect.gen(body as never) as Effect.Effect<void>))

    for (const [name, own] of Object.entries({ "a second cache": undefined, ...inProcess })) {
      test(`${name} is a non-owner, which reads from the database and leaves the records alone`, function* () {
        const { before, first, other } = yield* setUp
        yield* set("admin")
        const guest = yield* processOf(own ? { layer: own } : other)
        expect(yield* guest(Effect.all([latestRole, isCached()]))).toEqual(["admin", false])
        expect(yield* count("due = '-infinity'")).toBe(1)
        expect(guest.log()).toMatch(/another cache gets the changes to the table "members"/)
        expect(yield* metric("healthy", Names.queue(members.name))).toBe(0)
        expect(yield* first(Effect.all([entries, latestRole, isCached()]))).toEqual([before, "admin", true])
        expect(first.log()).toBe("")
      })

      test(`${name} costs a restart its entries only if it has taken records meanwhile`, function* () {
        const { before, first, other, production } = yield* setUp
        yield* first.stop
        const idle = yield* processOf(own ? { layer: own } : other)
        const second = yield* processOf(production)
        expect(yield* second(warm)).toEqual(before)
        yield* Effect.all([idle.stop, second.stop, set("admin")])
        const standIn = yield* processOf(own ? { layer: own } : other)
        expect([yield* standIn(latestRole), yield* count(), standIn.log()]).toEqual([
          "admin",
          0,
          expect.not.stringContaining("guest")
        ])

        const third = yield* processOf(production)
        expect(yield* third(Effect.all([role, isCached()]))).toEqual(["admin", true])
        const after = yield* third(entries)
        expect(yield* (yield* processOf(production))(warm)).toEqual(after)
        // The stand-in learns of the return from its next look, although that finds no record.
        yield* Effect.andThen(set("owner"), third(Outbox.awaitApplied))
        expect(yield* standIn(Effect.all([latestRole, isCached()]))).toEqual(["owner", false])
      })
    }

    for (const [way, write] of Object.entries(writes)) {
      test(`a process that starts after a flush invalidates by ${way}, and recovers`, function* () {
        const { first, production } = yield* setUp
        yield* first(Effect.flatMap(GhostDB, (client) => client.flush))
        const mistaken = yield* apart(production)
        expect([yield* mistaken(isCached()), yield* first(isCached())]).toEqual([false, true])
        yield* mistaken(write("admin"))
        expect([yield* first(role), (yield* count()) > 0]).toEqual(["admin", true])

        const before = yield* first(warm)
        yield* Effect.all([first.checks.open, mistaken.checks.open, mistaken(until(isProbeCached))])
        expect(yield* mistaken(entries)).toEqual(before)
      })

      for (const hasFunction of [true, false]) {
        test(`a former owner deletes no record of ${way}, ${hasFunction ? "with" : "without"} the query function`, function* () {
          const { first, other, production } = yield* setUp
          const name = yield* value(`select oid::regprocedure from pg_proc where ${Names.isQueryFunction}`)
          yield* Effect.all([first.stop, set("admin"), hasFunction ? Effect.void : run(`drop function ${name}`)])
          const standIn = yield* apart(other)
          const second = yield* processOf(production)
          yield* Effect.all([second(warm), standIn(write("owner")), standIn.stop])
          expect([(yield* count()) > 0, yield* second(latestRole)]).toEqual([true, "owner"])
        })
      }
    }

    test("the database itself refuses to delete or postpone a record under a former epoch", function* () {
      yield* Effect.andThen(setUp, set("admin"))
      const query = Session.make(Pool.ofClient(yield* SqlClient.SqlClient))
      const found = yield* Installation.reader(undefined, [members])(query)
      const under = (epoch: string) =>
        Records.make(query, { ...found, ownerStatus: { ...found.ownerStatus, epoch } }, "''", (_, __, ___, sendText) =>
          sendText()
        )
      const [former, present] = [under("1"), under(yield* value(Names.epoch("ghostdb")))]
      const record = JSON.parse(yield* value(`select json_build_object('id', id::text, 'noted', noted) from ${notes}`))
      const results = yield* Effect.all(
        [former, present].flatMap(({ update, remove }) => [update([record]), remove([record])])
      )
      expect(results.map(({ count }) => count)).toEqual([0, 0, 1, 1])
    })

    test("a writer who learns of a lost ownership during its wait still invalidates its own cache", function* () {
      const { first, other, production } = yield* setUp
      yield* first.stop
      const [writer, reader] = [yield* apart(other), yield* processOf(other)]
      yield* Effect.all([reader(warm), processOf(production)])
      // The first look takes none of so many records, and the next one leaves out the queue of a non-owner.
      const many = "do $$ begin for n in 1..1500 loop update members set role = 'admin'; end loop; end $$"
      yield* writer(Transactions.around(run(many)))
      expect(yield* reader(role)).toBe("admin")
    })

    test("processes of one cache that start at once, pause and are replaced lose no entry", function* () {
      yield* migrated
      const cache = yield* cacheAt("production")
      const all = yield* Effect.forEach([1, 2, 3], () => processOf(cache), { concurrency: "unbounded" })
      const before = yield* all[0]!(warm)
      yield* lapse
      all.push(yield* processOf(cache))
      for (const one of all) expect([yield* one(warm), one.log(), yield* one.stop]).toEqual([before, "", undefined])
      expect(yield* (yield* processOf(cache))(warm)).toEqual(before)
    })

    test("a non-owner takes over from a paused owner, which gets the ownership back at its next look", function* () {
      const { first, other } = yield* setUp
      const guest = yield* processOf(other)
      yield* Effect.all([lapse, guest.checks.open, guest(becomesCached), set("admin"), guest(Outbox.awaitApplied)])
      expect(yield* count()).toBe(0)
      expect(yield* first(Effect.all([latestRole, isCached()]))).toEqual(["admin", true])
    })

    test("a cache that has restarted empty with its service gets the ownership back", function* () {
      const { first, other } = yield* setUp
      yield* Effect.andThen(first.stop, processOf(other))
      expect(yield* (yield* processOf(yield* cacheAt("production")))(isCached())).toBe(true)
      expect(yield* (yield* processOf(yield* cacheAt("production")))(isCached())).toBe(false)
    })

    test("an emptied cache does not wait for the long poll interval of a killed layer, as another cache does", function* () {
      const { other } = yield* setUp
      yield* run(`update ${notes}_layers set seen = seen - interval '5 minutes'`)
      expect(yield* (yield* processOf(other))(isCached())).toBe(false)
      expect(yield* (yield* processOf(yield* cacheAt("production")))(isCached())).toBe(true)
    })

    test("the first cache keeps its rank when the ownership table is emptied, as by a crash", function* () {
      const { first, other } = yield* setUp
      const guest = yield* processOf(other)
      yield* Effect.all([run(`truncate ${notes}_claims, ${notes}_layers`), set("admin"), guest(Outbox.awaitApplied)])
      expect(yield* first(Effect.all([latestRole, isCached()]))).toEqual(["admin", true])
      expect(yield* guest(Effect.all([latestRole, isCached()]))).toEqual(["admin", false])
    })

    test("it also gets it back from a cache that has started on the emptied ownership table", function* () {
      const { first, other } = yield* setUp
      yield* Effect.all([run(`truncate ${notes}_claims, ${notes}_layers`), set("admin"), processOf(other)])
      expect([yield* count(), yield* first(latestRole), yield* first(isCached())]).toEqual([0, "admin", true])
    })

    test("a cache at the owner's address leaves it alone once it has seen it run", function* () {
      yield* setUp
      const guest = yield* processOf(yield* cacheAt("production"))
      yield* Effect.andThen(run(`update ${notes}_layers set seen = now()`), withLimits({ ownership: 0 }, guest(check)))
      expect(yield* guest(isCached())).toBe(false)
    })

    test("the owner of the records can dump the ownership table that an administrator has installed", function* () {
      yield* run("create role owner", Outbox.migration([]), `alter table ${notes} owner to owner`)
      yield* migrated
      expect(yield* value(`has_table_privilege('owner', '${notes}_claims', 'select')`)).toBe("true")
    })

    test("a process that starts while its cache is down waits for its answer, and loses no entry", function* () {
      const { before, first, production } = yield* setUp
      yield* first.stop
      yield* Effect.forEach(production.cluster.nodes, (node) => production.cluster.inject(node, "refuse"))
      const second = yield* withLimits({ startup: 10 }, processOf(production))
      yield* production.cluster.heal()
      expect([yield* second(warm), second.log()]).toEqual([before, expect.not.stringContaining("guest")])
    })

    test("the statement of the warning hands the ownership over for good", function* () {
      const { first, other, production } = yield* setUp
      const guest = yield* processOf(other)
      yield* Effect.andThen(guest.stop, run(/stops the other cache from caching, run: (.*)/.exec(guest.log())![1]!))
      const heir = yield* processOf(other)
      yield* Effect.andThen(heir(warm), set("admin"))
      expect(yield* heir(Effect.all([latestRole, isCached()]))).toEqual(["admin", true])
      for (const former of [first, yield* processOf(production)])
        expect(yield* former(Effect.all([latestRole, isCached()]))).toEqual(["admin", false])
    })

    test("the guide's statement keeps the ownership from a laptop that came first", function* () {
      const { first, other, production } = yield* setUp
      yield* first.stop
      const later = yield* processOf(other)
      const page = readFileSync(join(root, "examples/guide/outbox.md"), "utf8")
      yield* Effect.andThen(
        run(/^update ghostdb\.ghostdb_outbox_claims [^`]*/m.exec(page)![0].replace("todos", "members")),
        later(check)
      )
      expect([yield* (yield* processOf(production))(isCached()), yield* later(isCached())]).toEqual([false, true])
    })

    test("a non-owner that declares a further table first only stands in for the cache that owns its other tables", function* () {
      const [production, preview] = [yield* cacheAt("production"), yield* cacheAt("preview")]
      const users = Outbox.table("users", { id: "integer" })
      yield* Effect.all([migrated, run(Outbox.migration([users])), processOf(production, [users])])
      const guest = yield* processOf(preview, [users, members])
      expect(yield* guest(isCached())).toBe(true)
      expect(yield* (yield* processOf(production, [users, members]))(isCached())).toBe(true)
    })

    test("a non-owner that only reads goes on checking, since its loads keep the database awake", function* () {
      const { first, other } = yield* setUp
      const guest = yield* processOf(other)
      // One check follows its start. The missing column shows when that is over.
      yield* Effect.andThen(run("alter table members rename id to key"), guest.checks.open)
      yield* until(() => guest.log().includes("not recorded"))
      yield* Effect.all([run("alter table members rename key to id"), first.stop])
      yield* guest(until(isCached()))
    })

    test("an owner's check does not fail while the database is read-only", function* () {
      yield* migrated
      const on = yield* session()
      const holder = yield* on(processOf(yield* cacheAt("production")))
      yield* on(run("set default_transaction_read_only = on"))
      yield* holder(check)
      expect([yield* holder(isCached()), holder.log()]).toEqual([true, ""])
    })

    test("parallel tests all cache, and take records", function* () {
      yield* migrated
      const all = yield* Effect.forEach([1, 2, 3], () => processOf({ layer: Layer.fresh(GhostDBTest) }))
      for (const [at, one] of all.entries()) {
        yield* Effect.andThen(one(warm), set(`${at}`))
        expect([yield* one(latestRole), yield* count(), one.log()]).toEqual([`${at}`, 0, ""])
      }
    })

    const inMemory = Effect.suspend(() => processOf({ layer: GhostDBMemory() }))

    test("a second GhostDBMemory is a non-owner, and takes over when the first has stopped", function* () {
      const first = yield* Effect.andThen(migrated, inMemory)
      const before = yield* first(warm)
      const second = yield* inMemory
      expect([yield* second(isCached()), second.log()]).toEqual([false, expect.stringContaining("is a guest")])
      expect([yield* first(entries), first.log()]).toEqual([before, ""])
      yield* second(writes.awaitApplied("admin"))
      expect(yield* first(Effect.all([latestRole, isCached()]))).toEqual(["admin", true])

      yield* first(writes.awaitApplied("owner"))
      yield* Effect.all([first.stop, second.checks.open, second(until(isProbeCached))])
      expect(yield* second(role)).toBe("owner")
    })

    test("the next GhostDBMemory caches at once after a clean stop, also of an idle layer", function* () {
      const first = yield* Effect.andThen(migrated, inMemory)
      const second = yield* Effect.andThen(first.stop, inMemory)
      expect([yield* second(isCached()), second.log()]).toEqual([true, ""])
      yield* Effect.all([
        run(`update ${notes}_layers set seen = seen - interval '1 hour'`),
        second.idleForAnHour,
        second.stop
      ])
      const third = yield* inMemory
      expect([yield* count("true", `${notes}_layers`), yield* third(isCached()), third.log()]).toEqual([2, true, ""])
    })

    test("a GhostDBMemory that was paused while a script took its records has no old value", function* () {
      const service = yield* Effect.andThen(migrated, inMemory)
      yield* Effect.andThen(service(warm), lapse)
      const script = yield* inMemory
      yield* Effect.andThen(script(writes.awaitApplied("admin")), script.stop)
      expect([yield* count(), yield* service(latestRole), yield* service(isCached())]).toEqual([0, "admin", true])
    })

    test("two layers on one GhostDBMemory are one cache", function* () {
      const shared = { layer: Layer.succeedContext(yield* Layer.build(GhostDBMemory())) }
      const all = yield* Effect.all([Effect.andThen(migrated, processOf(shared)), processOf(shared)])
      expect([yield* all[1](isCached()), ...all.map((one) => one.log())]).toEqual([true, "", ""])
    })

    test("a running GhostDBMemory makes no non-owner of a cache on a server, of a test or of GhostDBOff", function* () {
      const memory = yield* Effect.andThen(migrated, inMemory)
      for (const cache of [{ layer: GhostDBOff }, { layer: Layer.fresh(GhostDBTest) }, yield* cacheAt("production")])
        expect((yield* processOf(cache)).log()).toBe("")
      expect(yield* memory(Effect.andThen(Outbox.awaitApplied, isCached()))).toBe(false)
    })

    test("neither a test nor GhostDBOff makes a non-owner of GhostDBMemory", function* () {
      yield* Effect.all([migrated, processOf({ layer: GhostDBOff }), processOf({ layer: Layer.fresh(GhostDBTest) })])
      expect(yield* (yield* inMemory)(isCached())).toBe(true)
    })

    test("caches with different names are independent", function* () {
      const { first, other } = yield* setUp
      const named = Outbox.table("members", { id: "integer" }, { cache: "preview" })
      yield* run(Outbox.migration([named]))
      const preview = yield* processOf(other, [named])
      yield* Effect.andThen(preview(warm), set("admin"))
      for (const one of [preview, first])
        expect([yield* one(latestRole), yield* one(isCached()), one.log()]).toEqual(["admin", true, ""])
    })

    test("a layer goes on without the ownership table, and finds it again after a migration", function* () {
      const { first, other } = yield* setUp
      yield* Effect.andThen(run(`drop table ${notes}_claims`), set("admin"))
      expect(yield* first(Effect.all([latestRole, isCached()]))).toEqual(["admin", true])
      const before = yield* first(entries)
      yield* Effect.andThen(run(Outbox.migration([members])), first.checks.open)
      yield* until(Effect.map(Effect.andThen(first(Outbox.awaitApplied), count("true", `${notes}_claims`)), Boolean))
      expect([yield* (yield* processOf(other))(isCached()), yield* first(entries)]).toEqual([false, before])
    })

    test("a layer that has been idle does not wake the database to release its ownership", function* () {
      const { first } = yield* setUp
      yield* Effect.andThen(first.idleForAnHour, first.stop)
      expect(yield* count("true", `${notes}_layers`)).toBe(1)
    })

    test("a role needs no more than the records' privileges, and gets no more", function* () {
      yield* run("create role service", "create role stranger", "create role backup login", "create schema ghostdb")
      yield* run("grant usage on schema ghostdb to public", Outbox.migration([]))
      yield* run(`grant select on ${notes} to backup`, "grant select on all sequences in schema ghostdb to backup")
      yield* run("alter default privileges grant all on tables to stranger", "create publication whole for all tables")
      yield* Effect.andThen(migrated, run(`grant select, update, delete on ${notes} to service`))
      const [service, stranger] = [yield* session(), yield* session()]
      yield* Effect.all([service(run("set role service")), stranger(run("set role stranger"))])
      yield* service(processOf(yield* cacheAt("production")))
      expect(yield* count("true", `${notes}_claims`)).toBe(1)

      const answer = stranger(value(`ghostdb.ghostdb_claim('{"held": {}}')`))
      const tables = `relname in ('${Names.ownershipTables.join("', '")}')`
      const privileges = "has_table_privilege('stranger', oid, 'select, insert, update, delete, truncate')"
      expect([yield* answer, yield* count(`${tables} and ${privileges}`, "pg_class")]).toEqual([null, 0])
      expect(yield* count("schemaname = 'ghostdb'", "pg_publication_tables")).toBe(1)
      const url = `postgres://backup@127.0.0.1:${(yield* Server).port}/${yield* value("current_database()")}`
      expect(yield* Postgres.client("pg_dump", "-n", "ghostdb", url)).toContain("holders")

      yield* run(`grant all on ${notes} to stranger`, `alter table ${notes} enable row level security`)
      expect(yield* answer).toBe(null)
      yield* run(`create policy layers on ${notes} to stranger using (true)`)
      expect(yield* answer).toContain("epoch")
    })
  })
)
