/** The entries of `Outbox.query` need a running outbox, so they are not among the kinds in `entries.ts`. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { isolated, run, serverLayer } from "../outbox/support.ts"
import * as Postgres from "../support/postgres.ts"
import { poll } from "../support/until.ts"
import { migration, of, schemas, startLayers, startNode } from "./declaredTables.ts"
import { patient } from "./namedStores.ts"
import { codeSince, previous, type Release, sources } from "./releases.ts"

const releases = await codeSince("0.10.0-e14565d")

/** Starts a process, and gives a function that calls a query for each form of `args`, whose loads give `loaded`. */
const startQueries = (release: Release, node: string) =>
  Effect.gen(function* () {
    const [{ Outbox }, { todos }] = [release, of(release)]
    const inProcess = yield* startLayers(release, node, [todos])
    const options = { ...patient, schema: Schema.String, reads: () => [todos.where({ org: 1 })] as const }
    yield* inProcess(Outbox.awaitApplied)

    // Every read misses until the layer has compared the marks.
    const unique = () => Effect.sync(() => crypto.randomUUID())
    const probe = inProcess(Outbox.query("probe", unique, { ...options, args: Schema.Tuple([]) })())
    yield* poll(Effect.all([probe, probe]), ([first, second]) => first === second)

    return (loaded: string) => {
      const load = () => Effect.succeed(loaded)
      return Effect.all([
        Outbox.query("none", load, { ...options, args: Schema.Tuple([]) })(),
        Outbox.query("number", load, { ...options, args: Schema.Number })(1),
        Outbox.query("text", load, { ...options, args: Schema.String })("a:b"),
        Outbox.query("struct", load, { ...options, args: Schema.Struct({ org: Schema.Number }) })({ org: 1 }),
        Outbox.query("list", load, { ...options, args: Schema.Array(Schema.Number) })([1, 2]),
        Outbox.query("single", load, { ...options, args: Schema.Tuple([Schema.Number]) })(1),
        Outbox.query("pair", load, { ...options, args: Schema.Tuple([Schema.Number, Schema.String]) })(1, "a")
      ]).pipe(inProcess)
    }
  })

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the entries of queries", (it) => {
    describe.each(releases)("with $name", ({ name, release }) => {
      for (const [who, writing, reading] of [
        ["the sources", release, sources],
        ["the release", sources, release]
      ] as const) {
        // Only the previous release has to read what the sources store.
        if (reading === release && name !== previous) continue

        it.effect(`are hits for ${who}`, () =>
          Effect.gen(function* () {
            yield* run(...schemas.plain, migration(release))
            const { address } = yield* startNode
            const [write, read] = [yield* startQueries(writing, address), yield* startQueries(reading, address)]
            const stored = yield* write("stored")
            assert.deepStrictEqual(yield* read("loaded again"), stored)
          }).pipe(isolated())
        )
      }
    })
  })
)
