/**
 * The keys and tags whose data a caller is changing, so that it can read its own writes. The caller is inside
 * `invalidating`, which runs a write and invalidates keys or tags for it, or in a transaction whose rollback this
 * package does not see. Meanwhile, an entry that was loaded for such a key may be older than the caller's write, so it
 * is a miss for that caller. The caller's own loads of the key are neither shared nor stored.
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
  /** For each of `keys` that is in a tenant's namespace, the same key without the namespace. */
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

/**
 * Says when a write of the same key in another namespace concerns a reader. An `"outside"` reader has no tenant, and
 * the writes of all tenants invalidate its entries. The entries of a `"tenant"` reader are invalidated by writes
 * without a tenant. With undefined, only the exact key counts.
 */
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
