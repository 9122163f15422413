/** Effect runs a batch with the context of its first caller, so `Outbox.reads` in a resolver reaches no other load. */
import { Effect, Layer, ManagedRuntime, Schema } from "effect"
import { SqlResolver } from "effect/sql"
import { GhostDB, GhostDBTest, Resolver } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { expect, it } from "vitest"
import { recorder } from "../support/recorder.ts"

const users = Outbox.table("users", { id: "integer" })
const store = GhostDB.store("user", Schema.Number, { key: Schema.Number, ttl: "1 hour" })

const byId = SqlResolver.findById({
  Id: Schema.Number,
  Result: Schema.Number,
  ResultId: (id) => id,
  execute: (id) => Effect.as(Outbox.reads(users.where({ id })), id)
})

const warns = async (load: (id: number) => Effect.Effect<number, unknown, GhostDB>) => {
  const { layer, lines } = recorder()
  const runtime = ManagedRuntime.make(Layer.provideMerge(GhostDBTest, layer))
  await runtime.runPromise(Effect.forEach([1, 2], (id) => store.getOrElse(id, load(id)), { concurrency: 2 }))
  await runtime.dispose()
  return lines.some(({ text }) => text.includes("Resolver.forCallers"))
}

it("Outbox.reads warns in a resolver that lacks forCallers", async () => {
  expect(await warns((id) => SqlResolver.request(id, byId))).toBe(true)
})

it("Outbox.reads does not warn with forCallers, in a load, or in a load's fork", async () => {
  const direct = (id: number) => Effect.as(Outbox.reads(users.where({ id })), id)
  expect(await warns((id) => SqlResolver.request(id, Resolver.forCallers(byId)))).toBe(false)
  expect(await warns(direct)).toBe(false)
  expect(await warns((id) => Effect.race(direct(id), Effect.never))).toBe(false)
})

it("Outbox.reads does not warn in a load that has begun inside a resolver", async () => {
  const inner = GhostDB.store("inner", Schema.Number, { key: Schema.Number, ttl: "1 hour" })
  const cached = SqlResolver.findById({
    Id: Schema.Number,
    Result: Schema.Number,
    ResultId: (id) => id,
    execute: (ids) => Effect.forEach(ids, (id) => inner.getOrElse(id, Effect.as(Outbox.reads(users.all), id)))
  })
  expect(await warns((id) => SqlResolver.request(id, Resolver.forCallers(cached)))).toBe(false)
})
