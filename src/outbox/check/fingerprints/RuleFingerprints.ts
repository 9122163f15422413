/**
 * Makes up for the changes that the rules of `Outbox.rule` have missed, as by a restore or a failed trigger. A rule
 * maps a changed row to any keys or tags, so there is nothing to invalidate all its entries by. The outbox therefore
 * begins a fault epoch: it raises a number, after which every value that was loaded under a lower one is loaded again.
 *
 * Changes may be missed while no process runs. So each rule has a **fingerprint** in the cache: a hash of what would
 * show a missed change, such as the server's identity and the time of the last trigger failure. A process that computes
 * another hash begins an epoch, and stores it with the new hash. The other processes adopt that epoch, and begin none.
 *
 * An `Installation` is what one periodic check has found in the database.
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Result from "effect/Result"
import * as Semaphore from "effect/Semaphore"
import * as NodeKeeper from "../../../cache/epochs/NodeKeeper.ts"
import type { Backend } from "../../../core/backend/Backend.ts"
import * as Batch from "../../../core/backend/Batch.ts"
import * as ReservedKeys from "../../../core/backend/ReservedKeys.ts"
import * as Service from "../../../core/backend/Service.ts"
import { isRecord } from "../../../core/model/JsonCodec.ts"
import * as Ledger from "../../../core/model/Ledger.ts"
import { Ttl } from "../../../core/model/Ttl.ts"
import * as Fibers from "../../../core/runtime/Fibers.ts"
import * as Later from "../../../core/runtime/Later.ts"
import * as RealTime from "../../../tables/connection/RealTime.ts"
import type { Rule } from "../../../tables/declare/Rule.ts"
import type { Health } from "../Health.ts"
import type { Installation } from "../Installation.ts"
import { changeOf, hash, historyOf, recoveryOf } from "./DatabaseFingerprints.ts"

/** The pause after the cache has failed, in milliseconds. */
const retryDelay = 200

/**
 * Fingerprints are read this often, in milliseconds, so that a full server does not evict them. A rule that fails again
 * and again also begins only one fault epoch in this time.
 */
const interval = 60_000

const message =
  "the rules may have missed changes, so all values that were loaded before are loaded again. With declared tables, only their own values are"

/**
 * A fingerprint's stored JSON: the hash (`state`), PostgreSQL's last `recovery`, and the fault epoch (`era`). The
 * recovery is outside the hash because a clean restart makes the server forget it, which must not count as a change.
 */
interface Stored {
  readonly state: string
  readonly recovery?: string | undefined
  readonly era: number
}

const isStored = (json: unknown): json is Stored =>
  isRecord(json) && typeof json.state === "string" && Number.isSafeInteger(json.era)

const differs = (stored: Stored | undefined, state: string | undefined, recovery: string | undefined) =>
  stored !== undefined && (stored.state !== state || (recovery !== undefined && stored.recovery !== recovery))

/**
 * When to begin a fault epoch: if a stored fingerprint `"differs"`, also if one is `"missing"` (once this process has
 * seen a change itself), or `"always"`.
 */
type Condition = "differs" | "missing" | "always"

export interface Settings {
  /** Only those of `Outbox.rule`. */
  readonly rules: ReadonlyArray<Rule>
  /** The back end of the cache client, which must not fail open. */
  readonly backend: Backend
  readonly health: Health
  readonly installation: Installation
  /** The user's option to keep entries over a clean restart of PostgreSQL. */
  readonly trustsRestarts: boolean
}

/** Follows the checks until the scope closes. `start` makes the first attempt to compare the fingerprints. */
export const make = Effect.fnUntraced(function* ({ backend, health, installation, rules, trustsRestarts }: Settings) {
  const clock = yield* Clock.Clock
  const contexts = rules.map(({ client }) => (client === undefined ? backend : Service.backendOf(client)).context)
  /** The fault epochs of each cache client that the rules invalidate. */
  const epochsOfClients = [...new Set(contexts)].flatMap((context) => NodeKeeper.use(context) ?? [])
  const keys = rules.map(({ name }) => ReservedKeys.ofOutbox(`rule/${name}`))
  /**
   * A trigger's failure (`lastLoss`) does not name its transaction, which may commit the missed change later. So all
   * transactions that were open when the failure was found are `inDoubt`: those with ids `below` a bound. Their `open`
   * count is in the hash, which thus changes whenever one ends.
   *
   * If the stored fingerprints show at this process's start that no transaction is in doubt any more, the failed one
   * has ended. `settledLoss` is then the time of that failure, for which open transactions no longer count.
   */
  let settledLoss: number | undefined
  /** Each rule's hash. `history` changes when the database may have lost commits, as by a restore. */
  const statesOf = (found: Installation) => {
    const { below, open } = (found.lastLoss?.at === settledLoss ? undefined : found.inDoubt) ?? {}
    const history = historyOf(found, trustsRestarts)
    return rules.map(({ name }) => hash([history, found.lastLoss?.at, below, open, found.broken.includes(name)]))
  }

  let latest = installation
  /** The comparison that is due. Until it is done, this process's loaded entries miss. */
  let pending: { readonly condition: Condition } | undefined
  let resumeHits: ReadonlyArray<() => void> = []
  const schedule = (condition: Condition) => {
    if (pending === undefined) resumeHits = epochsOfClients.map((epochs) => epochs.hideLocally(Ledger.everything))
    pending = { condition: pending?.condition === "always" ? "always" : condition }
  }
  const finish = () => {
    pending = undefined
    for (const end of resumeHits) end()
  }
  yield* Effect.addFinalizer(() => Effect.sync(finish))

  /** Adopts the highest stored fault epoch, or begins one above all that the processes have begun. It gives that. */
  const adoptEpoch = Effect.fnUntraced(function* (stored: ReadonlyArray<Stored | undefined>, beginsNew: boolean) {
    if (beginsNew)
      for (const epochs of epochsOfClients) yield* epochs.catchUp(clock.currentTimeMillisUnsafe()) ?? Effect.void
    const highestStored = Math.max(0, ...stored.map((fingerprint) => fingerprint?.era ?? 0))
    const highest = Math.max(highestStored, ...epochsOfClients.map(({ latest }) => latest))
    const epoch = beginsNew ? Ledger.epochAfter(highest, clock.currentTimeMillisUnsafe()) : highestStored
    // The epoch applies to all keys, since a rule may have named any.
    for (const epochs of epochsOfClients) epochs.adopt(new Map([[Ledger.everything, epoch]]))
    return epoch
  })

  let isFirstComparison = true
  /** Compares the stored fingerprints with the latest check, and begins a fault epoch if changes may be missed. */
  const reconcile = Effect.gen(function* () {
    const [task, found] = [pending, latest]
    const reads = yield* Effect.fromResult(Result.all(yield* backend.getMany(keys, { fresh: true })))
    const stored = reads.map((read) => (read._tag === "Hit" && isStored(read.value) ? read.value : undefined))
    const recovery = recoveryOf(found, trustsRestarts)
    const anyDiffers = (states: ReadonlyArray<string>) => stored.some((one, at) => differs(one, states[at], recovery))
    if (isFirstComparison && !anyDiffers(statesOf({ ...found, inDoubt: undefined }))) settledLoss = found.lastLoss?.at
    isFirstComparison = false

    const states = statesOf(found)
    const isMissed =
      task !== undefined &&
      (task.condition === "always" ||
        anyDiffers(states) ||
        (task.condition === "missing" && stored.includes(undefined)))
    const epoch = yield* adoptEpoch(stored, isMissed)
    if (isMissed) yield* health.warn(message, rules.map(({ name }) => name).join(", "))

    const entries = [...Batch.zip(keys, states)].flatMap(([key, state], at) =>
      isMissed || stored[at] === undefined ? { key, value: { state, recovery, era: epoch }, ttl: Ttl.forever } : []
    )
    if (pending === task) finish()
    // A fingerprint that is not stored costs the next process another fault epoch.
    if (entries.length > 0) yield* backend.put(entries)
  })

  const [isUnfinished, hasRejected] = [yield* Latch.make(), yield* Latch.make()]
  const settle = Semaphore.makeUnsafe(1).withPermits(1)(
    Effect.catchCause(reconcile, (cause) =>
      pending === undefined || Cause.hasInterruptsOnly(cause)
        ? Effect.void
        : Effect.andThen(
            health.warn("the rules' fingerprints cannot be compared", Cause.pretty(cause)),
            isUnfinished.open
          )
    )
  )
  // A change record that is rejected, because it would only fail again, is a missed change too.
  health.onRejected(() => Later.open(hasRejected))
  const pause = Effect.sleep(interval)
  // The loops retry a failed comparison, begin an epoch after a rejected record, and compare periodically.
  const loops: ReadonlyArray<Effect.Effect<unknown>> = [
    Effect.all([isUnfinished.await, RealTime.sleep(retryDelay), isUnfinished.close, settle]),
    Effect.all([hasRejected.await, hasRejected.close, Effect.sync(() => schedule("always")), settle, pause]),
    Effect.andThen(pause, settle)
  ]
  for (const loop of loops) yield* Fibers.forkScoped(Effect.withTracerEnabled(Effect.forever(loop), false))
  schedule("differs")

  return {
    start: settle,
    onChecked: (found: Installation): Effect.Effect<void> =>
      Effect.suspend(() => {
        const [change, before] = [changeOf(latest, found, trustsRestarts), latest]
        latest = found
        const recovery = recoveryOf(found, trustsRestarts)
        const isSame =
          statesOf(found).join() === statesOf(before).join() &&
          (recovery === undefined || recovery === recoveryOf(before, trustsRestarts))
        if (isSame && change !== "rewound") return Effect.void
        // The change is "in place" (the earlier database was gone when this one came, so another process's new epoch
        // will do), "moved" (this process may have cached old rows even after that), or "rewound" (commits are lost).
        schedule(change === "in place" ? "missing" : "always")
        return Effect.asVoid(settle)
      })
  }
})
