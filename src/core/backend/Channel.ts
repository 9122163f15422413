/**
 * The messages by which near caches learn of other processes' writes, and the channel that carries them. A consistent
 * near cache also asks the channel for a **confirmation** before it answers: proof that it has heard of every write
 * that has completed so far.
 */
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
   * Drop all entries. `silent` means that the channel reports no writes until the next `All`, so a near cache holds
   * nothing meanwhile.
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
  /** @internal Missing if the channel cannot confirm. A consistent near cache then uses its client's own channel. */
  readonly confirm?: Confirm | undefined
  /** @internal Whether a confirmation may miss a key's first write, so that a remembered miss cannot be trusted. */
  readonly missesNewKeys?: boolean | undefined
  /** @internal */
  readonly direct?: Direct | undefined
  /** All messages from now on. They may include those of this process. */
  readonly stream: Stream.Stream<Invalidation>
}

/**
 * Asks the servers to confirm that they have reported every write that has returned so far. When all have, the stream
 * has a message whose `confirms` is the sequence number. Otherwise `refuse` is called, with a reason if the trouble may
 * last, or the stream has an `All`.
 *
 * @internal
 */
export type Confirm = (sequenceNumber: number, refuse: (lastingReason?: string) => void) => void

export type Receive = (message: Timed) => void

/**
 * A cheaper way for a consistent near cache to get the messages of a stream.
 *
 * @internal
 */
export interface Direct {
  /** The stream that `listen` stands for. If a program has copied the channel with another stream, that one counts. */
  readonly replaces: Stream.Stream<Invalidation>
  readonly listen: (receive: Receive) => Effect.Effect<never>
}

/**
 * An invalidation with a deadline. `until` is the time, in milliseconds of the monotonic clock, after which a near
 * cache must not answer unless another message has come. The channel cannot rely on a timer for that: after a process
 * has been paused, its reads may run before its timers and sockets.
 */
export type Timed = Invalidation & {
  readonly until?: number | undefined
  /**
   * The sequence number of a confirmation. It travels in the stream, so that it cannot overtake the writes that it
   * covers.
   */
  readonly confirms?: number | undefined
  /** Set on an `All` if the channel does not listen to some server until the next `All`, and so may miss writes. */
  readonly isPartial?: boolean | undefined
}
