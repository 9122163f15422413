import { Effect, Option, Schedule } from "effect"
import { GhostDB, GhostDBLive } from "effect-ghostdb"

const greeting = GhostDB.put("greeting", "hello", "1 minute").pipe(
  Effect.andThen(GhostDB.get("greeting")),
  Effect.map(Option.getOrNull),
  Effect.catchTags({
    NoMoreServers: () => Effect.succeed("no node answers"),
    KeyError: () => Effect.succeed("the key is not valid")
  })
)
// gdb.conf lists the nodes. A command retries up to three times, and skips dead nodes.
const Cache = GhostDBLive("gdb.conf", { retry: Schedule.recurs(3) })
console.log(await Effect.runPromise(Effect.provide(greeting, Cache))) // hello
