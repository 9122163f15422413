/**
 * Runs in its own process. Compares putting 20,000 values all at once with 64 at a time, with default options. Its
 * arguments are nodes; without any, it embeds three nodes.
 */
import { Effect, Layer, Option, Stream } from "effect"
import { Client, GhostDB, NodeServer, SocketTransport } from "effect-ghostdb"
import type { BurstResult } from "./micro.js"
import { median } from "./report.js"

const count = 20_000
const rounds = 5
const value = "x".repeat(1024)
const keys = Array.from({ length: count }, (_, i) => `key-${i}`)

/** A command that does nothing, to measure what Effect alone costs. */
const bare = () => Effect.async<string>((resume) => void setImmediate(() => resume(Effect.succeed("STORED"))))

const run = <E, R>(command: (key: string) => Effect.Effect<string, E, R>, concurrency: number | "unbounded") =>
  Effect.gen(function* () {
    globalThis.gc?.()
    const startedAt = performance.now()
    const ends = yield* Effect.forEach(keys, (key) => Effect.option(command(key)), { concurrency })
    const millis = performance.now() - startedAt
    return { millis, failures: ends.filter((end) => !Option.contains(end, "STORED")).length }
  })

const program = Effect.gen(function* () {
  const given = process.argv.slice(2)
  const nodes = given.length > 0 ? given : (yield* NodeServer.cluster({ nodes: 3 })).map(({ address }) => address)
  const client = Layer.provide(Client.layer({ nodes }), SocketTransport.layer)
  const puts = Effect.gen(function* () {
    const put = (key: string) => GhostDB.put(key, value)
    const ratios: Array<number> = []
    const bareRatios: Array<number> = []
    let failures = 0
    // The first round warms up.
    for (let round = 0; round <= rounds; round++) {
      const few = yield* run(put, 64)
      const all = yield* run(put, "unbounded")
      const alone = yield* run(bare, "unbounded")
      failures += few.failures + all.failures
      if (round === 0) continue
      ratios.push(all.millis / few.millis)
      bareRatios.push(alone.millis / few.millis)
    }
    const topology = yield* Stream.runHead(GhostDB.topology)
    const dead = Option.match(topology, { onNone: () => nodes.length, onSome: ({ dead }) => dead.length })
    return { failures, dead, ratio: median(ratios), bareRatio: median(bareRatios) }
  })
  process.send?.((yield* Effect.provide(puts, client)) satisfies BurstResult)
})

await Effect.runPromise(Effect.scoped(program))
