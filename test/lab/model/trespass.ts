/** Gives a store the keys of another. */
import { Effect, Exit, Schema } from "effect"
import { prefixOf, type Trespass } from "./Program.ts"
import type { Act, Scene } from "./Scene.ts"

/** R9: a store needs a prefix, and refuses the keys of a longer one. The other store's later read shows that too. */
export const trespass = ({ code: { GhostDB }, history, say }: Scene, { store }: Trespass): Act =>
  Effect.gen(function* () {
    const whole = `${prefixOf(store, history.program.stores[store] ?? {})}0`
    for (const prefix of [undefined, whole.slice(0, 2)]) {
      const key = whole.slice(prefix?.length)
      say(`a store with the prefix ${prefix} takes ${whole}`)
      const taken = Effect.suspend(() => {
        const notes = GhostDB.forSchema(Schema.String, { prefix: prefix! })
        return Effect.andThen(Effect.exit(notes.getOrElse(key, Effect.succeed("a note"))), notes.put(key, "a note"))
      })
      if (!Exit.hasDies(yield* Effect.exit(taken)))
        history.breaches.push({ rule: "R9, another store's key", detail: whole })
    }
  })
