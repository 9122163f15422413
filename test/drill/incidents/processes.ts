/** The incidents of the service's own processes. */
import { Effect } from "effect"
import { expect } from "vitest"
import { poll } from "../../support/until.ts"
import { nodes, redis } from "../caches.ts"
import type { Incident } from "../Incident.ts"
import { heap, type Process } from "../Process.ts"

const on = { nodes, Redis: redis }

const secondCache: Incident = {
  name: "a second cache uses the database",
  on,
  run: ({ database, processes, replace, serve, startApart }) =>
    Effect.gen(function* () {
      const guest = yield* startApart
      const allRead = (key: number, rows: number) =>
        Effect.forEach([...processes, guest], ({ get, name }) =>
          poll(get("read", key), (read) => read === rows, `${name} reads ${rows} rows of ${key}`)
        )
      yield* replace(0, {}, serve)
      // The traffic has no negative keys. These writes are another program's, so only polls find them.
      for (let key = -1; key >= -15; key--) {
        yield* Effect.all([allRead(key, 0), database.query(`insert into todos values (${key}, 1, '')`)])
        yield* Effect.all([allRead(key, 1), database.query(`delete from todos where org_id = ${key}`)])
      }
      expect(yield* guest.get("loads"), "the guest's loads").toBe(30)
      yield* guest.stop
    })
}

const deploy: Incident = {
  name: "a rolling deploy",
  on,
  run: ({ processes, replace, serve }) =>
    Effect.gen(function* () {
      const before = [...processes]
      yield* replace(0, {}, serve)
      yield* serve
      yield* replace(1)
      expect(processes.filter((process) => before.includes(process))).toEqual([])
    })
}

/** Reads large values until the near cache holds at most a tenth of them. */
const overfill = ({ get }: Process) =>
  Effect.gen(function* () {
    let count = 0
    const readMore = Effect.gen(function* () {
      // By its third read, a value is held in its decoded form too.
      for (const end = count + 5; count < end; count++) yield* Effect.replicateEffect(get("report", count), 3)
      const bytes = yield* get("nearBytes")
      expect(bytes / 2 ** 20, "the MiB that the near cache holds").toBeLessThan(heap / 2)
      return bytes
    })
    const before = yield* get("nearBytes")
    let held = yield* readMore
    const bytesOfOne = (held - before) / count
    expect(bytesOfOne, "the memory that a value takes").toBeGreaterThan(400_000)
    while (count * bytesOfOne < 10 * held) held = Math.max(held, yield* readMore)
  })

export const muchData: Incident = {
  name: `ten times the data that memory holds, on a heap of ${heap} MiB`,
  on,
  run: ({ processes, serve }) => Effect.andThen(Effect.forEach(processes, overfill, { concurrency: 2 }), serve)
}

export const all = [secondCache, deploy, muchData]
