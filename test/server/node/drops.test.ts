/** A node says how many entries it has dropped and why, unless memory, expiry or a command was the reason. */
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { afterEach, beforeEach, describe, expect, it, vi } from "@effect/vitest"
import { Effect, type Scope } from "effect"
import { NodeServer } from "effect-ghostdb"
import { type Line, recorder } from "../../support/recorder.ts"
import { standalone } from "../../support/standalone.ts"
import { handoverBy } from "../handover.ts"

// The clock stands still, since a node takes a pause of a busy machine for an absence, and logs that too.
beforeEach(() => void vi.useFakeTimers({ toFake: ["Date"] }))
afterEach(() => void vi.useRealTimers())

const post = (address: string, command: string, body: object) =>
  Effect.promise(async () => {
    const request = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) }
    return (await fetch(`http://${address}/${command}`, request)).text()
  })

const tell = (address: string, message: object) => handoverBy((body) => post(address, "handover", body))(message)

const fill = (address: string) =>
  Effect.forEach(["a", "b", "c"], (Key) => post(address, "put", { Gobj: { Key, Value: 1, TTL: -1 } }))

/** The series of the metric that are not 0. */
const counted = (address: string) =>
  Effect.promise(async () => {
    const text = await (await fetch(`http://${address}/metrics`)).text()
    const series = [...text.matchAll(/^ghostdb_dropped_entries_total\{reason="(\w+)"\} (\d+)$/gm)]
    expect(series.length).toBeGreaterThan(0)
    return Object.fromEntries(series.flatMap(([, reason, count]) => (count === "0" ? [] : [[reason, Number(count)]])))
  })

const logged = (lines: ReadonlyArray<Line>) =>
  lines.filter(({ text }) => text.includes("dropped")).map(({ annotations }) => annotations)

const test = (name: string, body: (lines: ReadonlyArray<Line>) => Effect.Effect<void, unknown, Scope.Scope>) =>
  it.live(name, () => {
    const { layer, lines } = recorder()
    return Effect.provide(Effect.scoped(body(lines)), layer)
  })

/** The snapshot of a node that had three entries, and has stopped a second ago. */
const saved = Effect.gen(function* () {
  const snapshot = join(mkdtempSync(join(tmpdir(), "ghostdb-")), "1.snapshot")
  yield* Effect.scoped(Effect.flatMap(standalone({ snapshot }), ({ address }) => fill(address)))
  vi.setSystemTime(Date.now() + 1000)
  return snapshot
})

describe("a node logs and counts the entries that it drops", () => {
  for (const [reason, handover, entries] of [
    ["written_while_away", { Written: ["a", "b", "never stored", "\u0001tag:a"] }, 2],
    ["all_written_while_away", { Written: null }, 3],
    ["stand_in_lost", { Known: 0, Kept: { other: 0 } }, 3]
  ] as const) {
    test(`in a handoff: ${reason}`, (lines) =>
      Effect.gen(function* () {
        const { address } = yield* standalone({ snapshot: yield* saved })
        yield* tell(address, handover)
        expect(yield* counted(address)).toEqual({ [reason]: entries })
        expect(logged(lines)).toEqual([{ node: address, reason, entries }])
        expect(lines.at(-1)?.text).toMatch(new RegExp(`dropped ${entries} entries: \\w+`))
      }))
  }

  test("from a snapshot that is cut short", (lines) =>
    Effect.gen(function* () {
      const snapshot = yield* saved
      writeFileSync(snapshot, readFileSync(snapshot).subarray(0, -40))
      const { address } = yield* standalone({ snapshot })
      expect(yield* counted(address)).toEqual({ snapshot_unreadable: 3 })
      expect(logged(lines)).toMatchObject([{ reason: "snapshot_unreadable", entries: 3 }])
    }))

  test("but logs nothing for evictions, deletes, flushes, or a handoff without writes", (lines) =>
    Effect.gen(function* () {
      const { address } = yield* standalone({ snapshot: yield* saved, entries: 2 })
      yield* tell(address, { Known: 0, Kept: { other: Number.MAX_SAFE_INTEGER } })
      yield* fill(address)
      yield* post(address, "delete", { Gobj: { Key: "c" } })
      yield* post(address, "flush", {})
      expect([yield* counted(address), logged(lines)]).toEqual([{}, []])
    }))
})

test("a node that restarts with less room logs how many entries it has lost", (lines) =>
  Effect.gen(function* () {
    yield* standalone({ snapshot: yield* saved, entries: 1 })
    expect(lines.filter(({ level }) => level === "WARN")).toMatchObject([
      { text: expect.stringContaining("the snapshot does not fit"), annotations: { entries: 1, lost: 2 } }
    ])
  }))

test("a node for development logs them too", (lines) =>
  Effect.gen(function* () {
    const { address } = yield* NodeServer.make()
    yield* fill(address)
    yield* post(address, "handover", { Written: null })
    expect(logged(lines)).toEqual([{ node: address, reason: "all_written_while_away", entries: 3 }])
  }))
