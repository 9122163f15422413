/** Random series of removals through `Order` and `Repeats`, short and so long that they are merged. */
import { expect, it } from "vitest"
import * as RemovalOrder from "../../../src/cache/removals/RemovalOrder.ts"
import type { Removal } from "../../../src/cache/removals/Removals.ts"
import { Repeats } from "../../../src/cache/removals/Repeats.ts"
import type { Backend } from "../../../src/core/backend/Backend.ts"
import * as Random from "../../lab/simulation/Random.ts"
import { seeds } from "../../support/seeds.ts"

/** Two clients. These modules only compare back ends. */
const backends = [{ context: {} }, { context: {} }] as [Backend, Backend]

/** The same text is a key of both clients, and of entries and tags. */
const namesIn = ({ backend, keys, kind }: Removal) => keys.map((key) => `${backends.indexOf(backend)} ${kind} ${key}`)

/** Calls of one store for up to three of its four targets, in runs of up to 40. */
const callsOf = (random: Random.Random, length: number): ReadonlyArray<Removal> => {
  const kinds = ["entries", "tags"] as const
  const targets = Array.from({ length: 3 }, () => ({ backend: random.pick(backends), kind: random.pick(kinds) }))
  const [longestRun, mostKey] = [random.pick([1, 40]), random.pick([2, 60])]
  const calls: Array<Removal> = []
  while (calls.length < length) {
    const target = random.pick(targets)
    for (let left = random.int(1, longestRun); left > 0; left--) {
      const keys = new Set(Array.from({ length: random.int(1, 2) }, () => `${random.int(0, mostKey)}`))
      calls.push({ ...target, store: "store", keys: [...keys] })
    }
  }
  return calls
}

/** Expects that the steps have the keys of the calls, and that calls for different targets keep their order. */
const expectSame = (random: Random.Random, calls: ReadonlyArray<Removal>, steps: ReadonlyArray<Removal>) => {
  const [wanted, sent] = [calls.map(namesIn), steps.map(namesIn)]
  expect([...new Set(sent.flat())].sort()).toEqual([...new Set(wanted.flat())].sort())
  for (let tries = 0; tries < 10; tries++) {
    const places = [0, 1].map(() => random.int(0, calls.length - 1)).sort((one, other) => one - other)
    const [first, second] = places.map((at) => wanted[at]?.[0])
    if (first === undefined || second === undefined || first.split(" ", 2).join() === second.split(" ", 2).join())
      continue
    expect(sent.findIndex((names) => names.includes(first))).toBeLessThan(
      sent.findLastIndex((names) => names.includes(second))
    )
  }
}

it("steps remove each key through its own back end and as its own kind, in the order of the calls", () => {
  for (const seed of seeds(60)) {
    const random = Random.make(seed, "steps")
    const calls = callsOf(random, random.pick([5, 40, 300]))
    expectSame(random, calls, RemovalOrder.steps(calls))
  }
})

/** Sends the repeats that are due before a call, of which some fail once. */
const drain = (random: Random.Random, repeats: Repeats, waiting: number) => {
  const sent: Array<Removal> = []
  for (let next = repeats.next(waiting); next !== undefined; next = repeats.next(waiting)) {
    expect(repeats.oldest).toBeLessThan(waiting)
    const failed = next.keys.filter(() => random.chance(0.1))
    sent.push({ ...next, keys: next.keys.filter((key) => !failed.includes(key)) })
    repeats.settle(failed)
  }
  return sent
}

it("repeats have each key that no later put has spared, in order, and wait for the calls before them", () => {
  for (const seed of seeds(30)) {
    const random = Random.make(seed, "repeats")
    const repeats = new Repeats()
    const calls: Array<Removal> = []
    for (const call of callsOf(random, random.pick([5, 40, 1500]))) {
      expect(repeats.add(call, calls.push(call), calls.length)).toBe(true)
      if (!random.chance(0.02 + 3 / calls.length ** 1.5)) continue
      // A key is removed, then put through either client, and perhaps removed again.
      const key = `only ${calls.length}`
      const own = { ...call, keys: [key] }
      repeats.add(own, calls.push({ ...own, keys: [] }), calls.length)
      const [began, backend] = [calls.length, random.pick(backends)]
      if (backend !== call.backend) calls[began - 1] = own
      repeats.spare(backend, [key], began)
      if (random.chance(0.5)) repeats.add(own, calls.push(own), calls.length)
    }
    expect([repeats.next(1), repeats.isEmpty]).toEqual([undefined, false])
    expectSame(random, calls, drain(random, repeats, Infinity))
    expect([repeats.isEmpty, repeats.oldest]).toEqual([true, Infinity])
  }
})

it("a put spares its key in steps that were merged with later ones, unless it began before the key was sent", () => {
  const [repeats, [backend]] = [new Repeats(), backends]
  for (const at of [1, 2, 3]) repeats.add({ backend, kind: "entries", keys: [`${at}`] }, at, at)
  repeats.next(Infinity)
  repeats.spare(backend, ["1", "2"], 1)
  expect(repeats.clear().toSorted()).toEqual(["2", "3"])
})

it("a program that repeats its writes all through an outage leaves few repeats", () => {
  const repeats = new Repeats()
  const keys = Array.from({ length: 100 }, (_, at) => `${at}`)
  for (let number = 1; number <= 500; number++)
    repeats.add({ backend: backends[0], kind: "entries", store: `${number % 2}`, keys }, number, number)
  expect(repeats.clear().length).toBeLessThan(15_000)
})
