import { expect, it } from "@effect/vitest"
import { TagIndex } from "../../../src/near/local/TagIndex.js"

it("a write ends a value although another value with its tag has left memory", () => {
  const index = new TagIndex()
  const [staying, leaving] = [index.add(["tag"]), index.add(["tag"])]
  leaving.release()
  index.written("tag")
  expect([staying.isWritten(), staying.isWritten()]).toEqual([true, true])
})

it("a reloaded value lasts until the next write, although the one that it replaces leaves memory after it came", () => {
  const index = new TagIndex()
  const old = index.add(["tag"])
  index.written("tag")
  const reloaded = index.add(["tag"])
  old.release()
  index.add(["other"])
  index.written("other")
  expect(reloaded.isWritten()).toBe(false)
  index.written("tag")
  expect(reloaded.isWritten()).toBe(true)
})
