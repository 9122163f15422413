/**
 * Says when a query's misses must be cached although that does not pay. The cache observes what a cached call reads,
 * and knows nothing of a **skipped** one. So a batch that a skipped call begins, as of a `RequestResolver` or a
 * DataLoader, spoils the results of the observed calls that join it: it may have run with another user's services.
 */
import * as ClientContext from "../../core/backend/ClientContext.ts"
import type { AnyCall } from "./QueryCall.ts"
import type { Load } from "./QueryLoad.ts"
import * as Services from "./Services.ts"

/** Whether a skipped call of the layer may have begun a resolver's batch, and whether a batch has spoiled a result. */
const layerStateOf = ClientContext.slot(() => ({ hasSkippedBatch: false, hasSpoiledResult: false }))

export class BatchRisk {
  readonly #layer: ReturnType<typeof layerStateOf>
  #asksResolver = false
  /** Whether it has awaited a promise that no statement explains, as that of a DataLoader. */
  #awaitsUnknownPromise = false

  constructor(context: ClientContext.ClientContext) {
    this.#layer = layerStateOf(context)
  }

  forbidsSkipping({ query }: AnyCall): boolean {
    // Otherwise the few calls that are cached on trial could be spoiled for ever.
    if (this.#asksResolver && this.#layer.hasSpoiledResult) return true
    // With the option `reads`, a result is stored despite such a promise. A DataLoader's batch reads the
    // `AsyncLocalStorage` of its first caller, so if the query reads one, that call must be observed too.
    const mayStoreLoaderResult = this.#awaitsUnknownPromise && query.hasReads
    return mayStoreLoaderResult && query.services.known.some(({ key }) => Services.storageOf(key.key))
  }

  onSkipped(): void {
    this.#layer.hasSkippedBatch ||= this.#asksResolver
  }

  onLoaded(load: Load): void {
    const { recording, refusal } = load
    if (recording === undefined) return
    this.#asksResolver ||= recording.hasBatch || recording.hasBegunBatch || recording.hasForeignAnswer
    this.#awaitsUnknownPromise ||= recording.hasUnseenPromise
    if (!recording.hasForeignAnswer) return
    this.#layer.hasSpoiledResult = true
    // The batch may be a skipped call's, which is not the user's fault. `isGuess` suppresses the refusal's warning.
    if (this.#layer.hasSkippedBatch && refusal !== undefined) load.refusal = { ...refusal, isGuess: true }
  }
}
