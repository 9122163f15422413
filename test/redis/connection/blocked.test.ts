/** A process that computes for longer than its timeouts does not blame a healthy server. */
import { execFileSync } from "node:child_process"
import { describe, expect, it } from "@effect/vitest"
import { Clock, Duration, Effect, Fiber, Option, Schedule } from "effect"
import * as Redis from "effect-ghostdb/Redis"
import { block } from "../../support/blocked.ts"
import * as Clocks from "../../support/Clocks.ts"
import { recorder } from "../../support/recorder.ts"
import { ownPrefix } from "../observed.ts"
import { cliProgram, isInstalled } from "../programs.ts"
import { freePort, start } from "../servers.ts"
import { shared } from "../shared.ts"

const nextTurn = Effect.callback<void>((resume) => void setImmediate(() => resume(Effect.void)))

/** The real clock, on which a process can be blocked for an hour at no cost: all its timers are then late. */
const blockable = () => {
  const sleepers = new Set<() => void>()
  let skipped = 0
  const clock = Clocks.make({
    wall: () => Date.now() + skipped,
    monotonic: () => process.hrtime.bigint() + BigInt(skipped) * 1_000_000n,
    sleep: (duration) =>
      Effect.callback<void>((resume) => {
        const end = () => {
          clearTimeout(timer)
          sleepers.delete(wake)
        }
        const wake = () => {
          end()
          resume(Effect.void)
        }
        const timer = setTimeout(wake, Duration.toMillis(duration))
        if (Duration.toHours(duration) < 1) sleepers.add(wake)
        return Effect.sync(end)
      })
  })
  const blockForAnHour = Effect.sync(() => {
    skipped += 3_600_000
    for (const wake of [...sleepers]) wake()
  })
  return { blockForAnHour, clock }
}

describe.skipIf(!isInstalled)("a process that is blocked", () => {
  it.live("keeps the connection that it was making, and reads the replies that arrived meanwhile", () =>
    Effect.gen(function* () {
      const { client, port } = yield* Effect.flatMap(freePort, start)
      const url = `redis://127.0.0.1:${port}`
      const connections = Effect.promise(async () =>
        Number(/connections_received:(\d+)/.exec(await client.info())?.[1])
      )
      const before = yield* connections
      const db = yield* Redis.make({ url, attemptTimeout: "800 millis", deadline: "800 millis" })
      yield* nextTurn
      block(1000)
      yield* Effect.retry(db.put("a", 1), { times: 1000, schedule: Schedule.spaced("10 millis") })
      const commands = yield* Effect.forkChild(Effect.all([db.get("a"), db.ping, db.delete("b")], { concurrency: 3 }))
      yield* nextTurn
      block(1000)
      expect(yield* Fiber.join(commands)).toEqual([Option.some(1), [url], "NOT_FOUND"])
      expect(yield* connections).toBe(before + 1)
    })
  )

  it.live("has sent the commands of earlier callbacks in the same turn of the event loop", () =>
    Effect.gen(function* () {
      const [port] = yield* shared("server")
      const prefix = ownPrefix()
      const db = yield* Redis.make({ url: `redis://127.0.0.1:${port}`, prefix })
      yield* db.ping
      const keys = ["a", "b"]
      const found = yield* Effect.callback<string>((resume) => {
        for (const key of keys) setImmediate(() => Effect.runFork(db.put(key, 1, 60)))
        const args = ["-p", String(port), "exists", ...keys.map((key) => prefix + key)]
        setImmediate(() => resume(Effect.succeed(execFileSync(cliProgram, args, { encoding: "utf8" }))))
      })
      expect(Number(found)).toBe(keys.length)
    })
  )

  for (const kind of ["server", "cluster"] as const) {
    it.live(`still connects to a ${kind}, at whichever step it was, and logs no outage`, () =>
      Effect.gen(function* () {
        const { layer, lines } = recorder()
        const url = `redis://127.0.0.1:${(yield* shared(kind))[0]}`
        const options = { url, cluster: kind === "cluster", attemptTimeout: "1 minute", deadline: "1 day" } as const
        for (const turns of [0, 1, 2, 3, 4, 6, 9]) {
          const { blockForAnHour, clock } = blockable()
          yield* Effect.gen(function* () {
            const db = yield* Redis.make({ ...options, prefix: ownPrefix() })
            const before = yield* Effect.forkChild(db.put("before", 1, 60))
            yield* Effect.replicateEffect(nextTurn, turns)
            yield* blockForAnHour
            expect([yield* db.put("after", 1, 60), yield* Fiber.join(before)]).toEqual(["STORED", "STORED"])
          }).pipe(Effect.scoped, Effect.provide(layer), Effect.provideService(Clock.Clock, clock))
        }
        expect(lines).toEqual([])
      })
    )
  }
})
