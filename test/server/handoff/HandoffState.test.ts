import { describe, expect, it } from "@effect/vitest"
import * as State from "../../../src/server/handoff/HandoffState.ts"

const answered = (node: string, at: number) => ({ node, isReached: true, at })
const missing = (node: string, at: number) => ({ node, isReached: false, at })

const returning = State.left(State.initial, 100)
const quarantined = State.settled(returning, [missing("a", 150), missing("b", 150)], undefined, 200).state

const outcomeOf = ({ actions, state }: State.Transition) => [state._tag, ...actions]

describe("a node that left at 100 and is settled at 200", () => {
  for (const [name, peer, expected] of [
    ["serves if a peer has hints from before", answered("a", 100), ["Serving"]],
    ["drops all if a peer's hints are younger", answered("a", 101), ["Serving", "DropAllEntries"]],
    ["does not await a peer that was dead before", missing("a", 100), ["Serving"]],
    ["awaits a peer that may have run since", missing("a", 101), ["Quarantined", "HideEntries"]]
  ] as const) {
    it(name, () => {
      expect(outcomeOf(State.settled(returning, [peer], undefined, 200))).toEqual([...expected, "DropFallbackEntries"])
    })
  }

  it("drops all entries if a client lost it at 50, before its peer's hints begin", () => {
    expect(State.settled(returning, [answered("a", 60)], 50, 200).actions).toContain("DropAllEntries")
  })

  it("takes times that differ only by rounding as the same", () => {
    const [before, after] = [100 - 1e-9, 100 + 1e-9]
    for (const peer of [answered("a", after), missing("a", after)]) {
      expect(outcomeOf(State.settled(returning, [peer], before, 200))).toEqual(["Serving", "DropFallbackEntries"])
      expect(outcomeOf(State.reported(quarantined, [peer, answered("b", 0)]))).toEqual(["Serving", "RevealEntries"])
    }
    expect(State.isBehind(State.settled(returning, [], undefined, 100).state, before)).toBe(true)
  })

  it("needs another handoff only for a client that lost it at 200 or later", () => {
    const { state } = State.settled(returning, [], undefined, 200)
    expect([undefined, 199, 200].map((lostAt) => State.isBehind(state, lostAt))).toEqual([false, false, true])
    expect(State.settled(state, [answered("a", 300)], 199, 300)).toEqual({ state, actions: [] })
  })
})

describe("a node in quarantine", () => {
  it("reveals its entries when the last awaited peer has answered", () => {
    const first = State.reported(quarantined, [answered("a", 0), answered("other", 500), missing("b", 101)])
    expect(outcomeOf(first)).toEqual(["Quarantined"])
    expect(outcomeOf(State.reported(first.state, [missing("b", 100)]))).toEqual(["Serving", "RevealEntries"])
  })

  it("drops its hidden entries if an awaited peer has lost its hints", () => {
    expect(outcomeOf(State.reported(quarantined, [answered("a", 101)]))).toEqual(["Serving", "DropHiddenEntries"])
  })

  it("still awaits its peers after another absence, from the first one on", () => {
    const { state } = State.settled(State.left(quarantined, 300), [answered("a", 0), missing("b", 350)], undefined, 400)
    expect([...State.awaitedOf(state)]).toEqual([["b", 100]])
    expect(State.behindSince(state)).toBe(100)
  })

  it("awaits nobody after it has lost its entries", () => {
    expect(State.behindSince(State.wiped(quarantined))).toBeUndefined()
  })
})

it("a short pause needs a handoff, and only a long one a quarantine", () => {
  const after = (millis: number) => State.paused(State.initial, 0, millis)
  expect(after(State.longPause - 1)._tag).toBe("Returning")
  const settled = (millis: number) => State.settled(after(millis), [missing("a", 5000)], undefined, 5000).state._tag
  expect([settled(State.longPause - 1), settled(State.longPause)]).toEqual(["Serving", "Quarantined"])
})
