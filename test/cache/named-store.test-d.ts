// Nothing here runs: the test is whether it compiles.
// @effect-diagnostics floatingEffect:off
import { expectTypeOf, it } from "@effect/vitest"
import { type Effect, type Either, type Option, Schema } from "effect"
import { GhostDB, type LoadTimeout, type LookupResult, type NoMoreServers } from "effect-ghostdb"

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
    Read<ReadonlyMap<string, Either.Either<Option.Option<User>, never>>>
  >()
  const user = GhostDB.memoize("find", find, { args: Schema.Tuple(Schema.Number), schema: User, ttl: "1 hour" })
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
