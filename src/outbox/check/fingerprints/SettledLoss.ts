/**
 * Tells a starting `Outbox.layer` whether the last loss has been dealt with. A loss is a trigger's failure to record a
 * changed row. All open transactions are then in doubt, since any may commit that change, and the tables' cache entries
 * are invalidated whenever one ends (`InDoubt.ts`). The loss is settled once all have ended. But the database remembers
 * it for good, so each start would otherwise doubt whichever transactions are open just then.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import type { Backend } from "../../../core/backend/Backend.ts"
import * as Fibers from "../../../core/runtime/Fibers.ts"
import * as RealTime from "../../../tables/connection/RealTime.ts"
import { timeLimits } from "../../../tables/connection/TimeLimits.ts"
import type { Rule } from "../../../tables/declare/Rule.ts"
import type { Installation } from "../Installation.ts"
import { tableStatesOf } from "./DatabaseFingerprints.ts"

const withoutInDoubt = (installation: Installation): Installation => ({ ...installation, inDoubt: undefined })

/**
 * Gives a function that removes an installation's in-doubt transactions, if they are those of a loss that was settled
 * at the start. A table's first fingerprint, a hash in the cache, covers the loss and those transactions. So the loss
 * was settled if the cache has the hash for it without any. A cache that does not answer in time proves nothing, which
 * costs a few invalidations.
 */
export const make = Effect.fnUntraced(function* (
  backend: Backend,
  rules: ReadonlyArray<Rule>,
  atStart: Installation,
  trustsRestarts: boolean
): Effect.fn.Return<(installation: Installation) => Installation, never, Scope.Scope> {
  const fingerprints = tableStatesOf(rules, withoutInDoubt(atStart), trustsRestarts).flatMap(({ fingerprints }) =>
    fingerprints.slice(0, 1)
  )
  const values = new Map(fingerprints.map(({ key, value }) => [key, value]))
  const hasFingerprint = Effect.map(
    Effect.suspend(() => backend.getMany([...values.keys()], { fresh: true })),
    (reads) =>
      [...values.values()].some((value, at) => {
        const read = reads[at]
        return (
          read !== undefined && Result.isSuccess(read) && read.success._tag === "Hit" && read.success.value === value
        )
      })
  )
  const isSettled =
    atStart.inDoubt === undefined ||
    Option.contains(yield* RealTime.joinWithin(yield* Fibers.forkScoped(hasFingerprint), timeLimits.startup), true)
  return (one) => (isSettled && one.lastLoss?.at === atStart.lastLoss?.at ? withoutInDoubt(one) : one)
})
