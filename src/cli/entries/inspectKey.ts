/** Reads all that a key holds, for `ghostdb get --explain` and for the page of `ghostdb ui`. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type * as Owners from "../../cache/context/Owners.ts"
import type { Located } from "../../client/operator/Locate.ts"
import type { GhostDBService } from "../../core/model/GhostDBService.ts"
import { keyOf } from "../line/tenant.ts"
import * as View from "./EntryView.ts"
import * as InspectEntry from "./InspectEntry.ts"
import * as QueryEntry from "./QueryEntry.ts"

/**
 * Reads a key's own value, and the shared result of a `PgCache` query with the same key. `clearable` is the prefix of
 * the key's store, if it is known. `findLocation` is asked after the read, since only that shows the client which
 * servers are dead.
 */
export const inspectKey = Effect.fnUntraced(function* <Location extends Located, R>(
  db: GhostDBService,
  owner: Owners.Owner,
  key: string,
  clearable: string | undefined,
  findLocation: (key: string) => Effect.Effect<Location, never, R>
) {
  const storedKey = keyOf(owner, key)
  const stored = yield* db.get(storedKey)
  const ofQuery = yield* QueryEntry.get(db, storedKey, findLocation)
  const place = yield* findLocation(Option.isSome(stored) ? storedKey : (ofQuery?.key ?? storedKey))
  const explained = Option.isSome(stored) ? yield* InspectEntry.explain(db, owner, key, stored.value, clearable) : []
  const now = yield* Clock.currentTimeMillis
  return {
    /** The JSON that `ghostdb get` prints. */
    json: Option.orElse(stored, () => Option.fromUndefinedOr(ofQuery?.entry)),
    place,
    ofStores: explained.map((one) => View.documentOf(one, place.keptFor, now)),
    ofQueries: ofQuery === undefined ? [] : [QueryEntry.documentOf(ofQuery.entry, now)],
    now
  }
})
