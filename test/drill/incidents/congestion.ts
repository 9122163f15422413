/** The incident in which the cache's servers are healthy, but the link cannot carry their replies. */
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { Effect, Fiber } from "effect"
import { expect } from "vitest"
import { urlOf } from "../../redis/servers.ts"
import { poll } from "../../support/until.ts"
import { type Cache, nodes, redis } from "../caches.ts"
import * as FullLink from "../FullLink.ts"
import type { Incident } from "../Incident.ts"
import type { Process } from "../Process.ts"

type Linked = Cache & { readonly link: FullLink.FullLink }

const linkedRedis = () =>
  Effect.gen(function* () {
    const link = FullLink.make()
    const port = yield* link.before((yield* redis()).port)
    return { link, env: { REDIS_URL: urlOf({ port }) } }
  })

const linkedNodes = (cwd: string, command: string) =>
  Effect.gen(function* () {
    const link = FullLink.make()
    const ports = yield* Effect.forEach((yield* nodes(cwd, command)).ports, link.before)
    const lines = ["# ghostdb: replicas=500", ...ports.map((port) => `127.0.0.1:${port}`), ""]
    writeFileSync(join(cwd, "gdb.conf"), lines.join("\n"))
    return { link, env: {} }
  })

/** A report has 400 kB, so the link carries 15 a second, and these are too many for a near cache. */
const [bytesPerSecond, reports] = [6_000_000, 200]

const full: Incident<Linked> = {
  name: "the link to the cache is full",
  on: { nodes: linkedNodes, Redis: linkedRedis },
  before: ({ processes }) =>
    Effect.forEach(Array.from({ length: reports }), (_, key) => processes[0]!.get("report", key), { concurrency: 4 }),
  run: ({ cache, history, processes, serve }) =>
    Effect.gen(function* () {
      const allLoads = Effect.map(
        Effect.forEach(processes, ({ get }) => get("loads")),
        (counts) => counts.reduce((sum, count) => sum + count)
      )
      const [readsBefore, loadsBefore] = [history.reads.length, yield* allLoads]
      const requests: Array<Fiber.Fiber<number>> = []
      /** Reads up to 25 reports a second, however long they take. */
      const overload = ({ get }: Process) =>
        Effect.suspend(() => Effect.forkScoped(get("report", requests.length % reports))).pipe(
          Effect.map((request) => requests.push(request)),
          Effect.delay(40),
          Effect.forever
        )
      const untilShed = Effect.forEach(processes, ({ get, name }) =>
        poll(get("outages"), (count) => count >= 20, `${name} sheds reads`)
      )
      yield* cache.link.limitTo(bytesPerSecond)
      yield* Effect.raceFirst(Effect.forEach(processes, overload, { concurrency: 2 }), Effect.andThen(untilShed, serve))
      // The link keeps its limit, which the other traffic does not reach.
      yield* Effect.forEach(requests, Fiber.join)
      for (const { get, name } of processes) expect(yield* get("deadNodes"), `the dead nodes of ${name}`).toBe(0)
      // Without a cache, each read is a query.
      const loads = (yield* allLoads) - loadsBefore
      expect(loads, "the loads").toBeLessThanOrEqual(history.reads.length - readsBefore + requests.length)
    })
}

export const all = [full]
