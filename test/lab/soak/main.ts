/**
 * Does the heap stay level over a long run? `npm run lab -- soak` sends mixed commands, and reads a store with tags
 * through a near cache, on five nodes. In each round one node dies and comes back. The run fails if the heap grows, or
 * if a read gets another key's value. Rounds are counted in commands, so a slow machine only takes longer.
 *
 *   --rounds N   how many rounds of 5,000 commands, default 12, at least 9
 *   --tls        over TLS
 */
import { fork } from "node:child_process"
import { once } from "node:events"
import { fileURLToPath } from "node:url"
import { parseArgs } from "node:util"
import { getHeapCodeStatistics } from "node:v8"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Array as Arr, Console, Effect, Layer, Option, Random, References, Schedule, Schema } from "effect"
import { Client, GhostDB, Invalidations, NearCache, SocketTransport } from "effect-ghostdb"
import { topologyNow } from "../../support/clients.ts"
import { overTls } from "../../support/tls.ts"

const { values: args } = parseArgs({
  options: { rounds: { type: "string", default: "12" }, tls: { type: "boolean", default: false } }
})
const rounds = Number(args.rounds)
if (!(Number.isInteger(rounds) && rounds >= 9)) throw new Error(`--rounds must be 9 or more, not ${args.rounds}`)

const [fibers, batchesPerRound, commandsPerBatch, keyCount] = [32, 20, 250, 500]

/** The growth that counts as a leak, in bytes for each command. It is what a small object and a reference take. */
const maxGrowth = 32

const collect = globalThis.gc
if (collect === undefined) throw new Error("run by node --expose-gc")

/** The bytes of the live heap, without compiled code and its metadata, which grow for as long as V8 optimizes. */
const heap = Effect.sync(() => {
  collect()
  const { bytecode_and_metadata_size, code_and_metadata_size } = getHeapCodeStatistics()
  return process.memoryUsage().heapUsed - code_and_metadata_size - bytecode_and_metadata_size
})

const nodes = Effect.acquireRelease(
  Effect.promise(async () => {
    const child = fork(fileURLToPath(new URL("nodes.ts", import.meta.url)), args.tls ? ["tls"] : [])
    const [addresses] = await once(child, "message")
    return { child, addresses: addresses as ReadonlyArray<string> }
  }),
  ({ child }) =>
    Effect.promise(() => {
      child.disconnect()
      return once(child, "exit")
    })
)

const counts = { commands: 0, failures: 0, values: 0, wrong: 0 }

const texts = GhostDB.store("text", Schema.String, { key: Schema.Number, ttl: "1 hour" })

const command = (index: number, dice: number): Effect.Effect<unknown, unknown, GhostDB> => {
  const [key, tag, text] = [`soak:${index}`, `tag:${index % 100}`, `${index}:`.padEnd(index, "x")]
  const check = (found: unknown) => counts[found === text ? "values" : "wrong"]++
  if (dice < 35) return Effect.map(GhostDB.get(key), Option.map(check))
  if (dice < 50) return GhostDB.put(key, text, 3600)
  if (dice < 55) return GhostDB.add(key, text, 3600)
  if (dice < 60) return GhostDB.delete(key)
  if (dice < 96) return Effect.map(texts.getOrElse(index, Effect.succeed(text), { tags: [tag] }), check)
  return Effect.void.pipe(dice < 99 ? texts.invalidating(index) : GhostDB.invalidatingTags([tag]))
}

const batch = Effect.gen(function* () {
  counts.commands++
  const chosen = command(
    yield* Random.nextIntBetween(0, keyCount, { halfOpen: true }),
    yield* Random.nextIntBetween(0, 100, { halfOpen: true })
  )
  yield* Effect.catch(chosen, () => Effect.sync(() => counts.failures++))
}).pipe(Effect.replicateEffect(commandsPerBatch, { concurrency: fibers, discard: true }))

/** Sends batches until the client counts a node as dead, or none. The limit only catches a hang. */
const untilDead = (isDead: boolean) =>
  Effect.andThen(batch, topologyNow).pipe(
    Effect.repeat({ until: ({ dead }) => dead.length > 0 === isDead }),
    Effect.timeoutOrElse({
      duration: "5 minutes",
      orElse: () => Effect.fail(`no node has ${isDead ? "died" : "come back"}`)
    })
  )

const program = Effect.gen(function* () {
  const { addresses, child } = yield* nodes
  const round = Effect.fnUntraced(function* (number: number) {
    const end = counts.commands + batchesPerRound * commandsPerBatch
    child.send(["stop", number % addresses.length])
    yield* untilDead(true)
    child.send(["start", number % addresses.length])
    yield* untilDead(false)
    while (counts.commands < end) yield* batch
    const bytes = yield* heap
    yield* Console.log(`round ${number}: ${counts.commands} commands, ${(bytes / 2 ** 20).toFixed(2)} MiB`)
    return { bytes, commands: counts.commands }
  })
  const revive = Schedule.spaced("300 millis")
  const cache = NearCache.layer({
    capacity: 200,
    ttl: "1 hour",
    invalidations: Invalidations.throughNodes,
    consistent: false
  }).pipe(
    Layer.provide(Client.layer({ nodes: addresses, replicas: 40, revive, ...(args.tls ? overTls : {}) })),
    Layer.provide(SocketTransport.layer)
  )
  const samples = yield* Effect.provide(Effect.forEach(Arr.range(1, rounds), round), cache)

  // The first third warms up. Buffers and tables grow and shrink, so the median of all slopes counts.
  const warm = samples.slice(Math.floor(rounds / 3))
  const slopes = warm.flatMap((from, at) =>
    warm.slice(at + 1).map((to) => (to.bytes - from.bytes) / (to.commands - from.commands))
  )
  const growth = slopes.sort((one, other) => one - other)[slopes.length >> 1] ?? 0
  yield* Console.log(
    `${counts.values} right and ${counts.wrong} wrong values, ${counts.failures} typed failures; ` +
      `the heap grew by ${growth.toFixed(1)} bytes a command`
  )
  const problems = [
    ...(counts.values === 0 ? ["no value was read"] : []),
    ...(counts.wrong > 0 ? ["wrong values"] : []),
    ...(growth > maxGrowth ? ["the heap grows"] : [])
  ]
  if (problems.length === 0) return
  process.exitCode = 1
  yield* Console.error(`FAILED: ${problems.join(", ")}`)
})

program.pipe(Effect.scoped, Effect.provideService(References.MinimumLogLevel, "Error"), NodeRuntime.runMain)
