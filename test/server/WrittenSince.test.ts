import { cpSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { describe, expect, it } from "@effect/vitest"
import { Duration, Effect, Exit, Scope, TestClock } from "effect"
import * as CacheNode from "../../src/server/CacheNode.js"
import * as NodeSnapshot from "../../src/server/production/NodeSnapshot.js"
import { OffHeapKeyspace } from "../../src/server/production/OffHeapKeyspace.js"

const newFolder = () => mkdtempSync(join(tmpdir(), "ghostdb-"))

/** A node that keeps its entries in the folder. */
const start = (folder: string) =>
  Effect.gen(function* () {
    const scope = yield* Scope.make()
    const entries = new OffHeapKeyspace({ keyspaceSize: 100_000, maxMemory: 2 ** 22 })
    const snapshot = yield* Scope.extend(
      NodeSnapshot.make({
        file: join(folder, "1.snapshot"),
        entries,
        dialect: "v2",
        host: "a",
        interval: Duration.minutes(5)
      }),
      scope
    )
    const { log, past } = snapshot
    const node = yield* CacheNode.make({ makeEntries: () => entries, past, log })
    yield* Scope.extend(snapshot.begin(node.unsafePast), scope)
    const send = (command: string, Key: string, Value?: unknown) =>
      node.handle(command, JSON.stringify({ Gobj: { Key, Value, TTL: -1 } }))
    const keys = Effect.map(node.entries, (entries) => entries.map(({ key, value }) => [key, JSON.parse(value)]).sort())
    return { past, send, keys, flush: node.handle("flush", "{}"), stop: Scope.close(scope, Exit.void) }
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
      yield* node.stop
      expect(yield* (yield* start(folder)).keys).toEqual([
        ["b", "new"],
        ["c", 3]
      ])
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

  it.effect("knows what was written while its last snapshot was", () =>
    Effect.gen(function* () {
      const folder = yield* ended(entries)
      const node = yield* start(folder)
      yield* node.send("delete", "a")
      const before = readFileSync(join(folder, "1.snapshot"))
      yield* TestClock.adjust("5 minutes")
      yield* node.send("delete", "b")
      const half = killed(folder)
      while (readFileSync(join(folder, "1.snapshot")).equals(before)) {
        yield* Effect.promise(() => new Promise((resolve) => setImmediate(resolve)))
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
      const other = killed(folder)
      const [written = ""] = readdirSync(other).filter((name) => name.endsWith(".written"))
      const bytes = readFileSync(join(other, written))
      writeFileSync(join(other, written), bytes.fill(7, 16, 32))
      expect(yield* (yield* start(other)).keys).toEqual([])
      yield* node.flush
      expect(yield* (yield* start(killed(folder))).keys).toEqual([])
    })
  )

  it.effect("no longer vouches for stamps from before if one was written since", () =>
    Effect.gen(function* () {
      const folder = yield* ended(entries)
      yield* TestClock.adjust("1 minute")
      const node = yield* start(folder)
      expect(node.past).toMatchObject({ since: 0, standsInSince: 0 })
      yield* node.send("put", "\u0001lock:a", { token: "a", until: 1 })
      const before = killed(folder)
      yield* node.send("put", "\u0001tag:a", { at: 1, id: "a" })
      yield* TestClock.adjust("1 minute")
      expect((yield* start(before)).past).toMatchObject({ since: 0, standsInSince: 120_000 })
      expect((yield* start(killed(folder))).past).toMatchObject({ since: 120_000 })
    })
  )
})

it.effect("entries with tags outlive a node's restart, unless it may have lost a stamp", () =>
  Effect.gen(function* () {
    for (const command of ["put", "flush"]) {
      const folder = yield* ended(entries)
      const eraAfter = (folder: string) => Effect.flatMap(start(folder), ({ past, stop }) => Effect.as(stop, past.era))
      const era = yield* eraAfter(folder)
      expect(era).toBeTypeOf("string")
      const node = yield* start(folder)
      yield* node.send("put", "a", 0)
      expect(yield* eraAfter(killed(folder))).toBe(era)
      yield* node.send(command, "\u0001tag:a", { at: 1, id: "a" })
      expect(yield* eraAfter(killed(folder))).toBeUndefined()
      yield* node.stop
    }
  })
)
