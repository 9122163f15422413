/** The entries that processes store around a restart of their database are no sign of another database. */
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Databases from "../../../src/cache/entry/Databases.ts"
import * as OwnDatabase from "../../../src/outbox/check/OwnDatabase.ts"

/** The server's starts have numbers from 1. In a step `2>1`, the layer meets an entry of start 2, and checks on start 1. */
const warningsAfter = (steps: string) =>
  Effect.gen(function* () {
    const [context, warnings]: [object, Array<string>] = [{}, []]
    const check = yield* OwnDatabase.register({
      rules: [Outbox.table("todos")],
      backend: { context },
      health: { warn: (message: string) => Effect.sync(() => warnings.push(message)) },
      serverInfo: { database: "7", startedAt: "1" },
      trustsRestarts: false
    } as never)
    for (const [met, checked] of steps.split(" ").map((step) => step.split(">"))) {
      for (const database of Databases.of(context as never)) database.onForeign("todos", [`7/${met}/`])
      yield* check({ database: "7", startedAt: checked } as never)
    }
    return warnings.length
  }).pipe(Effect.scoped)

for (const [name, steps, warnings] of [
  ["another database's entries before two checks give a warning", "9>1 9>1", 1],
  ["those of a process that notices each of two restarts first give none", "2>1 2>2 3>2 3>3", 0],
  ["those of a process that notices a restart late give none", "2>2 1>2 1>2", 0]
] as const) {
  it.effect(name, () => Effect.map(warningsAfter(steps), (count) => expect(count).toBe(warnings)))
}
