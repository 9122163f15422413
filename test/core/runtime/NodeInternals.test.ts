/** The package beside versions of Node.js whose private members have changed. */
import { AsyncLocalStorage, AsyncResource } from "node:async_hooks"
import { describe, expect, it } from "@effect/vitest"
import { emptyResource } from "../../../src/core/runtime/NodeInternals.ts"
import { runChanged } from "../../support/renamed.ts"

it("an empty resource has no stores, not even one that equals its id, and keeps its ids", () => {
  const [tenant, user] = [new AsyncLocalStorage<number>(), new AsyncLocalStorage<object>()]
  const read = () => [tenant.getStore(), user.getStore()]
  const id = user.run({}, () => tenant.run(0, () => new AsyncResource("test").asyncId())) + 1
  const resource = user.run({}, () => tenant.run(id, () => emptyResource(AsyncResource)))
  const found = tenant.run(1, () => resource.runInAsyncScope(read, undefined, undefined))
  for (const storage of [tenant, user]) storage.disable()
  expect(found).toEqual([undefined, undefined])
  expect([resource.asyncId?.(), resource.triggerAsyncId?.()]).toEqual([id, expect.any(Number)])
})

const withResource = (resource: string) => `
  import { AsyncLocalStorage, AsyncResource } from "node:async_hooks"
  const other = process.getBuiltinModule
  process.getBuiltinModule = (name) =>
    name === "node:async_hooks" ? { AsyncLocalStorage, AsyncResource: ${resource} } : other(name)`

const withPrivateStores = `class {
  #own = new AsyncResource("test")
  emitDestroy() {}
  runInAsyncScope(...args) { return this.#own.runInAsyncScope(...args) }
}`

describe.concurrent("a client works", () => {
  it.each([
    ["with the installed Node.js, which lacks nothing", "AsyncResource", []],
    [
      "and warns once, if the stores of a resource cannot be reached",
      withPrivateStores,
      [/Node.js lacks .* its stores/]
    ]
  ])("%s", async (_, resource, warnings) => {
    const { missing, runs } = await runChanged("private-members", {}, withResource(resource))
    expect(runs[1].afterRollback).toEqual(["committed", "committed"])
    expect(missing).toEqual(warnings.map((warning) => expect.stringMatching(warning)))
  })
})
