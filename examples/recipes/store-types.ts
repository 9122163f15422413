/**
 * How to write the type of a store, to pass it to a function or keep it in a service.
 *
 * Two more type arguments give the errors and the requirements. A memoized function has those of the original, and a
 * store's errors come from the options `failure` and `timeout.hard` (`LoadTimeout`). Name them, because the compiler
 * does not notice if you leave them out.
 *
 * `Store<User>` is a wider type for any store with string keys, whose reads may also fail with the errors of the
 * cache. For a store with `onOutage: "fail"` or `onDecodeError: "fail"`, write `typeof users`.
 */
import { type Effect, Schema } from "effect"
import { type BoundStore, GhostDB, type Memoized, type NamedStore } from "effect-ghostdb"

const User = Schema.Struct({ id: Schema.Number, name: Schema.String })
type User = typeof User.Type

// NamedStore<User> has string keys.
const users: NamedStore<User, number> = GhostDB.store("user", User, {
  key: Schema.Number,
  ttl: "5 minutes"
})
export const bound: Effect.Effect<BoundStore<User, number>, never, GhostDB> = users.bound

type Find = (id: number) => Effect.Effect<User>
export const memoized = (find: Find): Memoized<readonly [number], User> =>
  GhostDB.memoize("user-of", find, { args: Schema.Number, schema: User, ttl: "1 minute" })
