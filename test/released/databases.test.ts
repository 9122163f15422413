/**
 * The member `databases` of an entry is a stored format. With another name, two databases on one cache would serve each
 * other's rows in a deploy, and with other ids, the entries of one database would be misses.
 */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Record } from "effect"
import { isolated, run, serverLayer } from "../outbox/support.ts"
import * as Postgres from "../support/postgres.ts"
import * as DeclaredTables from "./declaredTables.ts"
import { codeSince, previous, sources } from "./releases.ts"

const { migration, readerNames, schemas, startNode } = DeclaredTables

const releases = await codeSince("0.10.0-e14565d")

const programs = { "without trustRestarts": DeclaredTables, "with trustRestarts": DeclaredTables.trustingRestarts }

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the databases of entries", (it) => {
    describe.each(releases)("of $name", ({ name, release }) => {
      const migrate = run(...schemas.plain, migration(release))

      for (const [how, { startProcess, storedDatabases }] of Record.toEntries(programs)) {
        it.effect(`are those that the sources store, ${how}`, () =>
          Effect.gen(function* () {
            yield* migrate
            const stored = yield* storedDatabases(release)
            assert.hasAllKeys(stored.lines, ["sales%3Aeu:lines%2F%C3%A9"])
            assert.deepStrictEqual(yield* storedDatabases(sources), stored)
          }).pipe(isolated())
        )

        for (const [who, writing, reading] of [
          ["the sources", release, sources],
          ["the release", sources, release]
        ] as const) {
          // Only the previous release has to read what the sources store.
          if (reading === release && name !== previous) continue

          it.effect(`make them misses for ${who} on another database, ${how}`, () =>
            Effect.gen(function* () {
              const { address } = yield* startNode
              const reader = yield* Effect.andThen(migrate, startProcess(reading, address))
              yield* Effect.gen(function* () {
                const writer = yield* Effect.andThen(migrate, startProcess(writing, address))
                // Each start invalidates the tables, so both processes have hits before the entries are stored.
                yield* Effect.all([writer.fill("writer"), reader.fill("reader"), writer.fill("shared")])
                assert.sameMembers(yield* reader.missingIn("shared"), [...readerNames])
                assert.isEmpty(yield* writer.missingIn("shared"))
              }).pipe(isolated())
            }).pipe(isolated())
          )
        }
      }
    })
  })
)
