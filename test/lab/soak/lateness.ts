/**
 * How late a near cache with `Invalidations.throughNodes` is: `npm run lab -- soak-near`. From the answer to a write
 * until the first read begins that does not get the old value. The nodes have their own process. Fails beyond a second.
 */
import { spawn } from "node:child_process"
import { once } from "node:events"
import { fileURLToPath } from "node:url"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Context, Effect, Layer, Option, References, Schedule } from "effect"
import { Client, GhostDB, Invalidations, NearCache, SocketTransport } from "effect-ghostdb"

const serve = (...args: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const script = fileURLToPath(new URL("nodes.ts", import.meta.url))
    const child = yield* Effect.acquireRelease(
      Effect.sync(() => spawn(process.execPath, [...process.execArgv, script, ...args], { stdio: [0, 1, 2, "ipc"] })),
      (child) => Effect.sync(() => child.kill("SIGKILL"))
    )
    const [nodes] = yield* Effect.promise(() => once(child, "message"))
    const near = NearCache.layer({
      capacity: 1000,
      ttl: "1 hour",
      invalidations: Invalidations.throughNodes,
      consistent: false
    })
    const client = Layer.build(Layer.provide(near, Client.layer({ nodes })))
    const context = yield* client
    const reader = Context.get(context, GhostDB)
    const hits = Effect.map(Context.get(context, NearCache).stats, ({ hits }) => hits)
    const writer = Context.get(yield* client, GhostDB)
    /** Makes a change once the near cache holds the key, and returns for how long it still answers as before. */
    const lateness = <E>(key: string, change: Effect.Effect<unknown, E>) =>
      Effect.gen(function* () {
        yield* writer.put(key, "old")
        // Its own news pass first.
        yield* Effect.sleep(350)
        for (const before = yield* hits; (yield* hits) === before;) yield* reader.get(key)
        yield* change
        const start = performance.now()
        for (; ; yield* Effect.sleep(1)) {
          const time = performance.now() - start
          const found = yield* Effect.timeoutOption(reader.get(key), 100)
          if (!Option.contains(Option.flatten(found), "old") || time > 5000) return time
        }
      })
    return { child, writer, lateness, write: (key: string) => lateness(key, writer.put(key, "new")) }
  })

const row = <E>(name: string, times: number, measure: (key: string) => Effect.Effect<number, E>) =>
  Effect.gen(function* () {
    const keys = Array.from({ length: times }, (_, i) => `${name} ${i}`)
    const sorted = (yield* Effect.forEach(keys, measure)).sort((a, b) => a - b)
    const [median = 0, most = 0] = [sorted[times >> 1], sorted.at(-1)]
    if (most > 1000) process.exitCode = 1
    yield* Console.log(`${name.padEnd(32)} median ${median.toFixed(0)} ms, at most ${most.toFixed(0)} ms of ${times}`)
  })

const own = Effect.gen(function* () {
  const { child, lateness, write, writer } = yield* serve()
  yield* row("nodes of this package", 30, write)
  const others = Effect.suspend(() => writer.put(`other ${Math.random()}`, 1)).pipe(Effect.repeat(Schedule.spaced(1)))
  yield* Effect.raceFirst(row("the same, among other writes", 30, write), others)
  const signal = (name: NodeJS.Signals) => Effect.sync(() => child.kill(name))
  yield* row("the same, fallen silent", 5, (key) =>
    Effect.ensuring(lateness(key, signal("SIGSTOP")), signal("SIGCONT"))
  )
})

const published = Effect.flatMap(serve("quirks"), ({ write }) => row("nodes that cannot tell", 30, write))

Effect.andThen(Effect.scoped(own), Effect.scoped(published)).pipe(
  Effect.provide(SocketTransport.layer),
  Effect.provideService(References.MinimumLogLevel, "Error"),
  NodeRuntime.runMain
)
