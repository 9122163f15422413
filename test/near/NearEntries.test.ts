/** The records of a near cache, when a key has changed since a caller last looked. */
import { expect, it } from "@effect/vitest"
import { Hit, Miss } from "../../src/core/model/Answer.ts"
import * as NearEntries from "../../src/near/NearEntries.ts"

const setUp = () => {
  const time = { now: 0 }
  const entries = NearEntries.make({ capacity: 2, maxBytes: 10_000, lifetime: 1000 }, () => time.now)
  return { entries, time, isHeld: (key: string) => entries.find(key, time.now) !== undefined }
}

it("a read that is planned counts on no key whose time is up", () => {
  const { entries } = setUp()
  entries.hold("key", new Hit(1), 500)
  const plan = (time: number) => [entries.peek("key", time) !== undefined, entries.isYoung("key", time)]
  expect([...plan(499), ...plan(500)]).toEqual([true, true, false, false])
})

it("a reply that has expired on its way takes the older value with it, and evicts no other", () => {
  const { entries, isHeld } = setUp()
  for (const key of ["other", "key"]) entries.hold(key, new Hit("old"), Infinity)
  for (const key of ["third", "key"]) entries.hold(key, new Hit("new"), 0)
  expect([entries.size, isHeld("other"), isHeld("key")]).toEqual([1, true, false])
})

it("a key is held again from the moment at which its own write would have ended", () => {
  const { entries, isHeld, time } = setUp()
  entries.ownWrites.recordTtl("key", 100)
  time.now = 100
  entries.hold("key", new Hit(1), Infinity)
  expect(isHeld("key")).toBe(true)
})

it("the doubt after a failed flush is not shortened by a later, shorter one", () => {
  const { entries, isHeld, time } = setUp()
  for (const lifetime of [100, 10]) entries.ownWrites.blockAll(lifetime)
  time.now = 99
  entries.hold("key", new Hit(1), Infinity)
  expect(isHeld("key")).toBe(false)
})

it("a value that is decoded, or judged, after its entry has changed gets no room in what has followed", () => {
  const { entries } = setUp()
  const { makeRoom } = entries.slotFor("key")
  const changes = [
    () => entries.hold("key", Object.assign(new Hit("new"), { decoded: entries.slotFor("key") }), Infinity),
    () => entries.hold("key", new Miss(), Infinity),
    () => entries.drop("key")
  ]
  for (const [at, change] of changes.entries()) {
    change()
    const { bytes } = entries
    if (at > 0) entries.keep("key", {}, 100)
    expect([makeRoom?.("old"), entries.bytes]).toEqual([false, bytes])
  }
})

it("a local value frees its tags once, however it leaves or fails to enter", () => {
  const { entries } = setUp()
  const left: Array<string> = []
  const hold = (key: string, bytes = 0) =>
    entries.holdLocal(key, new Hit(1), 1000, { bytes, onLeave: () => left.push(key) })
  hold("too large", 20_000)
  for (const key of ["evicted", "dropped", "cleared"]) hold(key)
  entries.drop("dropped")
  entries.clear()
  expect(left).toEqual(["too large", "evicted", "dropped", "cleared"])
})
