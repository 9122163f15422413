/**
 * Says when a query's misses must be cached although that does not pay. Each query has one instance. Such a miss is
 * normally **skipped**: it runs unobserved and is not stored, but for a rare **trial** of whether caching pays again.
 *
 * 1. Ann's skipped call begins a `RequestResolver`'s batch. Nothing records which of her services the batch reads.
 * 2. Bob's observed call joins it. The answer is **foreign**: it may be made for Ann, so his result is not stored.
 */
import * as ClientContext from "../../core/backend/ClientContext.ts"
import type { AnyCall } from "./QueryCall.ts"
import type { Load } from "./QueryLoad.ts"
import * as Services from "./Services.ts"

/** Whether a skipped call of the layer may have begun a batch, and whether a foreign answer has spoiled a result. */
const layerStateOf = ClientContext.slot(() => ({ hasSkippedBatch: false, hasSpoiledResult: false }))

export class BatchRisk {
  readonly #layer: ReturnType<typeof layerStateOf>
  #asksResolver = false
  /** Whether a load of the query has awaited a promise that no SQL statement explains, as that of a DataLoader. */
  #awaitsUnknownPromise = false

  constructor(context: ClientContext.ClientContext) {
    this.#layer = layerStateOf(context)
  }

  forbidsSkipping({ query }: AnyCall): boolean {
    // Otherwise skipped calls could spoil every trial, and the query would never be cached again.
    if (this.#asksResolver && this.#layer.hasSpoiledResult) return true
    // If the user names the query's rows by the option `reads`, a result is stored despite such a promise. But a
    // DataLoader's batch reads the `AsyncLocalStorage` of its first caller. So if one of the services that the query
    // has read is such a storage (`storageOf`), all calls must be observed, to see whose value a batch has used.
    const mayStoreLoaderResult = this.#awaitsUnknownPromise && query.hasReads
    return mayStoreLoaderResult && query.services.known.some(({ key }) => Services.storageOf(key.key))
  }

  onSkipped(): void {
    this.#layer.hasSkippedBatch ||= this.#asksResolver
  }

  onLoaded(load: Load): void {
    const { recording, refusal } = load
    if (recording === undefined) return
    // A batch has sent one of the load's statements, has run with its context, or has given it a foreign answer.
    this.#asksResolver ||= recording.hasBatch || recording.hasBegunBatch || recording.hasForeignAnswer
    this.#awaitsUnknownPromise ||= recording.hasUnseenPromise
    if (!recording.hasForeignAnswer) return
    this.#layer.hasSpoiledResult = true
    // A `refusal` says why a result is not stored, in a warning. The batch may be a skipped call's, which is not the
    // user's fault, so `isGuess` suppresses that warning.
    if (this.#layer.hasSkippedBatch && refusal !== undefined) load.refusal = { ...refusal, isGuess: true }
  }
}
