/** The triggers, notes and tags of secret columns are a stored format, which releases share with the sources. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Record } from "effect"
import { isolated, notes, run, serverLayer, value } from "../outbox/support.ts"
import * as Postgres from "../support/postgres.ts"
import { startNode } from "./declaredTables.ts"
import { previous, recorded, recordsSince, sources } from "./releases.ts"
import * as SecretColumns from "./secretColumns.ts"

const { anySecret, expectUpgrade, readerNames, schemas, startProcess, storedTags, writes, writtenNotes } = SecretColumns

interface Stored {
  readonly notes: Array<unknown>
  readonly tags: Record<string, Array<string>>
}

const records = await recordsSince("0.6.0-f53ebfb")

const currentSql = SecretColumns.migration(sources)

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("secret columns", (it) => {
    describe.each(records)("of $name", ({ name, release }) => {
      const sql = recorded(name, "secrets.sql")
      const stored: Stored = JSON.parse(recorded(name, "secrets.json"))

      it.effect("give the sources' readers the tags that are on record", () =>
        Effect.gen(function* () {
          yield* run(...schemas.plain, currentSql)
          const tags = yield* storedTags(sources)
          assert.sameMembers(Object.keys(stored.tags), [...readerNames])
          for (const name of readerNames) {
            assert.isNotEmpty(stored.tags[name], name)
            assert.includeMembers([...tags[name]], stored.tags[name]!, name)
          }
        }).pipe(isolated())
      )

      it.effect("get the notes that are on record from the sources' triggers", () =>
        Effect.gen(function* () {
          yield* run(...schemas.plain, currentSql)
          assert.deepStrictEqual(yield* writtenNotes, stored.notes)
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
          it.effect(`either process ends the right entries of both by hashes, on a ${shape} table after ${whose}`, () =>
            Effect.gen(function* () {
              yield* run(...schema, ...migrations)
              const { address, node } = yield* startNode
              const [earlier, current] = [yield* startProcess(release, address), yield* startProcess(sources, address)]
              for (const [who, applying] of Record.toEntries({ earlier, current })) {
                for (const [statement, ended] of writes) {
                  const step = `${statement.slice(0, 60)}, applied by the ${who} process`
                  yield* Effect.all([earlier.fill("earlier"), current.fill("current"), run(statement)])
                  assert.notMatch(yield* value(`select coalesce(json_agg(data), '[]') from ${notes}`), anySecret, step)
                  yield* applying.applyNotes
                  // Each process reads the entries that the other has stored.
                  for (const missing of [yield* current.missingIn("earlier"), yield* earlier.missingIn("current")]) {
                    assert.sameMembers(missing, [...ended], step)
                  }
                }
              }
              assert.notMatch(JSON.stringify(yield* node.entries), anySecret)
            }).pipe(isolated())
          )
        }
      }
    })
  })
)
