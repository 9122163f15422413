/** A near cache frees what has expired, whether or not its key is used again. */
import { AsyncLocalStorage } from "node:async_hooks"
import { setImmediate } from "node:timers/promises"
import { setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"
import { afterEach, describe, expect, it, vi } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import { Hit } from "../../src/core/model/Answer.ts"
import * as NearEntries from "../../src/near/NearEntries.ts"
import { SweepTimer } from "../../src/near/SweepTimer.ts"
import * as TestClock from "../support/TestClock.ts"
import { makeServer, type NearOptions, nearCacheOn } from "./processes.ts"

const start = Effect.fnUntraced(function* (options: NearOptions) {
  const client = yield* (yield* makeServer()).connect()
  return { ...client, ...(yield* nearCacheOn(client.db, options)) }
})

const lists = GhostDB.store("list", Schema.Array(Schema.Number), { ttl: "1 day", tags: () => ["a", "b"] })

/** The last of these reads gets the shared value, by a kept verdict. */
const readList = Effect.repeat(lists.getOrElse("1", Effect.succeed([1, 2])), { times: 3 })

const putAndGet = (key: string, ttl: number) => Effect.andThen(GhostDB.put(key, [key], ttl), GhostDB.get(key))

afterEach(() => {
  vi.useRealTimers()
  vi.restoreAllMocks()
})

it.effect("values, absences, tag versions and verdicts count until they expire", () =>
  Effect.gen(function* () {
    const { bytes, run, stats } = yield* start({ ttl: 60, absenceTtl: 5, shareValues: true })
    yield* run(Effect.all([readList, putAndGet("short", 10), GhostDB.get("absent")]))
    const sizes: Array<number> = []
    for (const seconds of [4, 1, 5, 49]) {
      yield* TestClock.adjust(seconds * 1000)
      sizes.push((yield* stats).size)
    }
    expect(sizes).toEqual([5, 4, 3, 3])
    yield* TestClock.adjust("1 second")
    expect(yield* bytes).toBe(0)
  })
)

it.effect("an expired entry makes room before a valid one that was used less recently", () =>
  Effect.gen(function* () {
    const { readsOf, run } = yield* start({ capacity: 2 })
    yield* run(Effect.all([putAndGet("long", 60), putAndGet("short", 5)]))
    yield* TestClock.adjust("5 seconds")
    yield* run(putAndGet("next", 60))
    expect(yield* readsOf(run(GhostDB.get("long")))).toBe(0)
  })
)

it.effect("an idle process lets go of expired values, also of decoded ones, and its timer ends with the layer", () =>
  Effect.gen(function* () {
    setFlagsFromString("--expose-gc")
    const collect: () => void = runInNewContext("gc")
    const close = vi.spyOn(SweepTimer.prototype, "close")
    yield* Effect.gen(function* () {
      const { run } = yield* start({ ttl: 60, shareValues: true })
      const weakly = (value: unknown) => new WeakRef(Object(value))
      const values = [
        yield* run(Effect.map(readList, weakly)),
        yield* run(Effect.map(putAndGet("plain", 600), (found) => weakly(Option.getOrThrow(found))))
      ]
      const areHeld = async () => {
        // A weak reference keeps its value until the end of the turn in which it was used.
        await setImmediate()
        collect()
        return values.map((value) => value.deref() !== undefined)
      }
      expect(yield* Effect.promise(areHeld)).toEqual([true, true])
      yield* TestClock.adjust("60 seconds")
      yield* Effect.promise(() => expect.poll(areHeld, { interval: 500, timeout: 20_000 }).toEqual([false, false]))
    }).pipe(Effect.scoped)
    expect(close).toHaveBeenCalledOnce()
  })
)

it.effect("a test's fake timers get no timer to run", () =>
  Effect.gen(function* () {
    const { run, stats } = yield* start({ ttl: 60 })
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] })
    yield* run(putAndGet("key", 600))
    expect([(yield* stats).size, vi.getTimerCount()]).toEqual([1, 0])
  })
)

describe("a sweep", () => {
  const value = new Hit(1)
  const changes: Record<string, (entries: NearEntries.NearEntries) => void> = {
    renewed: (entries) => entries.renew("key"),
    replaced: (entries) => entries.hold("key", value, Infinity),
    "dropped and held again": (entries) => {
      entries.drop("key")
      entries.hold("key", value, Infinity)
    },
    "evicted and held again": (entries) => {
      for (const key of ["other", "key"]) entries.hold(key, value, Infinity)
    },
    "cleared and held again": (entries) => {
      entries.clear()
      entries.hold("key", value, Infinity)
    },
    "too large for a while": (entries) => {
      entries.hold("key", new Hit("x".repeat(1000)), 5000)
      entries.hold("key", value, Infinity)
    }
  }

  it.each(Object.entries(changes))("goes by the new end of an entry that was %s", (_, change) => {
    let now = 0
    const entries = NearEntries.make({ capacity: 1, maxBytes: 1000, lifetime: 10_000 }, () => now)
    const sizeAt = (time: number) => {
      now = time
      entries.sweep()
      return entries.size
    }
    entries.hold("key", value, Infinity)
    now = 4500
    change(entries)
    expect([14_499, 15_000].map(sizeAt)).toEqual([1, 0])
  })
})

describe("the timer", () => {
  /** The global timers as they are at this moment, without the mark of fake ones. */
  const spied = () => ({
    set: vi.fn((run: () => void, delay: number) => setTimeout(run, delay)),
    clear: vi.fn((timer?: NodeJS.Timeout) => clearTimeout(timer))
  })

  it("does not keep the process alive, and is cleared at its end", () => {
    const timers = spied()
    const timer = new SweepTimer({ size: 1, sweep: () => {} }, timers)
    timer.start()
    const started = timers.set.mock.results[0]?.value
    expect(started.hasRef()).toBe(false)
    timer.close()
    expect(timers.clear).toHaveBeenCalledWith(started)
  })

  it("does not start if timers were fake before the package was loaded", () => {
    vi.useFakeTimers()
    new SweepTimer({ size: 1, sweep: () => {} }, { set: setTimeout, clear: clearTimeout }).start()
    expect(vi.getTimerCount()).toBe(0)
  })

  it("runs once for all entries, and only until none is left", () => {
    vi.useFakeTimers()
    const entries = { size: 3, sweep: () => void entries.size-- }
    const timer = new SweepTimer(entries, spied())
    timer.start()
    timer.start()
    vi.advanceTimersByTime(10_000)
    expect([entries.size, vi.getTimerCount()]).toEqual([0, 0])
  })

  it("does not start after its end, when a late reply is held", () => {
    vi.useFakeTimers()
    const timer = new SweepTimer({ size: 1, sweep: () => {} }, spied())
    timer.close()
    timer.start()
    expect(vi.getTimerCount()).toBe(0)
  })

  it("is given up where it would keep the runtime awake", () => {
    // Such a runtime's timers are numbers.
    const timers = vi.spyOn(globalThis, "setTimeout").mockReturnValue(7 as never)
    const cleared = vi.spyOn(globalThis, "clearTimeout").mockReturnValue()
    const timer = new SweepTimer({ size: 1, sweep: () => {} }, spied())
    timer.start()
    timer.start()
    expect([timers.mock.calls.length, cleared.mock.calls]).toEqual([1, [[7]]])
  })

  it("does not keep the context of the request that has started it", async () => {
    const requests = new AsyncLocalStorage<string>()
    const found = await new Promise((resolve) => {
      const timer = new SweepTimer({
        size: 1,
        sweep: () => {
          timer.close()
          resolve(requests.getStore())
        }
      })
      requests.run("request", () => timer.start())
    })
    expect(found).toBeUndefined()
  })
})
