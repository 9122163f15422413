/** Two releases read each other's entries of named stores. `editions.test.ts` also translates this file to Effect 4. */
import { isDeepStrictEqual } from "node:util"
import { Effect, Exit, Layer, Option, Schema } from "effect"
import type { Json } from "effect-ghostdb"
import type { Kind } from "./entries.ts"
import { ofNamedStores, patient } from "./namedStores.ts"
import type { Release } from "./releases.ts"

/** Schemas by name, each with one of its values. */
type Samples = Readonly<Record<string, readonly [schema: unknown, value: unknown]>>

/** A value in a store and as the result of a function. Each is found only under the same automatic version. */
const ofSample = (name: string, [given, value]: Samples[string]): Kind => {
  // The schemas of the samples have many types, and a store takes each of them.
  const schema = given as Schema.Codec<unknown, Json>
  const call = ({ GhostDB }: Release, result: Effect.Effect<unknown>) =>
    GhostDB.memoize(`${name}()`, () => result, { ...patient, args: Schema.Tuple([]), schema })()
  const store = ({ GhostDB }: Release) => GhostDB.store(name, schema, patient)
  return {
    write: (from) => Effect.all([store(from).put("1", value), call(from, Effect.succeed(value))]),
    read: (from) => Effect.all([store(from).get("1"), call(from, Effect.die("the entry was not read"))]),
    expected: [Option.some(value), value]
  }
}

const clientOf = ({ Client, SocketTransport }: Release, node: string) =>
  Client.layer({ nodes: [node], attemptTimeout: "1 minute", deadline: "1 minute" }).pipe(
    Layer.provide(SocketTransport.layer),
    Layer.build
  )

/** The names of the kinds and samples that are not as expected for both, after one has written and the other has ended them. */
export const misread = (writer: Release, other: Release, samples: Samples): Promise<ReadonlyArray<string>> =>
  Effect.gen(function* () {
    const { address } = yield* writer.NodeServer.make({ port: 0 })
    const [ofWriter, ofOther] = [yield* clientOf(writer, address), yield* clientOf(other, address)]
    const ofSamples = Object.entries(samples).map(([name, sample]) => [name, ofSample(name, sample)] as const)
    const names: Array<string> = []
    for (const [name, { end, expected, read, write }] of [...ofSamples, ...Object.entries(ofNamedStores)]) {
      yield* Effect.provide(write(writer), ofWriter)
      if (end !== undefined) yield* Effect.provide(end(other), ofOther)
      const found = yield* Effect.exit(
        Effect.all([Effect.provide(read(other), ofOther), Effect.provide(read(writer), ofWriter)])
      )
      if (!(Exit.isSuccess(found) && isDeepStrictEqual(found.value, [expected, expected]))) names.push(name)
    }
    return names
  }).pipe(Effect.scoped, Effect.runPromise)
