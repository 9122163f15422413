/** What `ghostdb expire` and `ghostdb clear` write. */
import { Effect } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Owners from "../../../src/cache/context/Owners.ts"
import * as TagUse from "../../../src/cache/tags/TagUse.ts"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import { backendOf } from "../../../src/core/backend/Service.ts"
import type { Entry } from "./History.ts"
import { type Namespace, prefixOf } from "./Program.ts"
import type { Scene } from "./Scene.ts"

const ownerOf = (namespace: Namespace | undefined) =>
  namespace === undefined ? Owners.nobody : Owners.named(namespace)

const expireVersions = (keys: ReadonlyArray<string>) =>
  Effect.flatMap(GhostDB, (db) => TagUse.expire(backendOf(db), keys))

export const expire = ({ namespace }: Scene, tags: ReadonlyArray<string>) =>
  expireVersions(Owners.expired(ownerOf(namespace), tags))

/** A common store is cleared without a namespace. */
export const clear = ({ namespace }: Scene, { options, owner, store }: Entry) => {
  const prefix = Owners.keyOf(ownerOf(owner === "common" ? undefined : namespace), prefixOf(store, options))
  return expireVersions([ReservedKeys.prefix(prefix)])
}
