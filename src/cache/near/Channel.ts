/** What a near cache and its channel say to each other. */
import type * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"

/**
 * The entries that other processes must drop, as JSON.
 *
 * @category models
 * @since 0.1.0
 */
export type Invalidation =
  | { readonly _tag: "Keys"; readonly keys: ReadonlyArray<string>; readonly from?: string | undefined }
  /** The entries with these tags were invalidated. */
  | { readonly _tag: "Tags"; readonly tags: ReadonlyArray<string>; readonly from?: string | undefined }
  /**
   * All entries. If it is `silent`, nothing is told from then on until the next `All`, and a near cache holds nothing.
   */
  | { readonly _tag: "All"; readonly from?: string | undefined; readonly silent?: boolean | undefined }

/**
 * A channel between processes.
 *
 * @category models
 * @since 0.1.0
 */
export interface Invalidations {
  /**
   * Runs in the background after each write. If it fails or is slow, no caller is affected. Closing the near cache
   * waits for it, a second at most.
   */
  readonly publish: (invalidation: Invalidation) => Effect.Effect<void>
  /** @internal Whether `publish` neither waits nor fails, and so runs as part of the write. */
  readonly isImmediate?: boolean | undefined
  /** All messages from now on. They may include those of this process. */
  readonly stream: Stream.Stream<Invalidation>
}

/**
 * A message that also says how long a near cache may answer without another message, in milliseconds of the monotonic
 * clock. After a process has stood still, its reads may come before its timers and sockets.
 */
export type Timed = Invalidation & { readonly until?: number | undefined }
