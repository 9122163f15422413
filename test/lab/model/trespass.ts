/** Gives a store without a prefix the keys of other stores. */
import { isDeepStrictEqual } from "node:util"
import { Effect, Exit, Option, Schema } from "effect"
import { prefixOf, type Trespass } from "./Program.ts"
import type { Act, Scene } from "./Scene.ts"

/** The entry of a session, whose store only another process defines. */
const session = { failure: null, expiresAt: 0, versions: { "1": { value: "a token", expiresAt: null } } }

/** R9: such a store replaces no written value of another. For a store of the program, its later read shows that too. */
export const trespass = ({ code: { GhostDB }, history, say }: Scene, { store }: Trespass): Act =>
  Effect.gen(function* () {
    const notes = GhostDB.forSchema(Schema.String)
    const [known, unknown] = [`${prefixOf(store, history.program.stores[store] ?? {})}0`, "another-process:0"]
    const breach = (key: string) => history.breaches.push({ rule: "R9, another store's key", detail: key })
    const take = (key: string) =>
      Effect.andThen(Effect.exit(notes.getOrElse(key, Effect.succeed("a note"))), Effect.exit(notes.put(key, "a note")))
    say(`a store without a prefix takes ${known} and ${unknown}`)
    if (!Exit.hasDies(yield* take(known))) breach(known)
    if ((yield* GhostDB.put(unknown, session)) !== "STORED") return
    yield* take(unknown)
    if (Option.exists(yield* GhostDB.get(unknown), (left) => !isDeepStrictEqual(left, session))) breach(unknown)
  }).pipe(Effect.ignore)
