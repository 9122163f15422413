/** A typed store: values of a schema in the cache, and how entries of an older format are handled. */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect, Option, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"

class User extends Schema.Class<User>("User")({
  id: Schema.Number,
  name: Schema.String,
  joined: Schema.Date
}) {}

const users = GhostDB.store("user", User, { ttl: 300 })

const program = Effect.gen(function* () {
  yield* users.put("1", new User({ id: 1, name: "Ada", joined: new Date("2024-05-01") }))

  const { joined, name } = Option.getOrThrow(yield* users.get("1"))
  yield* Console.log(`${name}, here since ${joined.getFullYear()}`)
  yield* Console.log("stored as", Option.getOrNull(yield* GhostDB.get("user:1")))

  // An entry in another form, as from before a deploy, counts as a miss.
  yield* GhostDB.put("user:2", { id: 2, name: "Grace" })
  yield* Console.log("an old entry:", Option.isSome(yield* users.get("2")) ? "found" : "none")

  for (const [key, { name }] of yield* users.getSomes(["1", "2", "3"])) yield* Console.log(`user ${key}: ${name}`)
})

program.pipe(Effect.provide(GhostDBTest), NodeRuntime.runMain)
