import { execFileSync } from "node:child_process"
import { mkdtempSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs"
import fs from "node:fs/promises"
import { syncBuiltinESMExports } from "node:module"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { fileURLToPath } from "node:url"
import { describe, expect, it } from "@effect/vitest"
import { Duration, Effect, Fiber } from "effect"
import { OffHeapKeyspace } from "../../../src/server/production/OffHeapKeyspace.ts"
import * as SnapshotFile from "../../../src/server/production/SnapshotFile.ts"
import { hasMkfifo } from "../../support/tools.ts"

const never = Number.POSITIVE_INFINITY

const empty = () => new OffHeapKeyspace({ keyspaceSize: never, maxMemory: 2 ** 24 })

const contents = (entries: OffHeapKeyspace, now = 0) =>
  entries.list(now).map(([key, { expiresAt, value }]) => [key, Buffer.from(value).toString(), expiresAt])

const newFile = () => join(mkdtempSync(join(tmpdir(), "ghostdb-")), "node.snapshot")

/** Entries of several blocks. */
const filled = () => {
  const entries = empty()
  for (let i = 0; i < 300; i++) {
    const entry = { value: `"${i}${"é".repeat(50 * (i % 150))}"`, expiresAt: i % 3 === 0 ? 5000 : never }
    entries.apply({ _tag: "Put", key: `key ${i}`, entry }, 1000 * i)
  }
  return entries
}

const read = (file: string, now = 0) =>
  Effect.gen(function* () {
    const entries = empty()
    return { entries, restored: yield* SnapshotFile.read(file, { entries, dialect: "v2", now }) }
  })

const noSpace = new Error("ENOSPC: no space left on device, write")

/** From now on, whatever is written to a file fails. Returns what ends that. */
const onFullDisk = Effect.sync(() => {
  const { open } = fs
  const set = (next: typeof open) => {
    fs.open = next
    syncBuiltinESMExports()
  }
  set(async (...args) => Object.assign(await open(...args), { writeFile: () => Promise.reject(noSpace) }))
  return Effect.sync(() => set(open))
})

describe("a snapshot", () => {
  it.effect("holds the entries in their order of use; those that have expired are left out", () =>
    Effect.gen(function* () {
      const source = filled()
      // Larger than a block.
      source.apply({ _tag: "Put", key: "large", entry: { value: Buffer.alloc(3_000_000, "x"), expiresAt: never } }, 1e9)
      const file = newFile()
      const written = yield* SnapshotFile.write(file, source, "v2", { nodes: ["a"] })
      expect(written).toEqual({ entries: 301, bytes: statSync(file).size })
      const all = yield* read(file)
      expect(all.restored).toEqual({
        entries: 301,
        outdated: 0,
        unread: 0,
        problem: undefined,
        nodes: ["a"],
        origin: "unsuspected"
      })
      expect(contents(all.entries)).toEqual(contents(source))
      const later = yield* read(file, 5000)
      expect(later.restored).toMatchObject({ entries: 201, problem: undefined })
      expect(contents(later.entries, 5000)).toEqual(contents(source, 5000))
      const small = new OffHeapKeyspace({ keyspaceSize: 10, maxMemory: 2 ** 24 })
      expect(yield* SnapshotFile.read(file, { entries: small, dialect: "v2", now: 0 })).toMatchObject({ entries: 10 })
      expect(statSync(file).mode & 0o777).toBe(0o600)
    })
  )

  it.effect("of format 1 is read by every release", () =>
    Effect.gen(function* () {
      const file = fileURLToPath(new URL("../../fixtures/format-1.snapshot", import.meta.url))
      const { entries, restored } = yield* read(file)
      expect(restored).toMatchObject({ entries: 3, problem: undefined })
      expect(contents(entries)).toEqual([
        ["AMZN", '{"price":3107.3}', never],
        ["日本", '"é"', 4102444800000],
        ["", "null", never]
      ])
    })
  )

  it.effect("that is truncated or damaged restores its intact entries, and reports the problem", () =>
    Effect.gen(function* () {
      const source = filled()
      const original = new Map(contents(source).map(([key, value]) => [key, value]))
      const file = newFile()
      yield* SnapshotFile.write(file, source, "v2")
      const bytes = readFileSync(file)
      const check = Effect.fnUntraced(function* (what: string, content: Buffer, least: number) {
        writeFileSync(file, content)
        const { entries, restored } = yield* read(file)
        expect(restored?.problem, what).toBeTypeOf("string")
        expect(restored?.entries, what).toBe(entries.length)
        expect(entries.length, what).toBeGreaterThanOrEqual(least)
        if (least > 0) expect(restored?.unread, what).toBe(source.length - entries.length)
        expect(contents(entries).every(([key, value]) => original.get(key) === value)).toBe(true)
      })
      for (const length of [0, 5, 8, 12, 40, 1_500_000, bytes.length - 1]) {
        yield* check(`cut after ${length}`, bytes.subarray(0, length), length > 1_400_000 ? 50 : 0)
      }
      for (const at of [3, 9, 13, 20, 60, 700_000, 1_500_000, bytes.length - 3]) {
        const damaged = Buffer.from(bytes)
        damaged[at] = (damaged[at] ?? 0) ^ 0x55
        yield* check(`damaged at ${at}`, damaged, at > 100 ? 50 : 0)
      }
      const later = Buffer.from(bytes)
      later[7] = 2
      yield* check("a later format", later, 0)
      yield* check("another file", Buffer.from("# nodes\n127.0.0.1:7991\n"), 0)
    })
  )

  it.effect("is not there, or is no file", () =>
    Effect.gen(function* () {
      expect((yield* read(newFile())).restored).toBeUndefined()
      for (const other of [tmpdir(), "/dev/zero"]) {
        expect((yield* read(other)).restored).toMatchObject({ entries: 0, problem: "it is not a file" })
      }
    })
  )

  it.effect.skipIf(!hasMkfifo)("that is a named pipe is not waited for", () =>
    Effect.gen(function* () {
      const pipe = newFile()
      execFileSync("mkfifo", [pipe])
      expect((yield* read(pipe)).restored).toMatchObject({ entries: 0, problem: "it is not a file" })
    })
  )

  it.effect("that cannot be written, takes too long or is interrupted, leaves the one before", () =>
    Effect.gen(function* () {
      const file = newFile()
      const first = empty()
      first.apply({ _tag: "Put", key: "k", entry: { value: "1", expiresAt: never } }, 0)
      yield* SnapshotFile.write(file, first, "v2")
      yield* Effect.acquireUseRelease(
        onFullDisk,
        () => Effect.map(Effect.flip(SnapshotFile.write(file, filled(), "v2")), (error) => expect(error).toBe(noSpace)),
        (restore) => restore
      )
      const late = yield* Effect.flip(SnapshotFile.write(file, filled(), "v2", { limit: Duration.zero }))
      expect(late).toMatchObject({ message: "it takes longer than 0 seconds" })
      const writing = yield* Effect.forkChild(SnapshotFile.write(file, filled(), "v2"))
      yield* Effect.yieldNow
      yield* Fiber.interrupt(writing)
      expect(readdirSync(join(file, ".."))).toEqual(["node.snapshot"])
      expect(contents((yield* read(file)).entries)).toEqual([["k", "1", never]])
    })
  )

  it.effect("of node a is refused by its peer b, but restored by a node with a new name", () =>
    Effect.gen(function* () {
      const file = newFile()
      yield* SnapshotFile.write(file, filled(), "v2", { nodes: ["a", "b"] })
      const as = (node: string) => SnapshotFile.read(file, { entries: empty(), dialect: "v2", now: 0, node })
      expect(yield* as("a")).toMatchObject({ entries: 300, problem: undefined })
      // The first one may have got a new name, as a container does.
      expect(yield* as("c")).toMatchObject({ entries: 300, problem: undefined })
      expect(yield* as("b")).toEqual({
        entries: 0,
        outdated: 0,
        unread: undefined,
        problem: "it has the entries of another node, a",
        nodes: ["a", "b"],
        origin: "unsuspected"
      })
    })
  )

  it.effect("of v1 values is not for other dialects", () =>
    Effect.gen(function* () {
      const file = newFile()
      yield* SnapshotFile.write(file, filled(), "v1")
      expect((yield* read(file)).restored).toMatchObject({
        entries: 0,
        unread: 300,
        problem: "its values are not those of v2"
      })
    })
  )
})
