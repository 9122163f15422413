/**
 * Invalidates the tables of `Outbox.table` after two events by which the cache itself can bring old values back. It
 * does so by **fingerprints**. Each is a text in the cache, and all entries that depend on a table are invalidated when
 * one of the table's fingerprints is missing or differs, unless its `accepts` allows that.
 *
 * A Redis server that restarts from a snapshot has lost the later invalidations. Each such restart gives each table a
 * further fingerprint, which that snapshot cannot have. The first process to see the restart invalidates the table and
 * stores the fingerprint, and the others find it.
 *
 * A new list of GhostDB nodes changes the hash ring, and may route a key to a node that still has an old value. So a
 * fingerprint says on which ring the table was last invalidated, which a starting process compares with its own. A
 * running process whose list changes invalidates in any case, since it may have written to the keys' former nodes until
 * then.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { ClientContext } from "../../../core/backend/ClientContext.ts"
import * as ReservedKeys from "../../../core/backend/ReservedKeys.ts"
import type { Fingerprint } from "./Fingerprint.ts"

/** The fingerprints of the restarts, for the table whose own tag has this key. */
export const ofRestarts = ({ snapshotRestarts }: ClientContext, tagKey: string): ReadonlyArray<Fingerprint> =>
  (snapshotRestarts?.ids ?? []).map((id) => ({
    key: ReservedKeys.ofOutbox(`restart/${id}/${ReservedKeys.tagOf(tagKey)}`),
    value: id
  }))

/**
 * The fingerprint of the ring, if the client has one. Its value is a stored format, `<ring's id>@<time>`.
 *
 * COMPAT(0.10.0, data): That release omits an invalidation if the time is late enough, which 0 never is.
 */
export const ofRing = ({ ringChanges }: ClientContext, tagKey: string): ReadonlyArray<Fingerprint> => {
  if (ringChanges === undefined) return []
  const ring = `${ringChanges.id()}@`
  // COMPAT(0.9.0, data): That release stores no such fingerprint, and its entries stay valid.
  const accepts = (earlier: unknown) => earlier === undefined || String(earlier).startsWith(ring)
  return [{ key: ReservedKeys.ofOutbox(`ring/${ReservedKeys.tagOf(tagKey)}`), value: `${ring}0`, accepts }]
}

const listen = <A>(listeners: Set<A> | undefined, listener: A) =>
  Effect.acquireRelease(
    Effect.sync(() => listeners?.add(listener)),
    () => Effect.sync(() => listeners?.delete(listener))
  )

/** Reports each change of these fingerprints until the scope closes. A client's first list of nodes moves no key. */
export const onChange = (
  { ringChanges, snapshotRestarts }: ClientContext,
  notify: (haveKeysMoved: boolean) => void
): Effect.Effect<unknown, never, Scope.Scope> =>
  Effect.andThen(
    listen(snapshotRestarts?.listeners, () => notify(false)),
    listen(ringChanges?.listeners, (change) => notify(change !== "first"))
  )
