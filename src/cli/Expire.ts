/** Expires tags and clears stores for operators, who do not have the store, and finds out whether that ended anything. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as ReservedKeys from "../backend/ReservedKeys.js"
import * as Service from "../backend/Service.js"
import * as Owners from "../cache/context/Owners.js"
import { prefixOfName } from "../cache/options/Defaults.js"
import * as TagUse from "../cache/tags/TagUse.js"
import type { GhostDBService } from "../model/GhostDBService.js"
import { UsageError } from "./exit.js"
import { toJson } from "./terminal/output.js"

/** The invalidation was written in each case. The result says whether it is known to have ended entries. */
export interface Outcome {
  readonly result: "EXPIRED" | "CLEARED" | "NOT_FOUND" | "UNCONFIRMED"
  /** Why the result is no success, in a sentence without its full stop. It is null for a success. */
  readonly note: string | null
}

/** The entries that an operator means. */
export interface Scope {
  readonly namespace: Option.Option<string>
  readonly owner: Owners.Owner
  /** Words that name the prefix on Redis, for a note. They are empty on nodes. */
  readonly underPrefix: string
}

const within = ({ namespace, underPrefix }: Scope): string =>
  `${Option.match(namespace, { onNone: () => "", onSome: (name) => ` in the namespace ${toJson(name)}` })}${underPrefix}`

/** The outcome for one tag or store. It has a version for each owner, and `uses` says which of them were in use. */
const outcomeOf = Effect.fnUntraced(function* (
  db: GhostDBService,
  uses: ReadonlyArray<TagUse.Use | undefined>,
  words: { readonly success: Outcome["result"]; readonly done: string; readonly unused: string }
) {
  if (uses.includes("used")) return { result: words.success, note: null } satisfies Outcome
  // A fallback node has not got the versions of a dead one, which programs may still reach.
  const dead = Option.match(yield* Stream.runHead(db.topology), {
    onNone: () => [],
    onSome: ({ dead, placement }) => (placement === "replicated" ? [] : dead.map(({ node }) => node))
  })
  if (dead.length === 0 && !uses.includes("unknown")) {
    return { result: "NOT_FOUND", note: words.unused } satisfies Outcome
  }
  const why =
    dead.length === 0
      ? "the server does not tell whether that ended an entry"
      : `${dead.join(", ")} does not answer, and programs that still reach it have not noticed`
  return { result: "UNCONFIRMED", note: `${words.done}, but ${why}` } satisfies Outcome
})

/** Does what `GhostDB.expireTags` does. */
export const tags = Effect.fnUntraced(function* (db: GhostDBService, scope: Scope, given: ReadonlyArray<string>) {
  if (given.includes("")) return yield* new UsageError({ message: "a tag is empty" })
  const tags = [...new Set(given)]
  const uses = yield* TagUse.expire(Service.backendOf(db), [...new Set(Owners.expired(scope.owner, tags))])
  return yield* Effect.forEach(tags, (tag) =>
    Effect.map(
      outcomeOf(
        db,
        Owners.expired(scope.owner, [tag]).map((key) => uses.get(key)),
        {
          success: "EXPIRED",
          done: `the tag ${toJson(tag)} was expired`,
          unused: `no valid entry had the tag ${toJson(tag)}${within(scope)}`
        }
      ),
      (outcome): Outcome & { readonly tag: string } => ({ tag, ...outcome })
    )
  )
})

/**
 * Does what a store's `clear` does. `name` is that of a `GhostDB.store`, or the prefix of any store, whose last colon
 * may be left out, as it is in the statistics.
 */
export const store = Effect.fnUntraced(function* (db: GhostDBService, scope: Scope, name: string) {
  if (name === "") return yield* new UsageError({ message: "the store's name is empty" })
  const prefixes = new Set([prefixOfName(name), `${name}:`, name])
  const keys = new Set(Array.from(prefixes, (prefix) => ReservedKeys.prefix(Owners.keyOf(scope.owner, prefix))))
  const uses = yield* TagUse.expire(Service.backendOf(db), [...keys])
  const hintForCommon = Owners.isTenant(scope.owner)
    ? ', and one with namespace: "common" only without a namespace'
    : ""
  const outcome: Outcome = yield* outcomeOf(db, [...uses.values()], {
    success: "CLEARED",
    done: `the store ${toJson(name)} was cleared if it has clearable: true`,
    unused: `nothing was cleared: no clearable store ${toJson(name)} had valid entries${within(scope)}. A store can be cleared only if it has clearable: true${hintForCommon}. If it has the option prefix, give that in place of its name`
  })
  return outcome
})
