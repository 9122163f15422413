/** The keys that a server may have lost the last writes of. */

import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect } from "effect"
import type { Fault } from "../../../src/core/model/GhostDBError.ts"
import * as KeyVersion from "../../../src/core/ring/KeyVersion.ts"
import * as DeadlineTimers from "../../../src/core/runtime/DeadlineTimers.ts"
import * as Fibers from "../../../src/core/runtime/Fibers.ts"
import type { OnReply } from "../../../src/redis/connection/Connection.ts"
import { type RepairEnvironment, Repairs } from "../../../src/redis/consistency/Repairs.ts"
import { checksumOf, deletedChecksum, LastWrites } from "../../../src/redis/servers/LastWrites.ts"
import type { Route } from "../../../src/redis/servers/Server.ts"
import * as TestClock from "../../support/TestClock.ts"

it("knows what each key that was written should hold, whatever its letters and length", () => {
  const keys = ["", "a", "é", "日本", "😀", "line\nline", "\u0000", "x".repeat(100_000)]
  const many = Array.from({ length: 130_000 }, (_, i) => `k${i}`)
  const lastWrites = new LastWrites()
  for (const key of [...keys, ...many]) lastWrites.add(key, checksumOf("old"), 1000)
  const content = new Map([...keys, ...many].map((key, i) => [key, i % 3 === 0 ? deletedChecksum : checksumOf(`${i}`)]))
  for (const [key, one] of content) lastWrites.add(key, one, 1000)
  const found = lastWrites.take()
  expect(found.size).toBe(content.size)
  expect([...content].filter(([key, one]) => found.get(key)?.checksum !== one)).toEqual([])
  expect(lastWrites.isEmpty).toBe(true)
})

it("tells texts apart, as strings or bytes", () => {
  const texts = ["", "1", "2", "é", "x".repeat(99), "x".repeat(100), "é".repeat(60), `${"x".repeat(50_000)}1`]
  expect(new Set(texts.map(checksumOf)).size).toBe(texts.length)
  expect(texts.map((text) => checksumOf(Buffer.from(text)))).toEqual(texts.map(checksumOf))
  expect(texts.map(checksumOf)).not.toContain(deletedChecksum)
})

it("forgets the writes and the flush from before a time, and no write that has no date yet", () => {
  const lastWrites = new LastWrites()
  lastWrites.flush = { at: 4, repetitions: 0 }
  for (const time of [5, 10]) {
    lastWrites.add(`before ${time}`, 1, 1000)
    expect([lastWrites.assignTimestamp(time), lastWrites.assignTimestamp(time + 1)]).toEqual([true, false])
  }
  lastWrites.add("undated", 1, 1000)
  lastWrites.forget(9)
  expect([...lastWrites.take().keys(), lastWrites.flush]).toEqual(["before 10", "undated", undefined])
})

/** Repairs of keys that should hold "new", on servers whose replies the test gives. Keys are named after their server. */
const repairsOf = Effect.fnUntraced(function* (keys: ReadonlyArray<string>) {
  const open: Array<readonly [key: string, onReply: OnReply]> = []
  const seen = { gets: 0, removed: 0, warnings: Array.of<unknown>() }
  const away = new Set<string>()
  /** The next removals fail with these faults. */
  const refusals: Array<Fault> = []
  const settled = new LastWrites()
  /** With `areSlow`, removals wait here for their replies. */
  const removals = { areSlow: false, open: Array.of<OnReply>() }
  const route = {
    server: { wrote: (key: string, content: number) => settled.add(key, content, 1000) },
    get: (key: string, onReply: OnReply) => {
      seen.gets++
      open.push([key, onReply])
    },
    send: (_: string, [key]: ReadonlyArray<string>, onReply: OnReply) => {
      if (key?.includes(KeyVersion.suffix)) return onReply(undefined, 0)
      const refusal = refusals.shift()
      if (refusal === undefined) seen.removed++
      if (removals.areSlow) removals.open.push(onReply)
      else onReply(refusal, 1)
    }
  }
  const of = (key: string) => ({ connection: away.has(key[0]!) ? undefined : {} })
  const clock = yield* Clock.Clock
  const repairs = new Repairs({
    // Nothing else is used here.
    servers: { of, route: () => route } as unknown as RepairEnvironment["servers"],
    deadlines: yield* DeadlineTimers.make(false),
    now: () => Fibers.now(clock),
    warn: (text, annotations) => seen.warnings.push({ text, ...annotations })
  })
  const writes = new LastWrites()
  for (const key of keys) writes.add(key, checksumOf("new"), 1000)
  /** Replies until nothing more is asked, and gives the most requests that were open at a time. */
  const reply = (f: (key: string) => Parameters<OnReply>) => {
    let most = 0
    while (open.length > 0) {
      most = Math.max(most, open.length)
      for (const [key, onReply] of open.splice(0)) onReply(...f(key))
    }
    return most
  }
  return {
    away,
    open,
    refusals,
    repairs,
    reply,
    seen,
    settled,
    writes,
    doubt: () => repairs.scheduleRepair({ name: "lossy", writes }),
    removals,
    /** Repairs a key as a command on it does. */
    command: (key: string) => repairs.repair(key, route as unknown as Route, () => {})
  }
})

const keysOn = (server: string, length: number) => Array.from({ length }, (_, i) => `${server}${i}`)

it.effect("checks each possibly lost write once, in batches of under 500 keys, and logs how many keys it removed", () =>
  Effect.gen(function* () {
    const { doubt, repairs, reply, seen, settled } = yield* repairsOf([...keysOn("a", 2500), ...keysOn("b", 2500)])
    doubt()
    repairs.resume()
    expect(reply((key) => [undefined, key.startsWith("a") ? "new" : "old"])).toBeLessThan(500)
    expect(seen).toMatchObject({ gets: 5000, removed: 2500, warnings: [{ node: "lossy", removed: 2500 }] })
    // A server may lose the repair, too.
    const known = settled.take()
    expect([known.size, known.get("a0")?.checksum, known.get("b0")?.checksum]).toEqual([
      5000,
      checksumOf("new"),
      deletedChecksum
    ])
  })
)

it.effect("repairs the keys of a server that answers, while those of one that is away wait for it", () =>
  Effect.gen(function* () {
    const { away, doubt, repairs, reply, seen } = yield* repairsOf([...keysOn("a", 1000), ...keysOn("b", 10)])
    away.add("a")
    doubt()
    reply(() => [undefined, "old"])
    yield* TestClock.adjust("1 hour")
    expect([seen.gets, repairs.needsRepair("a0"), repairs.needsRepair("b0")]).toEqual([10, true, false])
    away.clear()
    repairs.resume()
    reply(() => [undefined, "old"])
    expect(seen.removed).toBe(1010)
  })
)

it.effect("gives a repair up that is refused 60 times, and logs that", () =>
  Effect.gen(function* () {
    const { doubt, repairs, reply, seen } = yield* repairsOf(["a"])
    doubt()
    for (let second = 0; second < 100; second++) {
      reply(() => [{ reason: "BadReply", detail: "NOPERM" }, undefined])
      yield* TestClock.adjust("1 second")
    }
    expect(seen).toMatchObject({ gets: 60, warnings: [{ text: expect.stringContaining("refuses their repair") }] })
    expect(repairs.needsRepair("a")).toBe(true)
    // The next failover begins anew.
    doubt()
    reply(() => [undefined, "old"])
    expect(seen.removed).toBe(1)
  })
)

it.effect("repairs the keys of a server that has come back while those of another were being repaired", () =>
  Effect.gen(function* () {
    const { away, doubt, repairs, reply, seen } = yield* repairsOf(["a", "b"])
    away.add("a")
    doubt()
    away.clear()
    repairs.resume()
    reply(() => [undefined, "old"])
    expect(seen).toMatchObject({ gets: 2, removed: 2 })
  })
)

it.effect("repeats a failed repair once for a new connection, and a refused one only after its pause", () =>
  Effect.gen(function* () {
    const { doubt, open, repairs, reply } = yield* repairsOf(["a"])
    const readsAfter = (reason: Fault["reason"]) => {
      reply(() => [{ reason, detail: "" }, undefined])
      repairs.resume()
      return open.length
    }
    const inASecond = Effect.map(TestClock.adjust("1 second"), () => open.length)
    doubt()
    expect([readsAfter("Reset"), yield* inASecond, readsAfter("BadReply"), yield* inASecond]).toEqual([1, 1, 0, 1])
  })
)

it.effect("leaves a repair that it has given up to the key's next command, which logs its removal", () =>
  Effect.gen(function* () {
    const { command, doubt, repairs, reply, seen } = yield* repairsOf(["a", "b"])
    doubt()
    for (let second = 0; second < 100; second++) {
      reply(() => [{ reason: "Reset", detail: "" }, undefined])
      yield* TestClock.adjust("1 second")
    }
    repairs.resume()
    for (const key of ["a", "b"]) command(key)
    reply(() => [undefined, "old"])
    expect(seen).toMatchObject({ gets: 122, warnings: [{ keys: 2 }, { removed: 1 }, { removed: 1 }] })
  })
)

it.effect("does not take a late repair for the last write of a key that has been written since", () =>
  Effect.gen(function* () {
    const { command, doubt, removals, reply, settled } = yield* repairsOf(["a"])
    removals.areSlow = true
    doubt()
    command("a")
    reply(() => [undefined, "old"])
    removals.open.shift()?.(undefined, 1)
    settled.add("a", checksumOf("newer"), 1000)
    removals.open.shift()?.(undefined, 0)
    expect(settled.take().get("a")?.checksum).toBe(checksumOf("newer"))
  })
)

it.effect("removes the marker of local values once for each loss, however many tag versions are missing", () =>
  Effect.gen(function* () {
    const { doubt, reply, seen, settled, writes } = yield* repairsOf(keysOn("shop:\u0001tag:", 1000))
    const onlyMarker = (key: string): Parameters<OnReply> => [
      undefined,
      key === "shop:\u0001tag:outbox-local" ? "made again" : null
    ]
    for (const losses of [1, 2]) {
      doubt()
      reply(onlyMarker)
      expect(seen.removed).toBe(losses)
      for (const [key, { at, checksum }] of settled.take()) writes.add(key, checksum, at)
    }
  })
)

it.effect(
  "ends local values again for a version that is missing after the next loss, and not for one of this loss",
  () =>
    Effect.gen(function* () {
      const [first, second, marker] = ["shop:\u0001tag:a", "shop:\u0001tag:b", "shop:\u0001tag:outbox-local"]
      const { away, command, doubt, repairs, reply, writes } = yield* repairsOf([first, second, marker])
      const listsMarker = (key: string) => {
        command(key)
        reply(() => [undefined, null])
        const isListed = repairs.needsRepair(marker)
        command(marker)
        reply(() => [undefined, null])
        return isListed
      }
      away.add("s")
      doubt()
      expect([marker, first, second].map(listsMarker)).toEqual([false, true, false])
      writes.add(first, checksumOf("new"), 1000)
      doubt()
      expect(listsMarker(first)).toBe(true)
    })
)

describe("the repair of a key whose last write was the value new", () => {
  type Scene = Effect.Success<ReturnType<typeof repairsOf>>
  const answer = ({ open }: Scene, value: string) => open.shift()?.[1](undefined, value)
  const refusal: Fault = { reason: "BadReply", detail: "NOPERM" }

  /** Each case says what happens after the first read is sent, what the server holds then, and whether that must go. */
  const cases: Record<string, readonly [(scene: Scene) => unknown, holds: string | null, isRemoved: boolean]> = {
    "keeps that value": [() => {}, "new", false],
    "keeps that value under a load's lease": [() => {}, "new \t ", false],
    "removes another value": [() => {}, "old", true],
    "removes nothing where there is no entry": [() => {}, null, false],
    "does not believe a server that has been replaced since it was asked": [
      (scene) => [scene.doubt(), answer(scene, "new")],
      "old",
      true
    ],
    "does not believe the removal by a server that has been replaced since": [
      (scene) => {
        scene.removals.areSlow = true
        answer(scene, "old")
        scene.doubt()
        scene.removals.areSlow = false
        scene.seen.removed = 0
        scene.removals.open.shift()?.(undefined, 1)
      },
      "old",
      true
    ],
    ...Object.fromEntries(
      ["new", "other"].map((held) => [
        `removes the value ${held} if another server may have lost the write of other`,
        [({ doubt, writes }: Scene) => [writes.add("a", checksumOf("other"), 1000), doubt()], held, true] as const
      ])
    ),
    "keeps what was written after a command's own repair": [
      ({ command, open }) => [command("a"), open.pop()?.[1](undefined, "new")],
      "newer",
      false
    ],
    "tries a removal again that has failed": [({ refusals }) => refusals.push(refusal), "old", true],
    "reads again after a failure": [({ open }) => open.shift()?.[1](refusal, undefined), "old", true]
  }

  for (const [title, [meanwhile, holds, isRemoved]] of Object.entries(cases)) {
    it.effect(title, () =>
      Effect.gen(function* () {
        const scene = yield* repairsOf(["a"])
        scene.doubt()
        meanwhile(scene)
        for (const _ of [1, 2]) {
          scene.reply(() => [undefined, holds])
          yield* TestClock.adjust("1 second")
        }
        expect([scene.seen.removed > 0, scene.repairs.needsRepair("a")]).toEqual([isRemoved, false])
      })
    )
  }
})
