/** The incidents in which the address of a single Redis moves to its promoted replica, and the old server runs on. */
import { Effect } from "effect"
import { expect } from "vitest"
import { call, inSync, replicaOf, type Server, untilReply, urlOf } from "../../redis/servers.ts"
import { forwarder } from "../../redis/troubles.ts"
import { redis } from "../caches.ts"
import type { Incident, Scene, Step } from "../Incident.ts"

const withReplica = () =>
  Effect.gen(function* () {
    const old = yield* redis()
    yield* call(old, "config", "SET", "repl-diskless-sync-delay", 0)
    const heir = yield* replicaOf(old)
    let target: Server = old
    const port = yield* forwarder(() => target)
    const promote = Effect.map(call(heir, "replicaof", "no", "one"), () => {
      target = heir
    })
    return { env: { REDIS_URL: urlOf({ port }) }, heir, old, promote }
  })

type Pair = Effect.Success<ReturnType<typeof withReplica>>

/**
 * Runs a switchover, and asserts that the channel of each process follows it. Without a cache each read is a query, so
 * there must be no more loads than reads.
 */
const switchOver = ({ cache, history, processes, serve, untilCached }: Scene<Pair>, steps: Step) =>
  Effect.gen(function* () {
    const loads = Effect.map(
      Effect.forEach(processes, ({ get }) => get("loads")),
      (counts) => counts.reduce((sum, count) => sum + count)
    )
    const [readsBefore, loadsBefore] = [history.reads.length, yield* loads]
    yield* steps
    yield* untilReply(cache.heir, ["info", "clients"], new RegExp(`tracking_clients:${processes.length}\\b`))
    yield* untilReply(cache.old, ["info", "clients"], /tracking_clients:0/)
    yield* Effect.andThen(serve, untilCached)
    expect((yield* loads) - loadsBefore, "the loads").toBeLessThanOrEqual(history.reads.length - readsBefore)
  })

const closed: Incident<Pair> = {
  name: "Redis's address moves, and the old server's connections are closed",
  on: { Redis: withReplica },
  exceptions: ["V25"],
  run: (scene) =>
    switchOver(
      scene,
      Effect.gen(function* () {
        yield* scene.cache.promote
        // The new server lacks these writes.
        yield* scene.serve
        // The guide also closes the channels, which would hide whether they follow the commands.
        yield* call(scene.cache.old, "client", "KILL", "TYPE", "normal")
      })
    )
}

const demoted: Incident<Pair> = {
  name: "Redis's address moves, and the old master is demoted",
  on: { Redis: withReplica },
  exceptions: ["V25", "V29"],
  run: (scene) => {
    const { heir, old, promote } = scene.cache
    const demote = Effect.all([
      promote,
      call(old, "replicaof", "127.0.0.1", heir.port),
      untilReply(old, ["info", "errorstats"], /errorstat_READONLY:/),
      inSync(old)
    ])
    return switchOver(scene, demote)
  }
}

export const all = [closed, demoted]
