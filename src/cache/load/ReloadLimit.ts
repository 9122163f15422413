/**
 * The option `maxReloads`, which limits how many background reloads of stale values a client runs for a store. A reload
 * beyond the limit is not queued: the stale value stays until a later read gets a permit. Keys take **turns**, since a
 * page that always reads A before B would otherwise give each free permit to A.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as ClientContext from "../../core/backend/ClientContext.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Later from "../../core/runtime/Later.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import type { Call } from "../lookup/Call.ts"
import type { Missing } from "../lookup/LookupVerdict.ts"
import * as ReloadPauses from "./ReloadPauses.ts"
import { ReloadTurns } from "./ReloadTurns.ts"

export interface Permit {
  /**
   * Waits until all keys of the call are ready to load. Their locks and write tokens arrive at different times, and a
   * batch would otherwise run its loader several times at once.
   */
  readonly ready?: Effect.Effect<void>
  /** Ends the reload. Only the first call counts. */
  readonly release: (hasFailed: boolean) => void
}

/** The keys that one call reloads. Together they count as one reload. */
class Batch {
  readonly permits = new Set<Permit>()
  /** When the last of the keys' reloads is taken for hung, by the monotonic clock. */
  hungAt = -Infinity
  readonly #unready = new Set<Permit>()
  readonly #allReady = Deferred.makeUnsafe<void>()

  add(hungAt: number, onRelease: Permit["release"]): Permit {
    const arrive = () => {
      if (this.#unready.delete(permit) && this.#unready.size === 0) Later.complete(this.#allReady, Exit.void)
    }
    const permit: Permit = {
      ready: Effect.andThen(Effect.sync(arrive), Deferred.await(this.#allReady)),
      release: (hasFailed) => {
        arrive()
        if (this.permits.delete(permit)) onRelease(hasFailed)
      }
    }
    this.permits.add(permit)
    this.#unready.add(permit)
    this.hungAt = Math.max(this.hungAt, hungAt)
    return permit
  }
}

interface Reloads {
  /** The running reloads, by the call of the store (such as one `getOrElse`) that has started each. */
  readonly running: Map<object, Batch>
  readonly turns: ReloadTurns
}

/** By the store's name, since one store has an object for each tenant, or may even be made for each call. */
const storesOf = ClientContext.slot(() => new Lru<string, Reloads>(1000))

const unlimited: Permit = { release: () => {} }

/**
 * Gives the permit to reload the `stale` key, or undefined if the reload must not start now. The permit lapses after
 * `patience` milliseconds, because a reload that hangs may never release it.
 */
export const acquire = <A, E, R>(call: Call<A, E, R>, stale: Missing, patience: number): Permit | undefined => {
  const { backend, caller, entries } = call
  const { maxReloads } = entries.settings
  if (maxReloads === Infinity) return unlimited
  const stores = storesOf(backend.context)
  const { running, turns }: Reloads = stores.get(entries.name.text) ?? { running: new Map(), turns: new ReloadTurns() }
  stores.set(entries.name.text, { running, turns })

  // A user's wrapper of the client may map one key to several entries, which `identityOf` tells apart.
  const [key, now] = [ReloadPauses.identityOf(stale), Fibers.now(caller.clock)]
  for (const { hungAt, permits } of running.values()) {
    if (now >= hungAt) for (const permit of permits) permit.release(true)
  }
  // Further keys of a call that already has a permit join its batch without a check.
  if (!running.has(call)) {
    const isFull = running.size >= maxReloads
    if (isFull) turns.refuse(key)
    // `skips` is true if this key leaves the free permit to a key that has waited longer.
    if (isFull || turns.skips(key, now)) return undefined
  }

  const batch = running.get(call) ?? new Batch()
  running.set(call, batch)
  const endTurn = turns.begin(key)
  return batch.add(now + patience, (hasFailed) => {
    if (batch.permits.size === 0) running.delete(call)
    endTurn(hasFailed)
  })
}
