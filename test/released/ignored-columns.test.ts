/** The triggers, notes and tags of tables with `ignoredColumns` are a stored format, which releases share. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Record } from "effect"
import { isolated, run, serverLayer } from "../outbox/support.ts"
import * as Postgres from "../support/postgres.ts"
import { startNode } from "./declaredTables.ts"
import * as IgnoredColumns from "./ignoredColumns.ts"
import { previous, recorded, recordsSince, sources } from "./releases.ts"

const { expectUpgrade, readerNames, schemas, startProcess, storedTags, triggerNames, writes, writtenNotes } =
  IgnoredColumns

interface Stored {
  readonly triggers: unknown
  readonly notes: Array<unknown>
  readonly tags: Record<string, Array<string>>
}

const records = await recordsSince("0.8.0-c0bb0de")

const currentSql = IgnoredColumns.migration(sources)

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("tables with ignored columns", (it) => {
    describe.each(records)("of $name", ({ name, release }) => {
      const sql = recorded(name, "ignored.sql")
      const stored: Stored = JSON.parse(recorded(name, "ignored.json"))

      it.effect("get the triggers, notes and tags that are on record from the sources", () =>
        Effect.gen(function* () {
          yield* run(...schemas.plain, currentSql)
          assert.deepStrictEqual(yield* triggerNames, stored.triggers)
          assert.deepStrictEqual(yield* writtenNotes, stored.notes)
          const tags = yield* storedTags(sources)
          for (const name of readerNames) {
            assert.isNotEmpty(stored.tags[name], name)
            assert.includeMembers([...tags[name]], stored.tags[name]!, name)
          }
        }).pipe(isolated())
      )

      // The tests of two processes cover the previous release's SQL.
      if (name !== previous) {
        it.effect.each(Record.keys(schemas))(
          "serve the sources on a %s table, before and after their migration",
          (shape) => Effect.andThen(run(...schemas[shape], sql), expectUpgrade(writes)).pipe(isolated())
        )
      }

      if (release === undefined) return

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
              const earlier = yield* startProcess(release, address)
              const current = yield* startProcess(sources, address)
              for (const [who, applying] of Record.toEntries({ earlier, current })) {
                for (const [statement, ended] of writes) {
                  yield* Effect.all([earlier.fill("earlier"), current.fill("current"), run(statement)])
                  yield* applying.applyNotes
                  // Each process reads the entries that the other has stored.
                  for (const missing of [yield* current.missingIn("earlier"), yield* earlier.missingIn("current")]) {
                    assert.sameMembers(missing, [...ended], `${statement}, applied by the ${who} process`)
                  }
                }
              }
            }).pipe(isolated())
          )
        }
      }
    })
  })
)
