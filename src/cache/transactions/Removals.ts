/** A set of entries and tags that are to be invalidated, and one attempt at that. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import type { Backend } from "../../backend/Backend.js"
import * as Outage from "../../backend/Outage.js"
import * as Withheld from "../../telemetry/Withheld.js"
import * as TagVersions from "../tags/TagVersions.js"

/** An entry is deleted. A tag, or a clearable store, gets a new version. */
export type Kind = "entries" | "tags"

const kinds: ReadonlyArray<Kind> = ["entries", "tags"]

export class Removals {
  readonly entries = new Set<string>()
  /** These are the keys of the tag versions. */
  readonly tags = new Set<string>()

  get size(): number {
    return this.entries.size + this.tags.size
  }

  add(kind: Kind, keys: Iterable<string>): this {
    for (const key of keys) this[kind].add(key)
    return this
  }

  /** Adds the others until this set has `limit` members. Returns how many found no room. */
  addAll(others: Removals, limit = Infinity): number {
    let refused = 0
    for (const kind of kinds) {
      for (const key of others[kind]) {
        if (this.size < limit) this[kind].add(key)
        else if (!this[kind].has(key)) refused++
      }
    }
    return refused
  }

  /** Takes out the oldest members, at most `count` of each kind. */
  take(count: number): Removals {
    const taken = new Removals()
    for (const kind of kinds) {
      for (const key of this[kind]) {
        if (taken[kind].size === count) break
        taken[kind].add(key)
        this[kind].delete(key)
      }
    }
    return taken
  }
}

/** The removals that the cache has not confirmed, and why. */
export interface Failed {
  readonly removals: Removals
  readonly reason: string
}

/**
 * Sends the removals, and returns those that have failed. An outage counts also if the back end fails open. A key that
 * the server refuses counts as removed, since it cannot have an entry.
 */
export const attempt = (backend: Backend, removals: Removals): Effect.Effect<Failed | undefined> =>
  Effect.gen(function* () {
    const [entries, tags] = [[...removals.entries], [...removals.tags]]
    const failed = new Removals()
    let reason = ""
    const fail = (kind: Kind, keys: ReadonlyArray<string>, result: Either.Either<unknown, unknown>) => {
      if (Either.isRight(result) || !Outage.isOutage(result.left)) return
      failed.add(kind, keys)
      reason = result.left.message
    }
    const deleted = entries.length === 0 ? [] : yield* backend.delete(entries, { strict: true })
    for (const [at, result] of deleted.entries()) fail("entries", entries.slice(at, at + 1), result)
    if (tags.length > 0) fail("tags", tags, yield* Effect.either(TagVersions.expireStrictly(backend, tags)))
    return failed.size === 0 ? undefined : { removals: failed, reason }
  }).pipe(
    // A service that a user has written may throw, and that must not look like a failure of the commit.
    Effect.catchAllDefect((defect) => Effect.succeed({ removals, reason: Withheld.pretty(Cause.die(defect)) }))
  )
