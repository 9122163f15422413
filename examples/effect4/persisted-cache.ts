/** A `PersistedCache` of Effect: it looks in memory first, then in the cluster, and then runs the lookup. */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect, Exit, Layer, Schema } from "effect"
import { Persistable, PersistedCache } from "effect/persistence"
import { GhostDBTest } from "effect-ghostdb"
import * as GhostDBPersistence from "effect-ghostdb/Persistence"

class User extends Schema.Class<User>("User")({ id: Schema.Number, name: Schema.String }) {}

class GetUser extends Persistable.Class<{ payload: { readonly id: number } }>()("GetUser", {
  primaryKey: ({ id }) => `user:${id}`,
  success: User,
  error: Schema.Literal("NotFound")
}) {}

const lookup = ({ id }: GetUser) =>
  Console.log(`  looking up user ${id}`).pipe(
    Effect.andThen(id > 100 ? Effect.fail("NotFound" as const) : Effect.succeed(new User({ id, name: `user ${id}` })))
  )

const makeUsers = PersistedCache.make(lookup, {
  storeId: "users",
  // Exact, although GhostDB's servers expire late: a failure for 5 seconds, a user for an hour.
  timeToLive: (exit) => (Exit.isSuccess(exit) ? "1 hour" : "5 seconds")
})

const program = Effect.gen(function* () {
  const users = yield* makeUsers
  yield* Console.log("this process:")
  yield* users.get(new GetUser({ id: 1 }))
  yield* users.get(new GetUser({ id: 1 }))
  yield* Effect.flip(users.get(new GetUser({ id: 404 })))

  yield* Console.log("the next process, with nothing in memory:")
  const others = yield* makeUsers
  const { name } = yield* others.get(new GetUser({ id: 1 }))
  yield* Console.log(`  ${name}, and 404 is ${yield* Effect.flip(others.get(new GetUser({ id: 404 })))}`)

  yield* users.invalidate(new GetUser({ id: 1 }))
  yield* Console.log("after invalidate:")
  yield* users.get(new GetUser({ id: 1 }))
})

const persistence = GhostDBPersistence.layerGhostDB().pipe(Layer.provide(GhostDBTest))

program.pipe(Effect.scoped, Effect.provide(persistence), NodeRuntime.runMain)
