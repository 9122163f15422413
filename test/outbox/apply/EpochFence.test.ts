/** A layer changes a record only under the present ownership epoch. `../check/ownership/ownership.test.ts` has the fence in the SQL. */
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as EpochFence from "../../../src/outbox/apply/EpochFence.ts"

const holder = (epoch: string, more = {}) => ({ epoch, unowned: [], unannounced: [], ...more })

/** Sends records of two queues, while the layer knows the status `known`, and the database has `present`. */
const eventsOf = (write: "remove" | "update", known: ReturnType<typeof holder>, present: typeof known) => {
  const events: Array<string> = []
  let ownerStatus = known
  const check = (event: string) =>
    Effect.sync(() => {
      events.push(event)
      ownerStatus = present
    })
  const send = (records: ReadonlyArray<{ rule: string }>) =>
    Effect.sync(() => {
      events.push(`${records.map(({ rule }) => rule)} ${ownerStatus.epoch === present.epoch ? "written" : "refused"}`)
      return { count: 0, epoch: present.epoch }
    })
  const records = EpochFence.around(() => ({ remove: send, update: send }) as never, {
    current: () => ({ ownerStatus }),
    checkEpoch: () => check("checked"),
    checkAndAnnounce: (queues: ReadonlyArray<string>) => check(`${queues} recorded`)
  } as never)
  return Effect.as(records()[write]([{ rule: "a" }, { rule: "b" }] as never), events)
}

describe.each(["remove", "update"] as const)("%s", (write) => {
  it.effect("is repeated after a change of an owner, without the queues that the layer has lost", () =>
    Effect.gen(function* () {
      const asGuestOf = (unowned: ReadonlyArray<string>) => eventsOf(write, holder("1"), holder("2", { unowned }))
      expect(yield* asGuestOf([])).toEqual(["a,b refused", "checked", "a,b written"])
      expect(yield* asGuestOf(["a"])).toEqual(["a,b refused", "checked", "b written"])
      expect(yield* asGuestOf(["a", "b"])).toEqual(["a,b refused", "checked"])
    })
  )

  it.effect("first announces that a stand-in takes records, which may show that it has lost the ownership", () =>
    Effect.gen(function* () {
      const standIn = holder("1", { unannounced: ["a", "c"] })
      expect(yield* eventsOf(write, standIn, holder("2"))).toEqual(["a recorded", "a,b written"])
      expect(yield* eventsOf(write, standIn, holder("2", { unowned: ["a"] }))).toEqual(["a recorded", "b written"])
    })
  )
})
