// Nothing here runs: the test is whether it compiles.
// @effect-diagnostics floatingEffect:off
import { expectTypeOf, it } from "@effect/vitest"
import { type Effect, type Option, type Result, Schema } from "effect"
import {
  type BoundStore,
  GhostDB,
  type LoadTimeout,
  type LookupResult,
  type Memoized,
  type NamedStore,
  type NoMoreServers,
  type Store
} from "effect-ghostdb"

const User = Schema.Struct({ id: Schema.Number, name: Schema.String })
type User = typeof User.Type
declare const find: (id: number) => Effect.Effect<User, "gone">
declare const rows: (ids: ReadonlyArray<string>) => Effect.Effect<ReadonlyMap<string, User>, "down">

const users = GhostDB.store("user", User, { ttl: "5 minutes" })
type Read<A, E = never> = Effect.Effect<A, E, GhostDB>

it("reads fail only with the loader's errors", () => {
  expectTypeOf(users.getOrElse("1", find(1))).toEqualTypeOf<Read<User, "gone">>()
  expectTypeOf(users.lookup("1", find(1))).toEqualTypeOf<Read<LookupResult<User>, "gone">>()
  expectTypeOf(users.getOrElseMany(["1"], rows)).toEqualTypeOf<Read<ReadonlyMap<string, User>, "down">>()
  expectTypeOf(users.get("1")).toEqualTypeOf<Read<Option.Option<User>>>()
  expectTypeOf(users.request("1")).toEqualTypeOf<Read<Option.Option<User>>>()
  expectTypeOf(users.getSomes(["1"])).toEqualTypeOf<Read<ReadonlyMap<string, User>>>()
  expectTypeOf(users.getMany(["1"])).toEqualTypeOf<
    Read<ReadonlyMap<string, Result.Result<Option.Option<User>, never>>>
  >()
  const user = GhostDB.memoize("find", find, { args: Schema.Tuple([Schema.Number]), schema: User, ttl: "1 hour" })
  expectTypeOf(user(1).pipe(GhostDB.withNamespace("a"), GhostDB.auditAll)).toEqualTypeOf<Read<User, "gone">>()
})

it("invalidations still tell of an outage, and options add their errors", () => {
  expectTypeOf(users.expire("1")).toEqualTypeOf<Read<void, NoMoreServers>>()
  const strict = GhostDB.store("user", User, {
    key: Schema.Number,
    ttl: (user, id) => user.name.length + id,
    onOutage: "fail",
    timeout: { hard: "1 second" },
    audit: { equivalence: (one, other) => one.name === other.name }
  })
  expectTypeOf(strict.getOrElse(1, find(1))).toEqualTypeOf<Read<User, "gone" | NoMoreServers | LoadTimeout>>()
  expectTypeOf(strict.get(1)).toEqualTypeOf<Read<Option.Option<User>, NoMoreServers>>()
})

it("a store has a short type", () => {
  expectTypeOf(users).toEqualTypeOf<NamedStore<User>>()
  expectTypeOf(users.bound).toEqualTypeOf<Read<BoundStore<User>>>()
  const byNumber = GhostDB.store("user", User, {
    key: Schema.Number,
    ttl: "1 hour",
    failure: { schema: Schema.Literal("gone"), ttl: "1 minute" }
  })
  expectTypeOf(byNumber).toEqualTypeOf<NamedStore<User, number, "gone">>()
  const user = GhostDB.memoize("find", find, { args: Schema.Tuple([Schema.Number]), schema: User, ttl: "1 hour" })
  user satisfies Memoized<[id: number], User, "gone">
})

it("a declaration may name that type, or Store", () => {
  const named: NamedStore<User> = GhostDB.store("user", User, { ttl: "1 hour", tags: ({ name }) => [name] })
  const general: Store<User> = GhostDB.store("user", User, { ttl: "1 hour", staleFor: "1 hour" })
  expectTypeOf(named.getOrElse("1", find(1))).toEqualTypeOf<Read<User, "gone">>()
  general.getOrElse("1", find(1))
  users satisfies Store<User>
})

it("the store of a class has the short types too", () => {
  class Account extends Schema.Class<Account>("Account")({ balance: Schema.Number }) {}
  const named: NamedStore<Account> = GhostDB.store("account", Account, { ttl: "1 hour" })
  const general: Store<Account> = GhostDB.store("account", Account, { ttl: "1 hour" })
  named.put("1", new Account({ balance: 1 }))
  general.put("1", new Account({ balance: 1 }))
})

it("the short types refuse other stores", () => {
  const strict = GhostDB.store("user", User, { ttl: "1 hour", onOutage: "fail" })
  // @ts-expect-error Its `get` can fail.
  strict satisfies NamedStore<User>
  // @ts-expect-error It has other values.
  users satisfies Store<string>
  // @ts-expect-error It has other keys.
  users satisfies NamedStore<User, number>
  // @ts-expect-error It has no exact expiry.
  GhostDB.forSchema(User, { prefix: "" }) satisfies NamedStore<User>
})

it("memoize has neither key nor clearable", () => {
  const options = { args: Schema.Tuple([Schema.Number]), schema: User, ttl: "1 hour" } as const
  GhostDB.memoize("find", find, options)
  // @ts-expect-error The arguments are the key.
  GhostDB.memoize("find", find, { ...options, key: Schema.Number })
  // @ts-expect-error The function has no `clear`.
  GhostDB.memoize("find", find, { ...options, clearable: true })
})
