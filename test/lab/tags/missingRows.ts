/**
 * Reads rows that do not exist, with a tag that is made of the key, and prints what Redis and a node hold at once and
 * `--minutes` later. It fails if anything is left then.
 */
import { parseArgs } from "node:util"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Array as Arr, Console, Effect, Layer, Option, Schema } from "effect"
import { Client, GhostDB, SocketTransport } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { call, freePort, start, urlOf } from "../../redis/servers.ts"
import { standalone } from "../../support/standalone.ts"

const { values: args } = parseArgs({
  options: {
    reads: { type: "string", default: "100000" },
    minutes: { type: "string", default: "15" }
  }
})

// A busy machine must not pass for an outage, in which a load makes no version.
const patient = { attemptTimeout: "1 minute", deadline: "2 minutes" } as const
const users = GhostDB.store("user", Schema.String, {
  ttl: "1 day",
  tags: (_, id) => [`user:${id}`],
  readTimeout: "1 minute"
})

const idsOf = (kind: string) => Arr.makeBy(Number(args.reads), (at) => `${kind}-${at}`)
const atOnce = { concurrency: 50, discard: true } as const

/** So many keys are missing from the results of batches, and as many loads fail. */
const reads = Effect.all([
  Effect.forEach(
    Arr.chunksOf(idsOf("missing"), 20),
    (ids) => users.getOrElseMany(ids, () => Effect.succeed([])),
    atOnce
  ),
  Effect.forEach(idsOf("failing"), (id) => Effect.flip(users.getOrElse(id, Effect.fail("NotFound"))), atOnce),
  GhostDB.awaitIdle
])

const program = Effect.gen(function* () {
  const redis = yield* Effect.flatMap(freePort, start)
  const { address } = yield* standalone({ entries: 1_000_000, entryBytes: 256 * 2 ** 20 })
  const ofNode = Layer.provide(Client.layer({ nodes: [address], ...patient }), SocketTransport.layer)
  const held = Effect.fnUntraced(function* (when: string) {
    const onRedis = Number(yield* call(redis, "DBSIZE"))
    const bytes = Number(/used_memory:(\d+)/.exec(String(yield* call(redis, "INFO", "memory")))?.[1])
    const onNode = Option.getOrThrow(yield* Effect.provide(GhostDB.nodeSize(address), ofNode))
    yield* Console.log(`${when}: Redis has ${onRedis} keys in ${(bytes / 2 ** 20).toFixed(1)} MB, the node ${onNode}`)
    return onRedis + onNode
  })
  yield* held("before")
  yield* Effect.provide(reads, Redis.layer({ url: urlOf(redis), ...patient }))
  yield* Effect.provide(reads, ofNode)
  yield* held("after the reads")
  yield* Effect.sleep(Number(args.minutes) * 60_000)
  if ((yield* held(`${args.minutes} minutes later`)) > 0) yield* Effect.die(new Error("reads have left keys that last"))
})

NodeRuntime.runMain(Effect.scoped(program))
