/**
 * The marks of declared tables are a stored format. A layer that starts invalidates each table whose marks it does not
 * find, so with other keys or values, each start in a deploy would empty the cache.
 */
import { assert, describe, it, layer } from "@effect/vitest"
import { Effect, Record } from "effect"
import { isolated, notes, run, Server, serverLayer } from "../outbox/support.ts"
import * as Postgres from "../support/postgres.ts"
import * as DeclaredTables from "./declaredTables.ts"
import * as IgnoredColumns from "./ignoredColumns.ts"
import { codeSince, isSince, previous, type Release, recorded, recordsSince, sources } from "./releases.ts"
import * as SecretColumns from "./secretColumns.ts"

const programs = {
  tables: DeclaredTables,
  secrets: SecretColumns,
  "tables with trustRestarts": DeclaredTables.trustingRestarts,
  "tables with ignoredColumns": IgnoredColumns
}

const records = await recordsSince("0.6.0-f53ebfb")

const { readerNames } = DeclaredTables
const ofTodos = readerNames.filter((name) => !["orgs", "lines", "order"].includes(name))

/** What happens while no process runs, and the readers that have no entry after the next start. None leaves a note. */
const changes: ReadonlyArray<readonly [string, ReadonlyArray<string>, ReadonlyArray<string>]> = [
  ["a dropped partition", ["drop table first"], ofTodos],
  ["disabled triggers", ["alter table orgs disable trigger user", "alter table orgs enable trigger user"], ["orgs"]],
  ["a truncated outbox", [`truncate ${notes}`], readerNames]
]

/** The changes that only the marks of columns show, or that those must accept. */
const changesOfColumns: typeof changes = [
  ["a retyped column", ["alter table todos alter done type text"], ofTodos],
  ["a rewritten column", ["alter table todos alter done type bool using not done"], ofTodos],
  ["a new column", ["alter table todos add due date"], []]
]

/**
 * Runs a process of a release from its start to its end, and gives the readers whose entries of the process before it
 * are missing. It stores its own entries first, because every read misses until a layer has compared the marks.
 */
const missingFor = (program: (typeof programs)[keyof typeof programs], release: Release, node: string, turn: number) =>
  Effect.gen(function* () {
    const process = yield* program.startProcess(release, node)
    yield* process.fill(`turn ${turn}`)
    const missing: ReadonlyArray<string> = yield* process.missingIn(`turn ${turn - 1}`)
    return [...missing]
  }).pipe(Effect.scoped)

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the marks", (it) => {
    describe.each(records)("of $name", ({ name, release }) => {
      const keys: Partial<Record<keyof typeof programs, Array<string>>> = JSON.parse(recorded(name, "marks.json"))
      const files = ["tables.sql", "secrets.sql", ...(isSince("0.8.0-c0bb0de", name) ? ["ignored.sql"] : [])]
      const sql = files.map((file) => recorded(name, file))
      const known = Record.toEntries(programs).filter(([what]) => what in keys)
      // The notes of the migration are deleted, so that only marks can invalidate a table.
      const migrate = (shape: "plain" | "partitioned") =>
        run(
          ...DeclaredTables.schemas[shape],
          ...SecretColumns.schemas[shape],
          ...IgnoredColumns.schemas[shape],
          ...sql,
          `delete from ${notes}`
        )

      it.effect("get the keys that are on record from the sources", () =>
        Effect.gen(function* () {
          yield* migrate("partitioned")
          for (const [what, program] of known) {
            assert.containsAllKeys(yield* program.storedMarks(sources), keys[what]!, what)
          }
        }).pipe(isolated())
      )

      if (release === undefined) return

      for (const [what, program] of known) {
        it.effect(`have the keys that are on record, and the sources store the same values, for the ${what}`, () =>
          Effect.gen(function* () {
            yield* migrate("partitioned")
            const node = yield* DeclaredTables.startNode
            const marks = yield* program.storedMarks(release, node)
            assert.isNotEmpty(marks)
            assert.sameMembers(Object.keys(marks), keys[what] ?? [])
            assert.include(yield* program.storedMarks(sources, node), marks)
          }).pipe(isolated())
        )
      }

      const noticed = isSince("0.10.0-e14565d", name) ? [...changes, ...changesOfColumns] : changes

      for (const [who, first, next] of [
        ["the sources start after the release", release, sources],
        ["the release starts after the sources", sources, release]
      ] as const) {
        // Only a rollback to the previous release is promised.
        if (next === release && name !== previous) continue

        for (const [what, program] of known) {
          it.effect.each(["plain", "partitioned"] as const)(`keep the entries of %s ${what} if ${who}`, (shape) =>
            Effect.gen(function* () {
              yield* migrate(shape)
              const { address } = yield* DeclaredTables.startNode
              yield* missingFor(program, first, address, 1)
              assert.isEmpty(yield* missingFor(program, next, address, 2))
            }).pipe(isolated())
          )
        }

        for (const [change, statements, ended] of noticed) {
          it.effect(`end only the entries that ${change} may have outdated if ${who}`, () =>
            Effect.gen(function* () {
              yield* migrate("partitioned")
              const { address } = yield* DeclaredTables.startNode
              yield* missingFor(DeclaredTables, first, address, 1)
              yield* run(...statements)
              assert.sameMembers(yield* missingFor(DeclaredTables, next, address, 2), [...ended])
              // The new marks have replaced the old ones.
              assert.isEmpty(yield* missingFor(DeclaredTables, sources, address, 3))
            }).pipe(isolated())
          )
        }
      }
    })
  })
)

for (const { name, release } of await codeSince("0.7.0-78c141e")) {
  it.live.skipIf(!Postgres.isInstalled)(`after a crash, the mark of the recovery is that of ${name}`, () =>
    Effect.gen(function* () {
      const folder = yield* Postgres.copied
      yield* Effect.scoped(Postgres.serve(folder, {}, "SIGQUIT"))
      const { migration, storedMarks } = DeclaredTables.trustingRestarts
      const compare = Effect.gen(function* () {
        yield* run(...DeclaredTables.schemas.plain, migration(release))
        const node = yield* DeclaredTables.startNode
        const marks = yield* storedMarks(release, node)
        assert.property(marks, "\u0001outbox:todos@16fcc8c9/recovery")
        assert.include(yield* storedMarks(sources, node), marks)
      })
      yield* Effect.provideService(isolated()(compare), Server, yield* Postgres.serve(folder, {}))
    })
  )
}
