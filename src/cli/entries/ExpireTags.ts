/**
 * Expires tags and clears stores from the command, which has no access to the program's store definitions, and finds
 * out whether any entry was invalidated. Both replace a **version**: the small entry, one for each tag or store,
 * against which cached entries are checked.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as Owners from "../../cache/context/Owners.ts"
import { prefixOfName } from "../../cache/options/Defaults.ts"
import * as TableTagPrefix from "../../cache/tags/TableTagPrefix.ts"
import * as TagUse from "../../cache/tags/TagUse.ts"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as Service from "../../core/backend/Service.ts"
import type { GhostDBService } from "../../core/model/GhostDBService.ts"
import { UsageError } from "../terminal/exit.ts"
import { toJson } from "../terminal/output.ts"
import { withForwarding } from "./forwarded.ts"

/**
 * The outcome of expiring a tag or clearing a store. The invalidation is written in every case. `result` only says
 * whether it is known to have affected any entries.
 */
export interface Outcome {
  readonly result: "EXPIRED" | "CLEARED" | "NOT_FOUND" | "UNCONFIRMED"
  /** A sentence for the operator, without its full stop. `NOT_FOUND` and `UNCONFIRMED` always have one. */
  readonly note: string | null
}

export const isSuccess = ({ result }: Outcome): boolean => result === "EXPIRED" || result === "CLEARED"

/** Whose entries an invalidation applies to, and the facts about the connection that its outcome must mention. */
export interface Scope {
  readonly namespace: Option.Option<string>
  /** The tenant that `namespace` names, in the form that keys are made from. */
  readonly owner: Owners.Owner
  /** Text such as ` under the prefix "shop:"`, to append to a message on Redis. It is empty on nodes. */
  readonly underPrefix: string
  /** Whether a node has reported that running programs map keys to other nodes than this command. */
  readonly hasOtherRing: () => boolean
}

const expire = (db: GhostDBService, keys: ReadonlySet<string>) =>
  withForwarding(db, TagUse.expire(Service.backendOf(db), [...keys]))

const within = ({ namespace, underPrefix }: Scope): string =>
  `${Option.match(namespace, { onNone: () => "", onSome: (name) => ` in the namespace ${toJson(name)}` })}${underPrefix}`

/**
 * Works out the outcome of expiring one tag or clearing one store. That may replace several tag versions, such as the
 * tenant's own and the one for entries that all tenants share, and `uses` says for each whether entries had used it.
 * `words` has the result for a success, and the messages that say what was done and that no entry was affected.
 */
const outcomeOf = Effect.fnUntraced(function* (
  db: GhostDBService,
  scope: Scope,
  uses: ReadonlyArray<TagUse.Use | undefined>,
  words: { readonly success: Outcome["result"]; readonly done: string; readonly unused: string }
) {
  if (scope.hasOtherRing()) {
    const note = `${words.done}, but programs with another ring may not notice: check --nodes and --replicas`
    return { result: "UNCONFIRMED", note } satisfies Outcome
  }
  if (uses.includes("used")) return { result: words.success, note: null } satisfies Outcome
  // A node that is dead to this command may hold the tag's version, and programs may still reach that node. So finding
  // no version on the node that stands in for it does not prove that the tag is unused.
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

/**
 * Does what `GhostDB.expireTags` does. Expiring the tag of a database table also invalidates the entries that have read
 * only some of its rows.
 */
export const tags = Effect.fnUntraced(function* (db: GhostDBService, scope: Scope, requested: ReadonlyArray<string>) {
  if (requested.includes("")) return yield* new UsageError({ message: "a tag is empty" })
  const tags = [...new Set(requested)]
  const uses = yield* expire(db, new Set(Owners.expired(scope.owner, tags.flatMap(TableTagPrefix.ofAllReaders))))
  return yield* Effect.forEach(
    tags,
    Effect.fnUntraced(function* (tag) {
      const versions = TableTagPrefix.ofAllReaders(tag).map((one) =>
        Owners.expired(scope.owner, [one]).map((key) => uses.get(key))
      )
      const unused = `no valid entry had the tag ${toJson(tag)}${within(scope)}`
      const done = `the tag ${toJson(tag)} was expired`
      const outcome: Outcome = yield* outcomeOf(db, scope, versions.flat(), { success: "EXPIRED", done, unused })
      // Of each tag's versions, the first is the tenant's own, and the second is for entries that all tenants share. If
      // only shared entries had the tag, a note says so, since the success would otherwise hide a misspelled namespace.
      const isOnlyCommon = isSuccess(outcome) && versions.every(([own]) => own === "unused")
      return { tag, ...outcome, ...(isOnlyCommon ? { note: `${unused}, but entries of a "common" store had` } : {}) }
    })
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
  const uses = yield* expire(db, keys)
  const hintForCommon = Owners.isTenant(scope.owner)
    ? ', and one with namespace: "common" only without a namespace'
    : ""
  const outcome: Outcome = yield* outcomeOf(db, scope, [...uses.values()], {
    success: "CLEARED",
    done: `the store ${toJson(name)} was cleared if it has clearable: true`,
    unused: `no clearable store ${toJson(name)} had valid entries${within(scope)}. A store can be cleared only if it has clearable: true${hintForCommon}. If it has the option prefix, give that in place of its name`
  })
  return outcome
})
