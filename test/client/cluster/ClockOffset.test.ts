import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect } from "effect"
import { type Reading, upperBound } from "../../../src/client/cluster/ClockOffset.ts"

type Readings = ReadonlyArray<number | Reading | "fails">

/** The bound from these readings, which alternate between the fallback node and the owner. A number is a time. */
const boundOf = (readings: Readings) => {
  let at = 0
  const next = Effect.suspend(() => {
    const reading = readings[at++] ?? "fails"
    if (reading === "fails") return Effect.fail({ reason: "Reset", detail: "" } as const)
    return Effect.succeed(typeof reading === "number" ? { clock: reading, incarnation: "first" } : reading)
  })
  return Effect.flatMap(next, (first) => Clock.clockWith((clock) => upperBound(first, next, next, clock)))
}

describe("the most by which an owner's clock is ahead", () => {
  const gives = (name: string, readings: Readings, bound: number | undefined) =>
    it.effect(name, () => Effect.map(boundOf(readings), (found) => expect(found).toBe(bound)))

  gives("comes from the closest pair of readings", [0, 5040, 50, 5051, 60, 5070, 80, 5083], 5001)
  gives("is 0 for nodes on one machine", [0, 40, 50, 51], 0)
  gives("is not 0 if a reading shows another clock", [0, 4, 2, 6, 4, 8, 6, 10], 4)
  gives("is not 0 if the readings are too far apart to tell", [0, 20, 40, 60, 80, 100, 120, 140], 20)
  gives("stands if the fallback node then fails", [0, 5040, "fails"], 5040)
  gives("takes nothing from a fallback node that has restarted", [0, 5040, { clock: 9000, incarnation: "next" }], 5040)
  gives("is unknown if the owner restarts", [0, 5040, 50, { clock: 7, incarnation: "next" }], undefined)
  gives("is unknown if the fallback node tells no time", [{}], undefined)
  gives("is unknown if the owner tells none", [0, {}], undefined)
})
