/** The transitions of a flight, which is a lookup or a load that callers share, in any order. */
import { describe, expect, it } from "@effect/vitest"
import * as fc from "fast-check"
import * as FlightState from "../../../src/cache/flight/FlightState.ts"

const { alone, begin, detach, end, isRunning, isStoring, isWanted, loading, looking, refuse, retire, store } =
  FlightState

/** The states that a flight passes through. */
const story = (
  first: FlightState.FlightState,
  ...steps: ReadonlyArray<(self: FlightState.FlightState) => FlightState.FlightState>
) => steps.reduce((state, step) => step(state), first)
const ended = (self: FlightState.FlightState) => end(self, "value")

describe("a flight", () => {
  it("a lookup ends with what it has read, and a load ends once its value is stored", () => {
    expect(story(looking(1), ended)).toEqual({ _tag: "ended", result: "value", isOutdated: false })
    expect(story(loading(), store)._tag).toBe("storing")
    expect(story(loading(), store, ended)).toEqual({ _tag: "ended", result: "value", isOutdated: false })
  })

  it("a value that was loaded before a write of its key goes only to callers who began before the write", () => {
    for (const write of [detach, refuse]) {
      expect(story(loading(), store, write, ended)).toEqual({ _tag: "ended", result: "value", isOutdated: true })
    }
    expect(story(loading(), detach, ended)).toEqual({ _tag: "ended", result: "value", isOutdated: true })
  })

  it("a detached value is not stored; a write waits for one that is being stored already", () => {
    const early = story(loading(), detach, store)
    expect([isWanted(early), isStoring(early)]).toEqual([false, false])
    const late = story(loading(), store, detach, detach)
    expect([isWanted(late), isStoring(late)]).toEqual([false, true])
  })

  it("a write before the load's effect begins, or a refusal, still keeps the value from being stored", () => {
    expect(story(loading(), detach, begin)).toBe(story(loading(), detach))
    expect(isWanted(story(loading(), store, refuse))).toBe(false)
  })

  it("a load can hang until its effect has ended, whether or not its key is written", () => {
    const states = [story(loading(), detach), story(loading(), store), story(loading(), store, detach)]
    expect(states.map(isRunning)).toEqual([true, false, false])
    expect(states.map(isStoring)).toEqual([false, true, true])
  })

  it("a load that is closed to new callers still stores its value", () => {
    expect(story(loading(5), retire)).toBe(alone)
    expect(isWanted(story(loading(), retire))).toBe(true)
    expect(story(loading(), retire, store)._tag).toBe("storing")
  })

  it("has one result, whatever happens later", async () => {
    const steps = fc.constantFrom(store, refuse, detach, retire, (self: FlightState.FlightState) => end(self, "other"))
    await fc.assert(
      fc.property(fc.array(steps), fc.array(steps), (before, after) => {
        const first = ended(story(loading(), ...before.filter((step) => story(loading(), step)._tag !== "ended")))
        expect(story(first, ...after)).toBe(first)
      })
    )
  })
})
