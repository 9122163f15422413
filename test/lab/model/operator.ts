/** What `ghostdb expire` and `ghostdb clear` do with their client. */
import { Effect, Option } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Expire from "../../../src/cli/Expire.js"
import { ownerOf } from "../../../src/cli/owner.js"
import type { Entry } from "./History.js"
import { type Namespace, prefixOf } from "./Program.js"
import type { Scene } from "./Scene.js"

const scopeOf = (name: Namespace | undefined) => {
  const namespace = Option.fromNullable(name)
  return Effect.map(ownerOf(namespace), (owner) => ({ namespace, owner, underPrefix: "", hasOtherRing: () => false }))
}

export const expire = ({ namespace }: Scene, tags: ReadonlyArray<string>) =>
  Effect.flatMap(Effect.all([GhostDB, scopeOf(namespace)]), ([db, scope]) => Expire.tags(db, scope, tags))

/** A common store is cleared without a namespace. */
export const clear = ({ namespace }: Scene, { options, owner, store }: Entry) =>
  Effect.flatMap(Effect.all([GhostDB, scopeOf(owner === "common" ? undefined : namespace)]), ([db, scope]) =>
    Expire.store(db, scope, prefixOf(store, options))
  )
