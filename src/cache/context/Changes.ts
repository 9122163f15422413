/**
 * The keys and tags whose data a caller is changing, inside `invalidating` or in a transaction whose rollback this
 * package does not see. Their loaded entries may be older than the caller's own write, and so may other callers' loads
 * of them.
 */
import * as Effect from "effect/Effect"
import * as ReservedKeys from "../../core/backend/ReservedKeys.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"

/** The keys of entries, or those of tags' versions. */
interface Changed {
  readonly kind: "entries" | "tags"
  readonly keys: ReadonlyArray<string>
}

export class Changes {
  /** False once the write has ended. A fiber that it has forked may live on. */
  isRunning = true
  hasTags = false
  readonly keys = new Set<string>()
  /** The same keys outside namespaces, for those of `keys` that are in a tenant's namespace. */
  readonly outside = new Set<string>()

  add({ keys, kind }: Changed): void {
    for (const key of keys) {
      this.keys.add(key)
      const outside = ReservedKeys.stripNamespace(String(key))
      if (outside !== undefined) this.outside.add(outside)
    }
    this.hasTags ||= kind === "tags" && keys.length > 0
  }
}

/** The changes of all writes around a caller. */
export type Around = ReadonlyArray<Changes>

export const none: Around = []

export const around = Fibers.inherited<Around>("effect-ghostdb/Changes/1", none)

/** Runs a write that changes the data of these keys. */
export const during = <A, E, R>(changed: Changed, write: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.suspend(() => {
    const own = new Changes()
    own.add(changed)
    return Effect.ensuring(
      around.locallyWith(write, (outer) => [...outer.filter(({ isRunning }) => isRunning), own]),
      Effect.sync(() => {
        own.isRunning = false
      })
    )
  })

/** Whether a reader is in a tenant's namespace or outside, if writes on the other side invalidate its entries too. */
export type Side = "outside" | "tenant" | undefined

/** Whether a write that is still running changes the data of a key. */
export const include = (all: Around, key: string, side: Side): boolean =>
  all.some(
    ({ isRunning, keys, outside }) =>
      isRunning &&
      (keys.has(key) ||
        (side === "outside" && outside.has(key)) ||
        (side === "tenant" && keys.has(ReservedKeys.outOfNamespace(String(key)).text)))
  )

export const includeTags = (all: Around): boolean => all.some(({ hasTags, isRunning }) => isRunning && hasTags)
