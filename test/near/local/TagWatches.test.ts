import { expect, it } from "@effect/vitest"
import { TagWatches } from "../../../src/near/local/TagWatches.ts"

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

it("a write is heard until the last user of a watch has released it, whenever other loads end", () => {
  const watches = new TagWatches(() => false)
  const watch = () => watches.start(new Set(), true, () => {})
  const [retained, other] = [watch(), watch()]
  retained.retain()
  retained.release()
  watches.written("before", false)
  other.release()
  watches.written("after", false)
  expect(["before", "after", "never"].filter((tag) => retained.isUnwritten([tag]))).toEqual(["never"])
})

it("a write counts for the loads that began before it, and for no later one", () => {
  const watches = new TagWatches(() => false)
  const earlier = watches.start(new Set(), true, () => {})
  watches.written("tag", false)
  const later = watches.start(new Set(), true, () => {})
  expect([earlier.isUnwritten(["tag"]), later.isUnwritten(["tag"])]).toEqual([false, true])
})

it("callers stop joining a running load only when their own process writes a tag that it has", () => {
  const watches = new TagWatches(() => false)
  const retired: Array<string> = []
  const watch = (tag: string) => watches.start(new Set([tag]), true, () => retired.push(tag))
  for (const tag of ["own", "foreign", "unwritten"]) watch(tag)
  watch("ended").release()
  for (const tag of ["own", "foreign", "ended"]) watches.written(tag, tag !== "foreign")
  expect(retired).toEqual(["own"])
})

it.each([
  ["while no load ran", 9999, "before"],
  ["during a load that has ended", 9999, "after"],
  ["that have filled the list", 10_000, "never"]
])("reports from before a load, %s, do not cost it the tags that it names late", (_, count, ends) => {
  const watches = new TagWatches(() => false)
  const watch = () => watches.start(new Set(), true, () => {})
  const earlier = watch()
  if (ends === "before") earlier.release()
  for (let other = 0; other < count; other++) watches.written(`other ${other}`, false)
  if (ends === "after") earlier.release()
  const later = watch()
  watches.written("one more", false)
  expect(later.isUnwritten(["late"])).toBe(true)
})
