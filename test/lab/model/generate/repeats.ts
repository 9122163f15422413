/** Draws removals that are sent twice, with a put and a load in between, and reads inside a write. */
import { type Action, listedTag, type Program, type Step, tagOfKey } from "../Program.ts"
import { type Draw, flag } from "./draws.ts"

export const firstRepeatSeed = 5_000_001

/** Ends a program with a write that fails, and with one in an untracked transaction. */
export const withRepeats = (random: Draw, program: Program): Program => {
  const { int, pick } = random
  const start = Math.max(...program.steps.map(({ at }) => at)) + 6000
  const store = int(0, 2)
  const { tags } = program.stores[store] ?? {}
  const byKeys: Action = { do: "deleteMany", store, key: 0, withOther: true }
  const byTags: Action = { do: "expireTags", tags: [listedTag, tagOfKey(0), tagOfKey(1)] }
  const step = (at: number, ...actions: ReadonlyArray<Action>): Step => ({
    at,
    client: int(0, program.clients.length - 1),
    actions
  })
  const load: Action = { do: "getOrElse", store, key: 1 }
  const episode = (at: number, lasts: number, how: object): ReadonlyArray<Step> => [
    step(at, { do: "put", store, key: 0 }, load),
    step(at + 200, {
      do: "transaction",
      actions: [tags === undefined ? byKeys : pick([byKeys, byTags])],
      isPipeline: true,
      ...flag(random, 0.5, "readsBack"),
      ...how
    }),
    step(at + 400, { do: "put", store, key: 0 }, load),
    step(at + lasts, { do: "get", store, key: 0 }, load)
  ]
  const steps = [
    ...episode(start, 5500, { rollsBack: true }),
    ...episode(start + 6000, 1000, { isUntracked: true, takes: 500 })
  ]
  return { ...program, steps: [...program.steps, ...steps] }
}
