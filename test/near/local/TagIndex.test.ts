import { setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"
import { expect, it } from "@effect/vitest"
import { TagIndex } from "../../../src/near/local/TagIndex.ts"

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

it("the tags of values that have left take no memory", () => {
  setFlagsFromString("--expose-gc")
  const collect: () => void = runInNewContext("gc")
  const heap = () => {
    collect()
    return process.memoryUsage().heapUsed
  }
  const [index, before] = [new TagIndex(), heap()]
  const staying = index.add(["staying"])
  for (let tag = 0; tag < 4000; tag++) index.add([Buffer.alloc(10_000, `${tag} `).toString()]).release()
  expect(heap() - before).toBeLessThan(20_000_000)
  index.allWritten()
  expect(staying.isWritten()).toBe(true)
})
