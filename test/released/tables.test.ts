/** The tags and triggers of declared tables are a stored format, which releases share with the sources. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Exit, Option, Record, Schema, Scope } from "effect"
import type { Table } from "effect-ghostdb/Outbox"
import { count, isolated, pollingOnce, run, serverLayer, value } from "../outbox/support.ts"
import * as Postgres from "../support/postgres.ts"
import * as DeclaredTables from "./declaredTables.ts"
import { patient } from "./namedStores.ts"
import { previous, type Release, recorded, recordsSince, sources } from "./releases.ts"

const {
  expectUpgrade,
  longText,
  oddText,
  readerNames,
  schemas,
  startLayers,
  startNode,
  startProcess,
  storedTags,
  uuid
} = DeclaredTables

const records = await recordsSince("0.5.0-1e3acdd")

const currentSql = DeclaredTables.migration(sources)

const ofAnyTodo = ["all", "doubtful"] as const
const ofFirstOrg = ["number", "tenant", "common"] as const

/** Statements, and the readers that each invalidates. Together they leave the tables empty. */
const writes: ReadonlyArray<readonly [string, ReadonlyArray<DeclaredTables.ReaderName>]> = [
  [`insert into todos values (1, 1, '${oddText}')`, [...ofAnyTodo, ...ofFirstOrg, "text"]],
  [`insert into todos values (${2n ** 62n}, null, '${longText}')`, [...ofAnyTodo, "bigint", "null", "list", "long"]],
  [`insert into todos values (2, 9, 'b', '${uuid}'), (3, 3, 'c', null)`, [...ofAnyTodo, "columns", "uuid", "list"]],
  // In a partitioned table, this moves the row.
  ["update todos set org = -2 where id = 1", [...ofAnyTodo, ...ofFirstOrg, "digits", "text"]],
  ["delete from todos where id = 3", [...ofAnyTodo, "list"]],
  // So many values expire the tag of their column.
  ["insert into todos select generate_series(1001, 2500), 9, 'c'", [...ofAnyTodo, "bigint"]],
  ['insert into "sales:eu"."lines/é" values (8); insert into orgs values (1)', ["lines", "orgs"]],
  ['update "sales:eu"."lines/é" set "Order=id" = 7', ["lines", "order"]],
  ['truncate todos, orgs, "sales:eu"."lines/é"', readerNames]
]

/** Starts a process with its own declaration of `sessions`, and a store of that name which reads sessions by token. */
const startSessions = (name: string, release: Release, node: string, table: Table) =>
  Effect.gen(function* () {
    const { GhostDB, Outbox } = release
    // The outcome depends on which process applies a note, so none may take one by itself.
    const inProcess = yield* pollingOnce(startLayers(release, node, [table]))
    const store = GhostDB.store(name, Schema.String, { ...patient, key: Schema.Number })
    const missing = inProcess(Effect.filter([1, 2], (id) => Effect.map(store.get(id), Option.isNone)))
    const load = (id: number) =>
      store.getOrElse(id, Effect.as(Outbox.reads(table.where({ token: `hush ${id}` })), name))
    const applyNotes = inProcess(Outbox.awaitApplied)
    yield* applyNotes
    const fill = inProcess(Effect.forEach([1, 2], load)).pipe(
      Effect.andThen(missing),
      Effect.repeat({ until: ({ length }) => length === 0 })
    )
    return { applyNotes, fill, missing }
  })

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("declared tables", (it) => {
    describe.each(records)("of $name", ({ name, release }) => {
      const sql = recorded(name, "tables.sql")
      const tags: Record<string, Array<string>> = JSON.parse(recorded(name, "tables.json"))

      it.effect("give the sources' readers the tags that are on record", () =>
        Effect.gen(function* () {
          yield* run(...schemas.plain, currentSql)
          const stored = yield* storedTags(sources)
          assert.sameMembers(Object.keys(tags), [...readerNames])
          for (const name of readerNames) {
            assert.isNotEmpty(tags[name], name)
            assert.includeMembers([...stored[name]], tags[name]!, name)
          }
        }).pipe(isolated())
      )

      it.effect("have the sources' trigger functions", () =>
        Effect.gen(function* () {
          const functions = value(
            "select md5(string_agg(prosrc, '' order by proname)) from pg_proc where proname ^@ 'ghostdb_note_'"
          )
          const before = yield* Effect.andThen(run(...schemas.plain, sql), functions)
          assert.strictEqual(yield* Effect.andThen(run(currentSql), functions), before)
        }).pipe(isolated())
      )

      for (const [shape, schema] of Record.toEntries(schemas)) {
        it.effect(`the sources remove its triggers from a ${shape} table`, () =>
          Effect.gen(function* () {
            const triggers = count("tgname like 'ghostdb%' and tgrelid::regclass::text !~ 'ghostdb'", "pg_trigger")
            yield* run(...schema, sql)
            assert.isAbove(yield* triggers, 0)
            yield* run(
              ...Object.values(DeclaredTables.of(release ?? sources)).map(({ name }) => sources.Outbox.removal(name))
            )
            assert.strictEqual(yield* triggers, 0)
          }).pipe(isolated())
        )
      }

      // The tests of two processes cover the previous release's SQL.
      if (name !== previous) {
        it.effect.each(Record.keys(schemas))(
          "serve the sources on a %s table, before and after their migration",
          (shape) => Effect.andThen(run(...schemas[shape], sql), expectUpgrade(writes)).pipe(isolated())
        )
      }

      if (release === undefined) return

      it.effect(
        "meet a secret column, whichever process applies a note, and learn its values only by their own triggers",
        () =>
          Effect.gen(function* () {
            const tables = {
              secret: sources.Outbox.table("sessions", { token: "secret" }),
              text: release.Outbox.table("sessions", { token: "text" }),
              without: release.Outbox.table("sessions")
            }
            yield* run("create table sessions (token text)", sources.Outbox.migration([tables.secret]))
            const { address, node } = yield* startNode
            const stored = Effect.map(node.entries, (entries) => JSON.stringify(entries))
            const secret = yield* startSessions("secret", sources, address, tables.secret)
            type Process = typeof secret
            const startEarlier = (name: "text" | "without") =>
              Effect.andThen(
                run(release.Outbox.migration([tables[name]])),
                startSessions(name, release, address, tables[name])
              )
            /** The missing entries of `secret` and of another process, after a write that one of them has applied. */
            const missing = (other: Process, applying: Process, token = "hush 1") =>
              Effect.all([
                secret.fill,
                other.fill,
                run(`insert into sessions values ('${token}')`),
                applying.applyNotes
              ]).pipe(
                Effect.andThen(Effect.all([secret.missing, other.missing])),
                Effect.map((all) => all.join(" and "))
              )

            const without = yield* startEarlier("without")
            assert.strictEqual(yield* missing(without, without), "1 and 1,2")
            assert.strictEqual(yield* missing(without, secret), "1 and 1,2")
            assert.notInclude(yield* stored, "hush")

            const text = yield* startEarlier("text")
            assert.strictEqual(yield* missing(text, text), "1 and 1")
            assert.strictEqual(yield* missing(text, secret), "1 and 1,2")
            assert.strictEqual(yield* missing(text, secret, "unread"), " and 1,2")
            assert.notInclude(yield* stored, "unread")
          }).pipe(isolated())
      )

      for (const [shape, schema] of Record.toEntries(schemas)) {
        for (const [whose, migrations] of [
          ["the release's migration", [sql]],
          ["the release's migration and then the sources'", [sql, currentSql]],
          ["the sources' migration", [currentSql]],
          ["the sources' migration and then the release's", [currentSql, sql]]
        ] as const) {
          it.effect(`either process ends the right entries of both, on a ${shape} table after ${whose}`, () =>
            Effect.gen(function* () {
              yield* run(...schema, ...migrations)
              const { address } = yield* startNode
              const [earlier, current] = [yield* startProcess(release, address), yield* startProcess(sources, address)]
              for (const [who, applying] of Record.toEntries({ earlier, current })) {
                for (const [statements, ended] of writes) {
                  yield* Effect.all([earlier.fill("earlier"), current.fill("current")])
                  yield* Effect.all([run(...statements.split("; ")), applying.applyNotes])
                  // Each process reads the entries that the other has stored.
                  for (const missing of [yield* current.missingIn("earlier"), yield* earlier.missingIn("current")]) {
                    assert.sameMembers(missing, [...ended], `${statements.slice(0, 60)}, applied by the ${who} process`)
                  }
                }
              }
            }).pipe(isolated())
          )
        }

        it.effect(`run beside two deploys that ignore other columns of a ${shape} table`, () =>
          Effect.gen(function* () {
            const create = "create table sessions (token text, a int, b int)"
            const partitioned = [
              `${create} partition by list (token)`,
              "create table rest partition of sessions default"
            ]
            yield* run(...(shape === "plain" ? [create] : partitioned), "insert into sessions values ('hush 1', 0, 0)")
            const { address } = yield* startNode
            const deploy = (name: string, from: Release, options = {}) =>
              Effect.gen(function* () {
                const table = from.Outbox.table("sessions", { token: "text" }, options)
                yield* run(from.Outbox.migration([table]))
                const scope = yield* Effect.acquireRelease(Scope.make(), (scope, exit) => Scope.close(scope, exit))
                const process = yield* Scope.provide(startSessions(name, from, address, table), scope)
                return { ...process, rule: table.name, stop: Scope.close(scope, Exit.void) }
              })
            const deploys = [
              yield* deploy("earlier", release),
              yield* deploy("a", sources, { ignoredColumns: ["a"] }),
              yield* deploy("b", sources, { ignoredColumns: ["b"] })
            ]
            // The oldest deploy ends after each turn. Until then, its triggers invalidate for all.
            for (const skipped of [[], ["a = a"], ["a = a", "b = b + 1"]] as Array<Array<string>>) {
              for (const { applyNotes } of deploys) {
                for (const change of ["a = a", "a = a + 1", "b = b + 1"]) {
                  yield* Effect.all([applyNotes, ...deploys.map(({ fill }) => fill)])
                  yield* Effect.andThen(run(`update sessions set ${change}`), applyNotes)
                  for (const { missing } of deploys)
                    assert.deepStrictEqual(yield* missing, skipped.includes(change) ? [] : [1], change)
                }
              }
              const { rule, stop } = deploys.shift()!
              yield* Effect.andThen(stop, run(sources.Outbox.removal(rule)))
            }
          }).pipe(isolated())
        )
      }
    })
  })
)
