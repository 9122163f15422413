import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Option, Result, Schedule } from "effect"
import { type CacheNode, GhostDB, NodeServer, NoMoreServers, TestCluster } from "effect-ghostdb"
import { clientOf } from "../../support/clients.ts"
import { host } from "../../support/host.ts"
import { inMemory, replicas } from "../../support/raft.ts"

describe("the leader stopped under 1,000 concurrent mixed commands", () => {
  const deadline = "1 minute"
  const rounds = 2

  /** The values that a key can hold, by the replies to its writes; `undefined` means no value. */
  type Possible = ReadonlySet<string | undefined>

  /**
   * Runs a thousand users, each with its own key, and `stop` meanwhile. Returns what each key can hold at the end.
   */
  const underLoad = Effect.fnUntraced(function* (leader: CacheNode.CacheNode, stop: Effect.Effect<unknown>) {
    const possible = new Map<string, Possible>()
    const ended = { values: 0, failures: 0 }
    const run = <A, E, R>(command: Effect.Effect<A, E, R>) =>
      Effect.map(Effect.result(command), (result) => {
        if (Result.isSuccess(result)) ended.values++
        else {
          expect(result.failure).toBeInstanceOf(NoMoreServers)
          ended.failures++
        }
        return result
      })
    const use = (key: string) =>
      Effect.gen(function* () {
        for (let round = 0; round < rounds; round++) {
          const known = () => possible.get(key) ?? new Set([undefined])
          const value = `${key} ${round}`
          const put = yield* run(GhostDB.put(key, value))
          possible.set(key, new Set(Result.isSuccess(put) ? [value] : [...known(), value]))
          const found = yield* run(GhostDB.get(key))
          if (Result.isSuccess(found) && Option.isSome(found.success)) expect(found.success.value).toMatch(`${key} `)
          if (round % 2 === 0) {
            const removed = yield* run(GhostDB.delete(key))
            possible.set(key, new Set(Result.isSuccess(removed) ? [undefined] : [...known(), undefined]))
            const added = yield* run(GhostDB.add(key, `${value} added`))
            // After a lost reply, the retried add may find its own value.
            const stored = Result.isSuccess(added) && added.success === "STORED"
            possible.set(key, new Set(stored ? [`${value} added`] : [...known(), `${value} added`]))
          }
          yield* Effect.sleep("1 millis")
        }
      })
    const users = Array.from({ length: 1000 }, (_, i) => `user:${i}`)
    const running = yield* Effect.forkChild(Effect.forEach(users, use, { concurrency: "unbounded", discard: true }))
    yield* Effect.repeat(leader.commandCounts, {
      until: (counts) => counts.put > 700,
      schedule: Schedule.spaced("1 millis")
    })
    const before = ended.values
    yield* stop
    yield* Fiber.join(running)
    expect(ended.values + ended.failures).toBe(1000 * (rounds * 2 + Math.ceil(rounds / 2) * 2))
    expect(ended.values).toBeGreaterThan(before)
    return possible
  })

  /** Each survivor holds only possible values. */
  const check = (survivors: ReadonlyArray<CacheNode.CacheNode>, possible: ReadonlyMap<string, Possible>) =>
    Effect.gen(function* () {
      yield* Effect.sleep("50 millis")
      for (const node of survivors) {
        const held = new Map((yield* node.entries).map(({ key, value }) => [key, String(JSON.parse(value))]))
        for (const [key, values] of possible) expect(values).toContain(held.get(key))
      }
      expect(possible.size).toBe(1000)
    })

  const timing = { replicationDelay: "20 millis", electionTime: "300 millis" } as const

  it.live("over HTTP: no acknowledged write is lost, and each command ends with a value or a typed failure", () =>
    Effect.gen(function* () {
      const servers = yield* NodeServer.cluster({ host, dialect: "raft", ...timing })
      const [leader, ...survivors] = servers
      const possible = yield* underLoad(leader!.node, leader!.stop).pipe(
        Effect.provide(clientOf(servers, { replicas, deadline }))
      )
      yield* check(
        survivors.map(({ node }) => node),
        possible
      )
    })
  )

  it.live("in memory: the same", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      const possible = yield* underLoad(yield* cluster.node("node-1"), cluster.stop("node-1"))
      yield* check(yield* Effect.forEach(["node-2", "node-3"], cluster.node), possible)
    }).pipe(Effect.provide(inMemory({ ...timing, client: { deadline } })))
  )
})
