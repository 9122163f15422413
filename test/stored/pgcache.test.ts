/** The log, the triggers and the shared entries of `PgCache` in 0.12.0, 0.13.0 and 0.14.0. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import * as Service from "../../src/core/backend/Service.ts"
import { isolated, run, Server, serverLayer, value } from "../outbox/support.ts"
import { bare, isHit, rename } from "../pgcache/bare.ts"
import { findName, names, start, users } from "../pgcache/support.ts"
import { inOwnProcess } from "../support/inOwnProcess.ts"
import { isInstalled, startCopy } from "../support/postgres.ts"
import { recorder } from "../support/recorder.ts"
import { until } from "../support/until.ts"
import { expectDerivedRows } from "./derivedRows.ts"
import { type Entry, fixture } from "./places.ts"
import { addAdmins, inRecordedDatabase, sharedWords, startReadingAdmins, startViewing } from "./sharedEntries.ts"
import { filledIn, logFactsSql, logWordsOf } from "./words.ts"

const recordedSql = fixture("0.12.0-1e84336/pgcache.sql")

/** Puts the shared entries of a fixture on the servers. */
const putEntries = Effect.fnUntraced(function* (text: string, words: Readonly<Record<string, string>>) {
  const { entries }: { entries: Array<Entry> } = filledIn(text, words)
  yield* Service.backendOf(yield* GhostDB).put(
    entries.map(({ key, value }) => ({ key, value: JSON.parse(value), ttl: 3600 }))
  )
})

/**
 * Starts a process, restores the shared entries of the users 1 and 2, and gives the effect that reads their names. The
 * entries have the name "stored", and the rows have the name "row".
 */
const restore = (file: string, version?: number) =>
  Effect.gen(function* () {
    const nameOf = inOwnProcess(() =>
      PgCache.query("name", findName, {
        args: Schema.Number,
        schema: Schema.NullOr(Schema.String),
        ttl: "1 hour",
        version,
        reads: (id) => [users.where({ id })]
      })
    )
    yield* run("insert into users values (1, 'row', 'a'), (2, 'row', 'a')", recordedSql)
    const inProcess = yield* start(PgCache.layerShared([users], { release: "next" }))
    // A process can judge only the entries that were loaded after it has begun to follow the log.
    yield* inProcess(nameOf(3))
    const words = logWordsOf(yield* value(logFactsSql(users.name)), users.name)
    yield* putEntries(fixture(file), words)
    return inProcess(Effect.forEach([1, 2], (id) => nameOf(id)))
  })

/** What the release's migration cannot serve: a layer's table, a query, and the warning that they get. */
const unserved = {
  "a query without options": [users, () => bare(findName), /lacks the function .*run the SQL of PgCache.migration/],
  "a table by name": ["users", () => bare(findName), /triggers of .*users.*run the SQL of PgCache.migration/],
  "a table by name, and a query with reads": [
    "users",
    () => names().nameOf,
    /triggers of .*users.*run the SQL of PgCache.migration/
  ]
} as const

describe.skipIf(!isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })((it) => {
    it.effect(
      "a shared entry with the query's version is a hit, unless the release's triggers have noted a write since",
      () =>
        Effect.gen(function* () {
          const read = yield* restore("0.12.0-1e84336-effect4/pgcache-versioned.json", 1)
          yield* run("update users set name = 'new' where id = 2")
          assert.deepStrictEqual(yield* read, ["stored", "new"])
        }).pipe(isolated())
    )

    it.effect.each(["0.12.0-1e84336", "0.12.0-1e84336-effect4"])(
      "a shared entry of %s without a version is of another release, and is loaded again",
      (release) =>
        Effect.gen(function* () {
          assert.deepStrictEqual(yield* Effect.flatten(restore(`${release}/pgcache.json`)), ["row", "row"])
        }).pipe(isolated())
    )

    it.effect(
      "the release's functions serve a process, which sees DDL from its commit and asks for the migration",
      () =>
        Effect.gen(function* () {
          const [{ nameOf, loads }, { layer: logger, lines }] = [names(), recorder()]
          yield* run("insert into users values (1, 'row', 'a')", recordedSql)
          const read = (yield* Effect.provide(start(PgCache.layer([users])), logger))(nameOf(1))
          yield* until(
            Effect.map(
              Effect.suspend(() => Effect.as(read, loads.length)),
              (before) => before === loads.length
            )
          )
          yield* run("alter table users alter name type text using upper(name)")
          assert.strictEqual(yield* read, "ROW")
          assert.match(lines.map(({ text }) => text).join(), /run the SQL of PgCache.migration/)
        }).pipe(isolated())
    )

    for (const [what, [table, define, warning]] of Object.entries(unserved)) {
      it.effect(`the release's functions give no old value to ${what}, which asks for the migration`, () => {
        const { layer: logger, lines } = recorder()
        return Effect.gen(function* () {
          yield* run("insert into users values (1, 'row', 'a')", recordedSql)
          const [inProcess, read] = [yield* start(PgCache.layer([table])), define()(1)]
          const twice = inProcess(Effect.all([read, read]))
          assert.deepStrictEqual(yield* twice, ["row", "row"])
          for (const [write, name] of [
            ["update users set name = 'updated'", "updated"],
            ["delete from users", null],
            ["insert into users values (1, 'inserted', 'a')", "inserted"]
          ] as const)
            assert.deepStrictEqual(yield* Effect.andThen(run(write), twice), [name, name])
          assert.match(lines.map(({ text }) => text).join("\n"), warning)

          yield* run(PgCache.migration([table]))
          yield* until("the migration brings hits", inProcess(isHit(read)))
          assert.deepStrictEqual(yield* Effect.andThen(rename("migrated"), twice), ["migrated", "migrated"])
        }).pipe(Effect.provide(logger), isolated())
      })
    }

    it.effect("the migration's function gives the release's processes the answers that their own gave", () =>
      Effect.gen(function* () {
        yield* run(recordedSql)
        const seen = yield* value("txid_current_snapshot()")
        yield* run("insert into users values (1, 'row', 'a')")
        const answers = Effect.forEach(
          ["null, null", `array['users'::regclass]::oid[], array['${users.name}']`],
          (tables) =>
            Effect.map(value(`ghostdb_log.ghostdb_log_confirm('${seen}', ${tables})`), (text) => {
              // They read "unused" only beside stamps. It and the snapshot move with each transaction, and the stamps
              // with the trigger function.
              const { snapshot, stamps, unused, ...rest } = JSON.parse(text)
              return { ...rest, kinds: [typeof snapshot, stamps && [stamps[0].length, typeof unused]] }
            })
        )
        const before = yield* answers
        assert.lengthOf(before[0].notes, 1)
        assert.deepStrictEqual(yield* Effect.andThen(run(PgCache.migration([users])), answers), before)
      }).pipe(isolated())
    )

    it.effect("the migration keeps the log's notes, and its triggers write those that are on record", () =>
      Effect.gen(function* () {
        const { notes, writes } = JSON.parse(fixture("0.12.0-1e84336/pgcache.json"))
        const log = Effect.map(
          value(
            "select json_agg(json_build_object('rule', rule, 'data', data) order by xid, data) from ghostdb_log.ghostdb_log"
          ),
          JSON.parse
        )
        yield* run(recordedSql, ...writes, PgCache.migration([users]), ...writes)
        assert.deepStrictEqual(yield* log, [...notes, ...notes])
      }).pipe(isolated())
    )
  })
)

const byNameSql = fixture("0.13.0-a6505fa/pgcache.sql")

const secondFormatSql = fixture("0.14.0-b4f369f/pgcache.sql")

/** The end of a transaction that was open at a layer's start drops all entries, so the server begins none by itself. */
const quietServer = Layer.effect(Server, startCopy({ autovacuum: "off" }))

describe.skipIf(!isInstalled)("with PostgreSQL, and a table that 0.13.0 has migrated by its name", () =>
  layer(quietServer, { excludeTestServices: true })((it) => {
    it.effect("a query gets its rows, and no warning asks for the migration, before and after that", () =>
      Effect.gen(function* () {
        const { layer: logger, lines } = recorder()
        for (const sql of [byNameSql, PgCache.migration(["users"])]) {
          yield* Effect.all([
            run(sql),
            expectDerivedRows((load) => inOwnProcess(() => PgCache.query("name", load))(1))
          ]).pipe(Effect.provide(PgCache.layer(["users"], { timeout: "1 minute" })), Effect.provide(logger))
        }
        assert.notMatch(lines.map(({ text }) => text).join(), /PgCache.migration/)
      }).pipe(isolated())
    )

    it.effect(
      "no value is old while the two formats' migrations take turns, and the second spares unread columns",
      () =>
        Effect.gen(function* () {
          yield* run("insert into users values (1, 'row', 'a')", byNameSql)
          const [inProcess, read] = [yield* start(PgCache.layer(["users"], { timeout: "1 minute" })), bare(findName)(1)]
          for (const [at, sql] of [secondFormatSql, byNameSql, PgCache.migration(["users"])].entries()) {
            yield* until(inProcess(isHit(read)))
            yield* run(sql)
            assert.strictEqual(yield* Effect.andThen(rename(`name ${at}`), inProcess(read)), `name ${at}`)
            if (sql !== byNameSql)
              yield* until(Effect.andThen(run("update users set team = team || 'a'"), inProcess(isHit(read))))
          }
        }).pipe(isolated())
    )

    it.effect("the triggers write the second format's notes that are on record", () =>
      Effect.gen(function* () {
        const { notes, writes } = JSON.parse(fixture("0.14.0-b4f369f/pgcache.json"))
        yield* run(secondFormatSql, ...writes, PgCache.migration(["users"]), ...writes)
        const log =
          "select json_agg(json_build_object('rule', rule, 'data', data) order by xid) from ghostdb_log.ghostdb_log"
        assert.deepStrictEqual(JSON.parse(yield* value(log)), [...notes, ...notes])
      }).pipe(isolated())
    )

    it.effect("the migration's function has the texts by which the release's processes trust it", () =>
      Effect.gen(function* () {
        yield* run(PgCache.migration(["users"]))
        const source = yield* value("select prosrc from pg_proc where proname ^@ 'ghostdb_log_note_users'")
        assert.include(source, 'insert into "ghostdb_log"."ghostdb_log" (rule, data)')
        assert.match(source, /^ *-- The noted columns are \["id"\]$/m)
      }).pipe(isolated())
    )

    it.effect.each([
      ["is a hit, unless its row was written since", {}, "stored"],
      ["is a miss for another release", { release: "2" }, "row"],
      ["is a miss for a caller with another service", { role: "guest" }, "row"],
      ["is a miss if it has another definition of its table", { definition: "other" }, "row"]
    ] as const)("a shared entry %s", ([, other, expected]) =>
      Effect.gen(function* () {
        const { release, role, ...spoiled } = { release: "1", role: "admin", ...other }
        yield* run("insert into users values (1, 'row'), (2, 'row')", byNameSql)
        const read = yield* startViewing(release)
        const words = { ...(yield* sharedWords), ...spoiled }
        yield* putEntries(fixture("0.13.0-a6505fa/pgcache.json"), words)
        yield* run("update users set name = 'new' where id = 2")
        assert.deepStrictEqual([yield* read(1, role), yield* read(2, role)], [expected, "new"])
      }).pipe(inRecordedDatabase, isolated())
    )

    it.effect.each([
      ["outlasts the writes that its condition leaves out", (text: string) => text, "stored"],
      ["ends at its next time", (text: string) => text.replace(/(?<=nextTime\\":)\d+/g, "1"), "row"]
    ] as const)("a shared entry of 0.14.0 %s", ([, change, expected]) =>
      Effect.gen(function* () {
        yield* Effect.andThen(addAdmins("row"), run(secondFormatSql))
        const read = yield* startReadingAdmins
        yield* putEntries(change(fixture("0.14.0-ced62f5/pgcache.json")), yield* sharedWords)
        yield* run("update users set bio = 'unread' where id = 1", "update users set name = 'new' where id = 2")
        assert.deepStrictEqual([yield* read(1), yield* read(2)], [expected, "new"])
        // A further value counts only once the entry is in memory.
        yield* run("insert into users (id, team, role) values (3, 1, 'member')")
        assert.strictEqual(yield* read(1), expected)
      }).pipe(inRecordedDatabase, isolated())
    )
  })
)
