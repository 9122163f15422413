import { expect, it } from "@effect/vitest"
import { TagWatches } from "../../../src/near/local/TagWatches.js"

it("a load that outlasts the list of reports keeps only the tags that it knew, and that were not written", () => {
  const watches = new TagWatches(() => false)
  const slow = watches.start(new Set(["known", "written"]), true, () => {})
  for (const tag of ["written", "written and late"]) watches.written(tag, false)
  for (let other = 0; other < 25_000; other++) watches.written(`other ${other}`, false)
  const next = watches.start(new Set(), true, () => {})
  const tags = ["known", "written", "written and late", "late"]
  expect(tags.filter((tag) => slow.isUnwritten([tag]))).toEqual(["known"])
  expect(next.isUnwritten(tags)).toBe(true)
})
