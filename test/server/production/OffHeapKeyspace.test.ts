import { describe, expect, it, vi } from "@effect/vitest"
import * as fc from "fast-check"
import type { Write } from "../../../src/server/node/Keyspace.ts"
import { BlockMemory } from "../../../src/server/production/BlockMemory.ts"
import { bucketsAtOnce, OffHeapKeyspace } from "../../../src/server/production/OffHeapKeyspace.ts"
import { prop } from "../../support/prop.ts"

const never = Number.POSITIVE_INFINITY

const unlimited = { keyspaceSize: never, maxMemory: 2 ** 22 }

const text = (value: string | Uint8Array | undefined) =>
  value === undefined ? undefined : typeof value === "string" ? value : Buffer.from(value).toString()

const listed = (entries: OffHeapKeyspace, now: number) =>
  entries.list(now).map(([key, { expiresAt, value }]) => [key, text(value), expiresAt] as const)

const put = (key: string, value: string | Uint8Array, expiresAt = never): Write => ({
  _tag: "Put",
  key,
  entry: { value, expiresAt }
})

/** The same rules over a `Map`, without a limit of memory. */
class Model {
  private readonly keyspaceSize: number
  readonly entries = new Map<string, { readonly value: string; readonly expiresAt: number }>()
  constructor(keyspaceSize: number) {
    this.keyspaceSize = keyspaceSize
  }

  expire(now: number) {
    for (const [key, { expiresAt }] of this.entries) if (expiresAt <= now) this.entries.delete(key)
  }

  get(key: string) {
    const entry = this.entries.get(key)
    if (entry !== undefined) {
      this.entries.delete(key)
      this.entries.set(key, entry)
    }
    return entry?.value
  }

  put(key: string, value: string, expiresAt: number) {
    this.entries.delete(key)
    this.entries.set(key, { value, expiresAt })
    for (const oldest of this.entries.keys()) {
      if (this.entries.size <= this.keyspaceSize) break
      this.entries.delete(oldest)
    }
  }
}

const key = fc.constantFrom("a", "b", "c", "dé", "日本", "😀", "", "k".repeat(70), "k".repeat(300))

const length = fc.oneof(fc.integer({ min: 0, max: 200 }), fc.integer({ min: 0, max: 5000 }))

const step = fc.oneof(
  fc.record({ _tag: fc.constant("get" as const), key }),
  fc.record({
    _tag: fc.constantFrom("put" as const, "add" as const),
    key,
    length,
    bytes: fc.boolean(),
    ttl: fc.constantFrom(0, 1, 5, 1000, never)
  }),
  fc.record({ _tag: fc.constant("delete" as const), key }),
  fc.record({ _tag: fc.constant("wait" as const), millis: fc.integer({ min: 0, max: 10 }) }),
  fc.record({ _tag: fc.constant("sweep" as const), buckets: fc.integer({ min: 0, max: 5000 }) }),
  fc.record({ _tag: fc.constant("remove" as const), keys: fc.array(key, { maxLength: 4 }) }),
  fc.constant({ _tag: "flush" as const })
)

describe("OffHeapKeyspace", () => {
  prop(
    "does what a Map does",
    [fc.array(step, { maxLength: 200 }), fc.constantFrom(3, 6, never)],
    ([steps, keyspaceSize]) => {
      const model = new Model(keyspaceSize)
      const entries = new OffHeapKeyspace({ keyspaceSize, maxMemory: 2 ** 18 })
      let now = 1000
      let version = 0
      for (const step of steps) {
        if (step._tag === "wait") now += step.millis
        if (step._tag === "sweep") entries.sweep(now, step.buckets)
        model.expire(now)
        switch (step._tag) {
          case "get":
            expect(text(entries.use(step.key, now)?.value)).toBe(model.get(step.key))
            break
          case "put":
          case "add": {
            const value = `${version++}${"é".repeat(step.length)}`
            const expiresAt = now + step.ttl
            const isStored = step._tag === "put" || !model.entries.has(step.key)
            if (isStored) model.put(step.key, value, expiresAt)
            const entry = { value: step.bytes ? Buffer.from(value) : value, expiresAt }
            expect(entries.apply({ _tag: step._tag === "put" ? "Put" : "Add", key: step.key, entry }, now)).toBe(
              isStored
            )
            break
          }
          case "delete":
            expect(entries.apply({ _tag: "Delete", key: step.key }, now)).toBe(model.entries.delete(step.key))
            break
          case "remove":
            entries.removeWhere(
              (key) => step.keys.includes(key),
              () => {}
            )
            for (const key of step.keys) model.entries.delete(key)
            break
          case "flush":
            entries.apply({ _tag: "Flush" }, now)
            model.entries.clear()
        }
        model.expire(now)
      }
      expect(entries.size(now)).toBe(model.entries.size)
      expect(listed(entries, now)).toEqual(
        [...model.entries].map(([key, { expiresAt, value }]) => [key, value, expiresAt])
      )
    },
    { fastCheck: { seed: 58 } }
  )

  it("removes many entries a few at a time, hides them meanwhile, and reports their number at the end", () => {
    const entries = new OffHeapKeyspace(unlimited)
    for (let i = 0; i < 20_000; i++) entries.apply(put(`${i}`, "old"), 0)
    const matches = vi.fn((key: string) => Number(key) % 2 === 0)
    const onDone = vi.fn()
    entries.removeWhere(matches, onDone)
    entries.apply(put("2", "new"), 0)
    expect([entries.use("0", 0), text(entries.use("1", 0)?.value)]).toEqual([undefined, "old"])
    expect(entries.sweep(0, 100)).toBe(true)
    expect(matches.mock.calls.length).toBeLessThan(1000)
    expect(onDone).not.toHaveBeenCalled()
    while (entries.sweep(0, 1000));
    expect([onDone.mock.calls, entries.length, text(entries.use("2", 0)?.value)]).toEqual([[[10_000]], 10_001, "new"])
  })

  prop(
    "values of all sizes share one memory: it is never exceeded, and the most recent entries stay",
    [fc.array(fc.tuple(fc.integer({ min: 0, max: 20 }), fc.integer({ min: 0, max: 30_000 })), { maxLength: 100 })],
    ([puts]) => {
      const maxMemory = 64 * 1024
      const entries = new OffHeapKeyspace({ keyspaceSize: never, maxMemory })
      let expected: ReadonlyArray<readonly [string, string]> = []
      for (const [id, length] of puts) {
        const value = "x".repeat(length)
        expect(entries.apply(put(`${id}`, value), 0)).toBe(true)
        expect(entries.usage().bytes).toBeLessThanOrEqual(maxMemory)
        const before = [...expected.filter(([key]) => key !== `${id}`), [`${id}`, value] as const]
        const kept = entries.length
        expected = before.slice(-kept)
        expect(listed(entries, 0).map(([key, value]) => [key, value])).toEqual(expected)
        // One more would not have fitted: each entry takes its bytes, and at most a tenth and 150 bytes more.
        const bytes = before
          .slice(-kept - 1)
          .reduce((sum, [key, value]) => sum + 1.1 * (key.length + value.length) + 150, 0)
        if (kept < before.length) expect(bytes).toBeGreaterThan(maxMemory)
      }
    }
  )

  /** A full node of small entries whose order of use has nothing to do with their places. */
  const scattered = () => {
    const entries = new OffHeapKeyspace(unlimited)
    let count = 0
    while (entries.evictions === 0) entries.apply(put(`${count}`, `${count++}`.padEnd(40)), 0)
    for (let at = 0; at < count; at++) entries.use(`${(at * 1_000_003) % count}`, 0)
    return entries
  }

  for (const bytes of [500, 20_000, 300_000]) {
    it(`a put of ${bytes} bytes among small entries evicts about as much, the least recently used`, () => {
      const entries = scattered()
      const before = listed(entries, 0)
      const large = Array.from({ length: 5 }, (_, at) => [`large${at}`, `${at}`.repeat(bytes), never] as const)
      for (const [key, value] of large) {
        const { evictions } = entries
        entries.apply(put(key, value), 0)
        expect(entries.evictions - evictions).toBeLessThanOrEqual(2 + (1.25 * bytes) / 96)
      }
      const expected = [...before, ...large].slice(-entries.length)
      expect(listed(entries, 0).join()).toBe(expected.join())
      expect(expected.filter(([key, value]) => text(entries.use(key, 0)?.value) !== value)).toEqual([])
    })
  }

  it("reads large values without a copy after a time of small ones", () => {
    const entries = scattered()
    for (const key of "ab") entries.apply(put(key, key.repeat(20_000)), 0)
    const values = [..."ab"].map((key) => entries.use(key, 0)?.value as Uint8Array)
    expect(values.map(text)).toEqual(["a".repeat(20_000), "b".repeat(20_000)])
    for (const { buffer } of values) expect(buffer.byteLength).toBeGreaterThan(0.9 * unlimited.maxMemory)
  })

  it("counts the few entries of a large table without a look at all its buckets", () => {
    const entries = new OffHeapKeyspace({ keyspaceSize: never, maxMemory: 2 ** 28 })
    for (let i = 0; i < 3000; i++) entries.apply(put(`${i}`, "v", i % 3 === 0 ? 10 : never), 0)
    const onDone = vi.fn()
    entries.removeWhere((key) => Number(key) % 3 === 1, onDone)
    expect(entries.size(10)).toBe(1000)
    expect(onDone).not.toHaveBeenCalled()
    while (entries.sweep(10, bucketsAtOnce));
    expect(onDone.mock.calls).toEqual([[1000]])
  })

  it("an entry larger than the whole memory is not stored, and its old value is removed", () => {
    const entries = new OffHeapKeyspace({ keyspaceSize: never, maxMemory: 10_000 })
    entries.apply(put("other", "1"), 0)
    entries.apply(put("k", "1"), 0)
    expect(entries.apply(put("k", new Uint8Array(10_000)), 0)).toBe(false)
    expect(listed(entries, 0)).toEqual([["other", "1", never]])
  })

  it("an entry is gone the moment it expires, and a sweep frees its memory", () => {
    const entries = new OffHeapKeyspace(unlimited)
    for (let i = 0; i < 20_000; i++) entries.apply(put(`${i}`, "v", i % 2 === 0 ? 50 : never), 0)
    const before = entries.length
    expect(entries.use("0", 49)).toBeDefined()
    expect(entries.use("0", 50)).toBeUndefined()
    for (let i = 0; i < 10; i++) entries.sweep(50, Math.ceil(entries.bucketCount / 10))
    expect(entries.length).toBe(before / 2)
    expect(entries.size(50)).toBe(before / 2)
  })

  it("a copy made by forBucket and restore has the same entries, in the same order of use", () => {
    // Today, and after the seconds have exceeded 31 bits.
    for (const now of [0, Date.UTC(2026, 11, 20), Date.UTC(2099, 0, 1)]) {
      const source = new OffHeapKeyspace(unlimited)
      for (let i = 0; i < 100; i++) source.apply(put(`é${i}`, "v".repeat(i * 7), now + 1e6 + i), now + i * 1000)
      source.use("é3", now + 200_000)
      const copy = new OffHeapKeyspace(unlimited)
      for (let bucket = 0; bucket < source.bucketCount; bucket++) {
        source.forBucket(bucket, (entry) => copy.restore(entry))
      }
      copy.sortByUse()
      expect(listed(copy, now)).toEqual(listed(source, now))
      expect(listed(copy, now)).toHaveLength(100)
      expect(listed(copy, now).at(-1)?.[0]).toBe("é3")
    }
  })

  it("reports the memory of the present entries, which falls when they are deleted or expire", () => {
    const entries = new OffHeapKeyspace(unlimited)
    const empty = entries.usage().bytes
    for (let i = 0; i < 100; i++) entries.apply(put(`${i}`, "x".repeat(10_000), i < 50 ? never : 1000), 0)
    const full = entries.usage().bytes
    expect(full - empty).toBeGreaterThan(1_000_000)
    for (let i = 0; i < 50; i++) entries.apply({ _tag: "Delete", key: `${i}` }, 0)
    expect(entries.usage().bytes - empty).toBe((full - empty) / 2)
    entries.sweep(1000, never)
    expect(entries.usage().bytes).toBe(empty)
  })

  it.each([
    { limit: "half the entries", limits: { keyspaceSize: 2000, maxMemory: 2 ** 24 }, sizeOf: () => 10 },
    { limit: "a tenth of the entries", limits: { keyspaceSize: 400, maxMemory: 2 ** 24 }, sizeOf: () => 10 },
    { limit: "less memory", limits: { keyspaceSize: never, maxMemory: 2 ** 20 }, sizeOf: () => 500 },
    {
      limit: "less memory, and a few large old values",
      limits: { keyspaceSize: never, maxMemory: 2 ** 20 },
      sizeOf: (i: number) => (i < 40 ? 100_000 : 10)
    }
  ])("a copy with $limit keeps the most recently used ones, and counts the rest as evicted", ({ limits, sizeOf }) => {
    const source = new OffHeapKeyspace({ keyspaceSize: never, maxMemory: 2 ** 24 })
    for (let i = 0; i < 4000; i++) source.apply(put(`${i}`, "v".repeat(sizeOf(i))), i * 1000)
    const copy = new OffHeapKeyspace(limits)
    for (let bucket = 0; bucket < source.bucketCount; bucket++) source.forBucket(bucket, (entry) => copy.restore(entry))
    copy.sortByUse()
    const kept = listed(copy, 0).map(([key]) => Number(key))
    const latest = Math.floor(0.8 * kept.length)
    expect(kept.slice(-latest)).toEqual(Array.from({ length: latest }, (_, i) => 4000 - latest + i))
    expect(kept.length === limits.keyspaceSize || copy.usage().bytes > 0.8 * limits.maxMemory).toBe(true)
    expect(copy.evictions).toBe(4000 - kept.length)
  })

  it("size reads no expiry times until an entry expires, and then under 500 of 5,000", () => {
    const entries = new OffHeapKeyspace({ keyspaceSize: never, maxMemory: 2 ** 22 })
    for (let i = 0; i < 5000; i++) entries.apply(put(`${i}`, "v", i < 10 ? 1000 : 5000 + i), 0)
    const looks = vi.spyOn(BlockMemory.prototype, "time")
    const sizes = [entries.size(0), entries.size(999)]
    const before = looks.mock.calls.length
    sizes.push(entries.size(1000))
    const then = looks.mock.calls.length
    sizes.push(entries.size(1000), entries.size(4999))
    const after = looks.mock.calls.length
    looks.mockRestore()
    expect(sizes).toEqual([5000, 5000, 4990, 4990, 4990])
    expect([before, after]).toEqual([0, then])
    expect(then).toBeLessThan(500)
  })

  it("a sweep of many ends when nothing is left that could expire, and begins again when something can", () => {
    const entries = new OffHeapKeyspace(unlimited)
    for (let i = 0; i < 12_000; i++) entries.apply(put(`${i}`, "v", i < 500 ? 100 : 1000), 0)
    const sweepAll = (now: number) => {
      let times = 1
      while (entries.sweep(now, entries.bucketCount / 4)) times++
      return times
    }
    expect([sweepAll(99), entries.length]).toEqual([1, 12_000])
    expect(sweepAll(100)).toBeGreaterThan(1)
    expect([sweepAll(999), entries.length]).toEqual([1, 11_500])
    entries.apply(put("late", "v", 500), 400)
    expect([sweepAll(499), entries.length]).toEqual([1, 11_501])
    sweepAll(500)
    expect([sweepAll(999), entries.length]).toEqual([1, 11_500])
    sweepAll(1000)
    expect(entries.length).toBe(0)
  })

  it("a restored copy keeps the order of use, even if the clock was an hour ahead for a while", () => {
    const hour = 3_600_000
    const source = new OffHeapKeyspace(unlimited)
    const uses = [0, 1000, hour + 2000, hour + 3000, 4000, 5000, hour, hour + 5000]
    for (const [i, now] of uses.entries()) source.apply(put(`${i}`, "v"), now)
    source.use("1", 6000)
    let last = source
    // Over several restarts, with uses in between.
    for (let start = 1; start <= 3; start++) {
      const copy = new OffHeapKeyspace(unlimited)
      for (let bucket = 0; bucket < last.bucketCount; bucket++) last.forBucket(bucket, (entry) => copy.restore(entry))
      copy.sortByUse()
      expect(listed(copy, 0)).toEqual(listed(last, 0))
      copy.use(`${start + 2}`, 10_000 * start)
      last = copy
    }
    expect(listed(last, 0).map(([key]) => key)).toEqual(["0", "2", "6", "7", "1", "3", "4", "5"])
  })
})
