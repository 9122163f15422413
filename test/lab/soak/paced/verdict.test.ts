import { expect, it } from "@effect/vitest"
import { Counts, type Minute, problemsOf } from "./verdict.js"

/** Thirty good minutes, with other counts at the end of the tenth, and a heap that grows steadily. */
const run = (tenth: Partial<Counts>, growth = 0): ReadonlyArray<Minute> =>
  Array.from({ length: 30 }, (_, at) => {
    const end = Object.assign(new Counts(), { reads: 1000, loads: 20, nearHits: 600 }, at === 9 ? tenth : {})
    const heaps = [{ objects: 25 + growth * at + (at % 4 === 0 ? 0.13 : 0), code: at / 10 }]
    return { number: at + 1, trouble: "a pause", whole: end, end, heaps, old: 0, load: 1 }
  })

it("the paced run passes if all comes back, though V8 goes on compiling", () => {
  expect(problemsOf(run({ loads: 40 }))).toEqual([])
})

it.each([
  ["the hit rate was 78.0 % at the end of minute 10", run({ loads: 220 })],
  ["the near cache was not back", run({ nearHits: 0 })],
  ["3 commands failed", run({ errors: 3 })],
  ["keeps growing", run({}, 0.05)]
])("the paced run fails with: %s", (problem, minutes) => {
  expect(problemsOf(minutes)).toEqual([expect.stringContaining(problem)])
})
