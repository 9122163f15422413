import { randomUUID } from "node:crypto"
import { cpSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { setImmediate } from "node:timers/promises"
import { afterEach, beforeEach, describe, expect, it } from "@effect/vitest"
import { Duration, Effect, Exit, References, Scope } from "effect"
import * as CacheNode from "../../../src/server/CacheNode.ts"
import { KeyFilter } from "../../../src/server/handoff/KeyFilter.ts"
import * as NodeSnapshot from "../../../src/server/production/NodeSnapshot.ts"
import { OffHeapKeyspace } from "../../../src/server/production/OffHeapKeyspace.ts"
import * as Machine from "../../support/Machine.ts"
import * as TestClock from "../../support/TestClock.ts"
import { handoverBy } from "../handover.ts"

let machine: Machine.Machine
beforeEach(() => {
  machine = Machine.simulate()
})
afterEach(() => machine.restore())

const newFolder = () => mkdtempSync(join(tmpdir(), "ghostdb-"))

/** A node that keeps its entries in the folder. */
const start = (folder: string) =>
  Effect.gen(function* () {
    const scope = yield* Scope.make()
    const entries = new OffHeapKeyspace({ keyspaceSize: 100_000, maxMemory: 2 ** 22 })
    const drops: Record<string, number> = {}
    const snapshot = yield* Scope.provide(
      NodeSnapshot.make({
        file: join(folder, "1.snapshot"),
        entries,
        dialect: "v2",
        host: "a",
        interval: Duration.minutes(5),
        onDrop: (reason, entries) => {
          if (entries > 0) drops[reason] = entries
        }
      }),
      scope
    )
    const { log, past } = snapshot
    const node = yield* CacheNode.make({ makeEntries: () => entries, past, log })
    yield* Scope.provide(snapshot.begin(node.unsafePast), scope)
    const send = (command: string, Key: string, Value?: unknown) =>
      node.handle(command, JSON.stringify({ Gobj: { Key, Value, TTL: -1 } }))
    const keys = Effect.map(node.entries, (entries) => entries.map(({ key, value }) => [key, JSON.parse(value)]).sort())
    const tell = handoverBy((message) =>
      Effect.map(node.handle("handover", JSON.stringify(message)), ({ body }) => body)
    )
    const handover = (message: object) => Effect.map(tell(message), (body) => JSON.parse(body))
    const deleteFor = (owner: string, Key: string) =>
      Effect.andThen(
        handover({ Known: 0, Kept: { other: Number.MAX_SAFE_INTEGER } }),
        Effect.flatMap(handover({ Owner: owner, IsBack: true }), ({ Term }) =>
          node.handle("delete", JSON.stringify({ Gobj: { Key }, Fence: "", Absent: `${owner} ${Term}` }))
        )
      )
    return {
      deleteFor,
      handover,
      drops,
      snapshot,
      past,
      send,
      keys,
      flush: node.handle("flush", "{}"),
      stop: Scope.close(scope, Exit.void)
    }
  })

/** What is left if the node is killed now. */
const killed = (folder: string) => {
  const left = newFolder()
  for (const name of readdirSync(folder)) if (!name.endsWith(".owner")) cpSync(join(folder, name), join(left, name))
  return left
}

/** A folder with the snapshot of a node that had these entries and has ended. */
const ended = (entries: ReadonlyArray<readonly [key: string, value: unknown]>) =>
  Effect.gen(function* () {
    const folder = newFolder()
    const node = yield* start(folder)
    for (const [key, value] of entries) yield* node.send("put", key, value)
    yield* node.stop
    return folder
  })

const entries = [
  ["a", 1],
  ["b", 2],
  ["c", 3]
] as const

describe("a node that was killed", () => {
  it.effect("has the entries of its snapshot, without those that were written since", () =>
    Effect.gen(function* () {
      const folder = yield* ended(entries)
      const node = yield* start(folder)
      yield* node.send("delete", "a")
      yield* node.send("put", "b", "new")
      const again = yield* start(killed(folder))
      expect(yield* again.keys).toEqual([["c", 3]])
      expect(again.drops).toEqual({ written_since_snapshot: 2 })
      yield* node.stop
      expect(yield* (yield* start(folder)).keys).toEqual([
        ["b", "new"],
        ["c", 3]
      ])
    })
  )

  it.effect("after it got a filter of written keys, has none of their entries, whenever its snapshot was made", () =>
    Effect.gen(function* () {
      const filter = new KeyFilter()
      filter.add("a")
      const folder = yield* ended(entries)
      const node = yield* start(folder)
      yield* node.handover({ Written: null, Filter: filter.encode() })
      expect(yield* (yield* start(killed(folder))).keys).toEqual([])
      yield* node.stop
      expect(yield* (yield* start(folder)).keys).toEqual(entries.slice(1))
    })
  )

  it.effect("twice, leaves out what was written in either run", () =>
    Effect.gen(function* () {
      const folder = yield* ended(entries)
      yield* (yield* start(folder)).send("delete", "a")
      const second = killed(folder)
      yield* (yield* start(second)).send("delete", "b")
      expect(yield* (yield* start(killed(second))).keys).toEqual([["c", 3]])
    })
  )

  it.effect("restores no key that was deleted while its last snapshot was being written", () =>
    Effect.gen(function* () {
      const folder = yield* ended(entries)
      const node = yield* start(folder)
      yield* node.send("delete", "a")
      const before = readFileSync(join(folder, "1.snapshot"))
      yield* TestClock.adjust("5 minutes")
      yield* node.send("delete", "b")
      const half = killed(folder)
      while (readFileSync(join(folder, "1.snapshot")).equals(before)) {
        yield* Effect.promise(() => setImmediate())
      }
      yield* node.send("delete", "c")
      expect(yield* (yield* start(half)).keys).toEqual([["c", 3]])
      expect(yield* (yield* start(killed(folder))).keys).toEqual([])
      yield* node.stop
    })
  )

  it.effect("starts empty if it had been flushed, or if the machine stopped as well", () =>
    Effect.gen(function* () {
      const folder = yield* ended(entries)
      const node = yield* start(folder)
      const beforeFlush = killed(folder)
      yield* node.flush
      const flushed = yield* start(killed(folder))
      expect([yield* flushed.keys, flushed.drops]).toEqual([[], { written_since_snapshot: 3 }])
      machine.bootId = `${randomUUID()}\n`
      const rebooted = yield* start(beforeFlush)
      expect([yield* rebooted.keys, rebooted.drops]).toEqual([[], { record_lost: 3 }])
      // The second run of this boot has no better record than the first.
      const again = yield* start(killed(beforeFlush))
      expect([yield* again.keys, again.drops]).toEqual([[], { record_lost: 3 }])
    })
  )

  it.effect("uses no entry of a snapshot whose first block is damaged, since that block names the record", () =>
    Effect.gen(function* () {
      const folder = yield* ended(entries)
      yield* (yield* start(folder)).send("delete", "a")
      const left = killed(folder)
      writeFileSync(join(left, "1.snapshot"), readFileSync(join(left, "1.snapshot")).fill(0, 30, 31))
      const again = yield* Effect.provideService(start(left), References.MinimumLogLevel, "None")
      expect([yield* again.keys, again.drops]).toEqual([[], { snapshot_unreadable: 3 }])
      expect(readdirSync(left)).toContain("1.snapshot.unread")
      expect(readdirSync(left)).not.toContain("1.snapshot")
    })
  )

  it.effect("distrusts tag versions if one changed after the snapshot", () =>
    Effect.gen(function* () {
      const folder = yield* ended(entries)
      yield* TestClock.adjust("1 minute")
      const node = yield* start(folder)
      expect(node.past).toMatchObject({ since: 0, hintsSince: 0 })
      yield* node.send("put", "\u0001lock:a", { token: "a", until: 1 })
      const before = killed(folder)
      yield* node.send("put", "\u0001tag:a", { at: 1, id: "a" })
      yield* TestClock.adjust("1 minute")
      expect((yield* start(before)).past).toMatchObject({ since: 0 })
      expect((yield* start(killed(folder))).past).toMatchObject({ since: 120_000 })
    })
  )
})

describe("a node that restarts", () => {
  it.effect("still has the keys that it wrote for another one, unless it was killed after writing them", () =>
    Effect.gen(function* () {
      const folder = yield* ended(entries)
      const node = yield* start(folder)
      const before = killed(folder)
      yield* node.deleteFor("owner", "a")
      const after = killed(folder)
      yield* TestClock.adjust("1 minute")
      yield* node.stop
      const listIn = (folder: string) => Effect.flatMap(start(folder), ({ handover }) => handover({ Owner: "owner" }))
      expect(yield* listIn(folder)).toMatchObject({ Known: 60_000, Written: ["a"] })
      expect(yield* listIn(killed(folder))).toMatchObject({ Known: 60_000, Written: ["a"] })
      expect(yield* listIn(before)).toMatchObject({ Known: 60_000, Written: [] })
      expect(yield* listIn(after)).toMatchObject({ Known: 0, Written: [] })
    })
  )

  it.effect("knows since when it is away, however often it is killed before it has caught up", () =>
    Effect.gen(function* () {
      yield* TestClock.adjust("1 minute")
      let folder = yield* ended(entries)
      for (const handover of [{ Written: ["a"] }, { Known: 0, Kept: {}, Unreached: { other: 0 } }]) {
        yield* TestClock.adjust("1 minute")
        yield* (yield* start(folder)).handover(handover)
        folder = killed(folder)
      }
      const node = yield* start(folder)
      expect(node.past.leftAt).toBe(60_000)
      yield* node.handover({ Known: 0, Kept: { other: 120_000 } })
      expect(yield* node.keys).toEqual(entries.slice(1))
      expect((yield* start(killed(folder))).past.leftAt).toBeGreaterThan(60_000)
    })
  )

  it.effect("keeps a tag version that only shares its bit of the record with a written key", () =>
    Effect.gen(function* () {
      const version = ["\u0001tag:a", { at: 1, id: "a" }] as const
      const folder = yield* ended([...entries, version])
      yield* start(folder)
      const left = killed(folder)
      const record = join(left, readdirSync(left).find((name) => name.endsWith(".written"))!)
      writeFileSync(record, readFileSync(record).fill(0xff, 32))
      expect(yield* (yield* start(left)).keys).toEqual([version])
    })
  )

  it.effect("drops its entries if a client lost it before the restart, and the others' lists are younger", () =>
    Effect.gen(function* () {
      yield* TestClock.adjust("1 minute")
      const node = yield* start(yield* ended(entries))
      yield* node.handover({ Known: 0, Kept: { other: 10_000 }, Away: 30_000 })
      expect(yield* node.keys).toEqual([])
    })
  )
})

describe.each([
  ["hides the boot id", undefined],
  ["has an empty boot id", ""],
  ["has a boot id of zeros", "00000000-0000-0000-0000-000000000000\n"]
])("on a system that %s, a node", (_, bootId) => {
  it.effect("that was killed starts empty, since the machine may have restarted", () =>
    Effect.gen(function* () {
      machine.bootId = bootId
      const folder = yield* ended(entries)
      yield* start(folder)
      const again = yield* start(killed(folder))
      expect([yield* again.keys, again.drops]).toEqual([[], { record_lost: 3 }])
    })
  )

  it.effect("that was stopped cleanly keeps its entries, time after time", () =>
    Effect.gen(function* () {
      machine.bootId = bootId
      const folder = yield* ended(entries)
      const node = yield* start(folder)
      yield* node.send("delete", "a")
      yield* TestClock.adjust("5 minutes")
      yield* node.stop
      const again = yield* start(folder)
      expect([yield* again.keys, again.drops]).toEqual([entries.slice(1), {}])
    })
  )
})

describe("after a loss of power, a node", () => {
  it.effect("has its entries if it had been stopped cleanly", () =>
    Effect.gen(function* () {
      const folder = yield* ended(entries)
      expect(yield* (yield* start(machine.losePower(folder))).keys).toEqual(entries)
    })
  )

  it.effect("does not take the snapshot that it started from for that of a clean stop", () =>
    Effect.gen(function* () {
      const folder = yield* ended(entries)
      yield* (yield* start(folder)).send("delete", "a")
      const again = yield* start(machine.losePower(folder))
      expect([yield* again.keys, again.drops]).toEqual([[], { record_lost: 3 }])
    })
  )

  it.effect("does not take a snapshot that it wrote while it ran for that of a clean stop", () =>
    Effect.gen(function* () {
      const folder = newFolder()
      const node = yield* start(folder)
      yield* node.send("put", "a", 1)
      yield* TestClock.adjust("5 minutes")
      while (node.snapshot.figures().at === undefined) yield* Effect.promise(() => setImmediate())
      yield* node.send("delete", "a")
      const again = yield* start(machine.losePower(folder))
      expect([yield* again.keys, again.drops]).toEqual([[], { record_lost: 1 }])
    })
  )
})

it.effect("entries with tags outlive a node's restart, unless it may have lost a tag version", () =>
  Effect.gen(function* () {
    for (const command of ["put", "flush"]) {
      const folder = yield* ended(entries)
      const epochAfter = (folder: string) =>
        Effect.flatMap(start(folder), ({ past, stop }) => Effect.as(stop, past.epoch))
      const epoch = yield* epochAfter(folder)
      expect(epoch).toBeTypeOf("string")
      const node = yield* start(folder)
      yield* node.send("put", "a", 0)
      expect(yield* epochAfter(killed(folder))).toBe(epoch)
      yield* node.send(command, "\u0001tag:a", { at: 1, id: "a" })
      expect(yield* epochAfter(killed(folder))).toBeUndefined()
      yield* node.stop
    }
  })
)
