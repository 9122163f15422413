/** A running program has put two values on the fallback node `b`, and new clients read them there. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option } from "effect"
import { GhostDB } from "effect-ghostdb"
import { Witnesses } from "../../../src/server/handoff/Witnesses.ts"
import { type Cut, store, test, textOn, type World } from "../../cache/partitions/world.ts"

const carts = store("c")
const ids = [0, 1].map((nth) => textOn("abc", "c:", nth))
const [id = ""] = ids
const key = `c:${id}`

const putBoth = (value: number) => Effect.forEach(ids, (id) => carts.put(id, value))
const both = Effect.forEach(ids, (id) => Effect.map(carts.get(id), Option.getOrUndefined))
const isFound = Effect.map(GhostDB.get(key), Option.isSome)

/** The ways to read, each of which says whether it has found the value 7. */
const reads: ReadonlyArray<Effect.Effect<boolean, unknown, GhostDB>> = [
  isFound,
  Effect.map(carts.get(id), Option.contains(7)),
  Effect.map(carts.getOrElse(id, Effect.succeed(0)), (value) => value === 7)
]

/** Runs a process that finds `a` dead by its first command, does its work, and exits. */
const job = <A>({ start }: World, work: Effect.Effect<A, unknown, GhostDB>, cut?: Cut) =>
  Effect.flatMap(start(), ({ cuts, exit, run }) => {
    if (cut !== undefined) cuts.set("a", cut)
    return Effect.ensuring(run(Effect.andThen(GhostDB.get(textOn("abc", "")), work)), exit)
  })

describe("new clients find the values, and the program keeps them", () => {
  const outages: ReadonlyArray<readonly [Cut, Cut]> = [
    ["silent", "silent"],
    ["silent", "refused"],
    ["refused", "silent"],
    ["refused", "refused"]
  ]
  for (const [first, then] of outages) {
    test(`if the owner is ${first} at first, and then ${then}`, function* (world) {
      const { run } = yield* world.start()
      yield* Effect.all([run(both), world.stop("a", first), run(isFound), run(putBoth(7)), world.stop("a", then)])
      for (const read of reads) expect(yield* Effect.delay(job(world, read), "40 seconds")).toBe(true)
      expect(yield* run(both)).toEqual([7, 7])
    })
  }

  test("if they are cut off like the program, while another process uses the owner", function* (world) {
    const [healthy, { cuts, run }] = [yield* world.start(), yield* world.start()]
    cuts.set("a", "silent")
    yield* Effect.all([run(isFound), run(putBoth(7)), Effect.sleep(2000), healthy.read])
    for (const read of reads) expect(yield* Effect.delay(job(world, read, "silent"), 3000)).toBe(true)
    expect(yield* run(both)).toEqual([7, 7])
  })
})

describe("a new client gets no old value", () => {
  for (const how of ["silent", "refused"] as const) {
    test(`from an earlier outage, though the program still runs: ${how}`, function* (world) {
      const { run } = yield* world.start()
      yield* Effect.all([world.stop("a", how), run(isFound), run(putBoth(7)), world.restart("a")])
      yield* Effect.all([job(world, GhostDB.delete(key)), world.stop("a", how)])
      expect(yield* job(world, isFound)).toBe(false)
    })

    for (const end of ["exit", "kill"] as const) {
      test(`from a cut-off process after its ${end}: ${how}`, function* (world) {
        const cutOff = yield* world.start()
        cutOff.cuts.set("a", "silent")
        yield* Effect.all([cutOff.run(GhostDB.put(key, 7)), Effect.sleep(2000), cutOff[end]])
        yield* Effect.all([job(world, GhostDB.delete(key)), world.stop("a", how)])
        expect(yield* job(world, isFound)).toBe(false)
      })
    }
  }

  test("from a running cut-off process, when an owner that others have reached ends", function* (world) {
    const [healthy, cutOff] = [yield* world.start(), yield* world.start()]
    cutOff.cuts.set("a", "silent")
    yield* Effect.all([cutOff.run(GhostDB.put(key, 7)), Effect.sleep(1000)])
    yield* Effect.all([healthy.run(GhostDB.get(textOn("bac", ""))), Effect.sleep(100)])
    yield* Effect.all([healthy.run(GhostDB.delete(key)), world.stop("a")])
    expect(yield* job(world, isFound)).toBe(false)
  })
})

describe("a connection is a witness", () => {
  it("until it closes, or has had no request for 30 seconds", () => {
    const [witnesses, link] = [new Witnesses(), { destroyed: false }]
    witnesses.add(link, 0)
    expect([witnesses.remain(30_000), witnesses.remain(30_001)]).toEqual([true, false])
    witnesses.add(link, 40_000)
    link.destroyed = true
    expect(witnesses.remain(40_000)).toBe(false)
  })

  it("in the place of the many that have closed", () => {
    const witnesses = new Witnesses()
    const links = Array.from({ length: 100 }, () => ({ destroyed: false }))
    for (const link of links) witnesses.add(link, 0)
    for (const link of links) link.destroyed = true
    witnesses.add({ destroyed: false }, 1)
    expect(witnesses.remain(2)).toBe(true)
  })
})
