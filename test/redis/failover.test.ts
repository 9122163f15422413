/** A master is killed under load. `--reporter=verbose` shows what failed, and for how long. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Option, Result, Stream } from "effect"
import type { GhostDBService } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import type { Redis as Client } from "ioredis"
import { isInstalled } from "./programs.ts"
import { cluster, sentinel } from "./servers.ts"

/** Commands in a second, as long as the machine keeps up. */
const rate = 3000
const maxInFlight = 2000

/**
 * Counters that a client writes and reads again, at the same rate whatever becomes of the commands. `old` counts values
 * older than those written before.
 */
const load = (db: GhostDBService) => {
  const keys = Array.from({ length: maxInFlight }, (_, i) => `counter:${i}`)
  const written = new Map<string, number>()
  const result = { commands: 0, old: 0, failures: Array.of<number>() }
  const counted = <A, E>(command: Effect.Effect<A, E>) =>
    Effect.tap(Effect.result(command), (answer) =>
      Effect.sync(() => {
        result.commands++
        if (Result.isFailure(answer)) result.failures.push(performance.now())
      })
    )
  const once = (key: string) =>
    Effect.gen(function* () {
      const next = (written.get(key) ?? 0) + 1
      // A write that failed may still have been carried out.
      if (Result.isSuccess(yield* counted(db.put(key, next)))) written.set(key, next)
      const found = yield* counted(db.get(key))
      if (Result.isSuccess(found) && Option.exists(found.success, (value) => Number(value) < (written.get(key) ?? 0)))
        result.old++
      keys.push(key)
    })
  const run = Effect.gen(function* () {
    let last = performance.now()
    while (true) {
      yield* Effect.sleep("5 millis")
      const now = performance.now()
      for (const key of keys.splice(0, Math.round(((now - last) / 1000) * (rate / 2))))
        yield* Effect.forkChild(once(key))
      last = now
    }
  })
  return { run, result }
}

/** Stores 12 MB in a server. */
const fill = async (client: Client) => {
  let tag = 0
  const isElsewhere = () =>
    client.get(`{${tag}}`).then(
      () => false,
      () => true
    )
  while (await isElsewhere()) tag++
  await Promise.all(Array.from({ length: 12 }, (_, i) => client.set(`{${tag}}${i}`, "x".repeat(2 ** 20))))
}

const groups = [
  ["a Cluster", cluster(1000)],
  ["a group under Sentinel", sentinel]
] as const

describe.skipIf(!isInstalled)("a master that is killed under load", () => {
  for (const [name, group] of groups) {
    it.live(`${name} goes on with the replica, and never with an older value than written`, ({ annotate }) =>
      Effect.gen(function* () {
        const { options, servers } = yield* group
        const db = yield* Redis.make(options)
        const told = new Set<string>()
        const invalidations = yield* Redis.invalidations(options)
        yield* Effect.forkScoped(
          Stream.runForEach(invalidations.stream, (one) =>
            Effect.sync(() => one._tag === "Keys" && one.keys.forEach((key) => told.add(key)))
          )
        )
        const { result, run } = load(db)
        const startedAt = performance.now()
        const running = yield* Effect.forkChild(run)
        yield* Effect.sleep("1 second")
        const roles = yield* Effect.forEach(servers, ({ client }) => Effect.promise(() => client.role()))
        const replicas = servers.filter((_, at) => roles[at]?.[0] !== "master")
        const victim = servers[roles.findIndex(([role]) => role === "master")]!
        // The replicas lack the last writes: these come after more than a connection holds.
        for (const { child } of replicas) child.kill("SIGSTOP")
        yield* Effect.promise(() => fill(victim.client))
        yield* Effect.sleep("100 millis")
        victim.client.disconnect()
        victim.child.kill("SIGKILL")
        for (const { child } of replicas) child.kill("SIGCONT")
        const killedAt = performance.now()
        const ended = yield* Effect.filter(
          Array.from({ length: 100 }, (_, i) => `interrupted:${i}`),
          (key) => Effect.map(Effect.timeoutOption(Effect.result(db.put(key, 1)), "100 millis"), Option.isNone),
          { concurrency: "unbounded" }
        )
        // On a busy machine, a live master has carried some out, and its reply is late.
        const others = servers.filter((server) => server !== victim)
        const there = yield* Effect.forEach(others, ({ client }) => Effect.promise(() => client.keys("*interrupted*")))
        const interrupted = ended.filter((key) => !there.flat().includes(`ghostdb:${key}`))
        const probes = Array.from({ length: 50 }, (_, i) => `probe:${i}`)
        const isServed = Effect.map(
          Effect.forEach(probes, (key) => Effect.result(db.put(key, 1))),
          (results) => results.every(Result.isSuccess)
        )
        // The others notice the loss later.
        yield* Effect.sleep("300 millis")
        yield* Effect.repeat(isServed, { until: (served) => served })
        // Near caches hear of the new master's writes, too.
        yield* Effect.repeat(Effect.delay(isServed, "100 millis"), {
          until: () => probes.every((key) => told.has(key))
        })
        yield* Effect.sleep("1 second")
        yield* Fiber.interrupt(running)
        const { commands, failures, old } = result
        const perSecond = Math.round((1000 * commands) / (performance.now() - startedAt))
        const last = Math.round(Math.max(killedAt, ...failures) - killedAt)
        const figures = `${perSecond} commands a second; ${failures.length} of ${commands} failed, the last ${last} ms after the kill`
        yield* Effect.promise(() => annotate(figures))
        expect(old).toBe(0)
        // A command that has ended is not sent later.
        expect(yield* Effect.filter(interrupted, (key) => Effect.map(db.get(key), Option.isSome))).toEqual([])
      })
    )
  }
})
