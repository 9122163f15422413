/** The triggers, notes and tags of declared tables, also with secret and with ignored columns. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Layer, Record, Schema } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import { count, isolated, isStarted, noPolls, notes, pollingOnce, run, serverLayer, value } from "../outbox/support.ts"
import * as Postgres from "../support/postgres.ts"
import * as Declared from "./declaredTables.ts"
import { expectDerivedRows } from "./derivedRows.ts"
import * as Ignored from "./ignoredColumns.ts"
import { fixture, patient } from "./places.ts"
import * as Secret from "./secretColumns.ts"

type Tags = Readonly<Record<string, Array<string>>>

const [firstSql, withClaims] = [fixture("0.5.0-1e3acdd/tables.sql"), fixture("0.10.0-e14565d/tables.sql")]

const expectTags = (stored: Tags, recorded: Tags) => {
  assert.hasAllKeys(stored, Object.keys(recorded))
  for (const [name, tags] of Object.entries(recorded)) {
    assert.isNotEmpty(tags, name)
    assert.includeMembers(stored[name]!, tags, name)
  }
}

const upgrades = [
  ["declared tables of 0.5.0", firstSql, Declared.schemas, Declared.expectUpgrade(Declared.writes)],
  ["declared tables of 0.10.0", withClaims, Declared.schemas, Declared.expectUpgrade(Declared.writes)],
  ["secret columns", fixture("0.6.0-f53ebfb/secrets.sql"), Secret.schemas, Secret.expectUpgrade(Secret.writes)],
  ["ignored columns", fixture("0.8.0-c0bb0de/ignored.sql"), Ignored.schemas, Ignored.expectUpgrade(Ignored.writes)]
] as const

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })((it) => {
    for (const [name, sql, schemas, expectUpgrade] of upgrades) {
      it.effect.each(Record.keys(schemas))(`${name} work on a %s table, before and after the migration`, (shape) =>
        Effect.andThen(run(...schemas[shape], sql), expectUpgrade).pipe(isolated())
      )
    }

    it.effect(
      "the plan function of 0.13.0 finds the rows that a query does not name, before and after the migration",
      () =>
        Effect.gen(function* () {
          const [orgs, users] = [Outbox.table("orgs", {}), Outbox.table("users", { id: "integer" })]
          const options = { ...patient, args: Schema.Number, schema: Schema.NullOr(Schema.String) }
          yield* run("create table orgs (id int)")
          for (const sql of [fixture("0.13.0-a6505fa/tables.sql"), Outbox.migration([orgs, users])]) {
            yield* Effect.all([
              run(sql),
              pollingOnce(Layer.build(Outbox.layer([orgs, users], noPolls))),
              Outbox.awaitApplied,
              isStarted,
              expectDerivedRows((load) => {
                const nameOf = Outbox.query("name", load, { ...options, reads: () => [orgs.all] })
                return Effect.andThen(Outbox.awaitApplied, nameOf(1))
              })
            ]).pipe(Effect.scoped)
          }
        }).pipe(isolated())
    )

    it.effect("declared tables get the tags and trigger functions that are on record", () =>
      Effect.gen(function* () {
        const functions = value(
          "select md5(string_agg(prosrc, '' order by proname)) from pg_proc where proname ^@ 'ghostdb_note_'"
        )
        const before = yield* Effect.andThen(run(...Declared.schemas.plain, firstSql), functions)
        assert.strictEqual(yield* Effect.andThen(run(Declared.migration), functions), before)
        expectTags(yield* Declared.storedTags, JSON.parse(fixture("0.5.0-1e3acdd/tables.json")))
      }).pipe(isolated())
    )

    it.effect("secret columns get the notes and tags that are on record", () =>
      Effect.gen(function* () {
        const recorded = JSON.parse(fixture("0.6.0-f53ebfb/secrets.json"))
        yield* run(...Secret.schemas.plain, Secret.migration)
        assert.deepStrictEqual(yield* Secret.writtenNotes, recorded.notes)
        expectTags(yield* Secret.storedTags, recorded.tags)
      }).pipe(isolated())
    )

    it.effect("ignored columns get the triggers, notes and tags that are on record", () =>
      Effect.gen(function* () {
        const recorded = JSON.parse(fixture("0.8.0-c0bb0de/ignored.json"))
        yield* run(...Ignored.schemas.plain, Ignored.migration)
        assert.deepStrictEqual(yield* Ignored.triggerNames, recorded.triggers)
        assert.deepStrictEqual(yield* Ignored.writtenNotes, recorded.notes)
        expectTags(yield* Ignored.storedTags, recorded.tags)
      }).pipe(isolated())
    )

    it.effect.each(Record.keys(Declared.schemas))("a release's triggers are removed from a %s table", (shape) =>
      Effect.gen(function* () {
        const triggers = count("tgname like 'ghostdb%' and tgrelid::regclass::text !~ 'ghostdb'", "pg_trigger")
        yield* run(...Declared.schemas[shape], firstSql)
        assert.isAbove(yield* triggers, 0)
        yield* run(...Object.values(Declared.tables).map(({ name }) => Outbox.removal(name)))
        assert.strictEqual(yield* triggers, 0)
      }).pipe(isolated())
    )

    it.effect("a layer calls its own function for queries or none, and a migration keeps a release's", () =>
      Effect.gen(function* () {
        const functionIn = (sql: string) => /ghostdb_queries_[0-9a-f]{8}/.exec(sql)?.[0]
        const [own, earlier] = [functionIn(Declared.migration), fixture("0.8.0-c0bb0de/ignored.sql")]
        const called = Effect.gen(function* () {
          const { applyNotes, fill, missing } = yield* Declared.startProcess
          yield* Effect.all([fill, run("delete from deletes", "insert into orgs values (1)"), applyNotes])
          assert.deepStrictEqual(yield* missing, ["orgs"])
          return functionIn(yield* value("select query from deletes"))
        }).pipe(Effect.scoped)
        yield* run(
          ...Declared.schemas.plain,
          firstSql,
          "create table deletes (query text)",
          `create function log_delete() returns trigger language plpgsql
            as 'begin insert into public.deletes values (current_query()); return null; end'`,
          `create trigger log_delete after delete on ${notes} for each row execute function log_delete()`
        )
        assert.isUndefined(yield* called)
        yield* run(...Ignored.schemas.plain, earlier, Declared.migration)
        assert.strictEqual(yield* called, own)
        assert.strictEqual(yield* count(`proname = '${functionIn(earlier)}'`, "pg_proc"), 1)
      }).pipe(isolated())
    )
  })
)
