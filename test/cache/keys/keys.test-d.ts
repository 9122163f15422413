// Nothing here runs: the test is whether it compiles.
// @effect-diagnostics floatingEffect:off
import { expectTypeOf, it } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { GhostDB, type NoMoreServers } from "effect-ghostdb"

const User = Schema.Struct({ id: Schema.Number, name: Schema.String })
type User = typeof User.Type
declare const find: (id: number) => Effect.Effect<User, "gone">
declare const rows: (ids: ReadonlyArray<number>) => Effect.Effect<ReadonlyArray<User>, "down">
declare const user: User

const users = GhostDB.forSchema(User, { prefix: "", key: Schema.Number, expiry: "exact", onDecodeError: "miss" })
const plain = GhostDB.forSchema(User, { prefix: "" })

it("a bound store with a schema of keys needs nothing, and has no error that cannot occur", () => {
  Effect.map(users.bound, (bound) => {
    expectTypeOf(bound.getOrElse(1, find(1))).toEqualTypeOf<Effect.Effect<User, "gone">>()
    expectTypeOf(bound.expireTags("a")).toEqualTypeOf<Effect.Effect<void, NoMoreServers>>()
    expectTypeOf(Effect.all([bound.getOrElse(1, find(1))])).toEqualTypeOf<Effect.Effect<[User], "gone">>()
    const many = bound.getOrElseMany([1], { rows, key: ({ id }) => id })
    expectTypeOf(many).toEqualTypeOf<Effect.Effect<ReadonlyMap<number, User>, "down">>()
  })
})

it("keys and loaders must fit", () => {
  // @ts-expect-error: keys are numbers
  users.get("1")
  // @ts-expect-error: a function gets the previous value
  users.getOrElse(1, find)
  // @ts-expect-error: rows need a function for their key
  users.getOrElseMany([1], rows)
  // @ts-expect-error: a name is no key
  users.getOrElseMany([1], { rows, key: ({ name }) => name })
  // @ts-expect-error: without a schema, keys are strings
  GhostDB.forSchema(User, { prefix: "", ttl: (_: User, key: number) => key })
})

it("what needs exact expiry is refused without it", () => {
  // @ts-expect-error
  GhostDB.forSchema(User, { prefix: "", version: "auto" })
  // @ts-expect-error
  GhostDB.forSchema(User, { prefix: "", absenceTtl: 5 })
  // @ts-expect-error
  plain.put("a", user, { tags: ["a"] })
  // @ts-expect-error
  plain.putMany([["a", user]], { extraTags: ["a"] })
  // @ts-expect-error
  plain.expire("a", { keepStale: true })
})

it("a cached function has the arguments of its schema", () => {
  const options = { args: Schema.Tuple([Schema.Number]), schema: User, ttl: 60 } as const
  const cached = GhostDB.memoize("u", (id) => find(id), options)
  expectTypeOf(cached(1)).toEqualTypeOf<Effect.Effect<User, "gone", GhostDB>>()
  expectTypeOf(cached.refresh(1)).toEqualTypeOf<Effect.Effect<User, "gone" | NoMoreServers, GhostDB>>()
  // @ts-expect-error: the argument is a number
  cached.delete("1")
  // @ts-expect-error: the second argument would be missing from the key
  GhostDB.memoize("u", (id: number, _language: string) => find(id), options)
  // @ts-expect-error: the result is no user
  GhostDB.memoize("u", () => Effect.succeed(1), options)
})
