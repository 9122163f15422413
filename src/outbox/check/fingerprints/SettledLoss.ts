/**
 * Tells a starting `Outbox.layer` whether the last loss has been dealt with. A loss is a trigger's failure to record a
 * changed row. All open transactions are then **in doubt**, since any may commit that change, and the tables' cache
 * entries are invalidated whenever one ends (`InDoubt.ts`). The loss is **settled** once all have ended. But the
 * database remembers it for good, so each start would otherwise doubt whichever transactions are open just then.
 *
 * The evidence is in the cache, which keeps **fingerprints** for each table: hashes of the database's state, whose
 * change invalidates the table's entries. The first of them covers the time of the last loss and the transactions in
 * doubt. So if the cache has the hash for "this loss, and none in doubt", some process has seen the loss settled.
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
 * An `Installation` is one reading of the database's state, and `atStart` is the layer's first. This gives a function
 * that removes the in-doubt transactions from a reading, if its last loss was already settled at the start. A cache
 * that does not answer in time proves nothing, which costs a few invalidations.
 */
export const make = Effect.fnUntraced(function* (
  backend: Backend,
  rules: ReadonlyArray<Rule>,
  atStart: Installation,
  trustsRestarts: boolean
): Effect.fn.Return<(installation: Installation) => Installation, never, Scope.Scope> {
  const ifSettled = tableStatesOf(rules, withoutInDoubt(atStart), trustsRestarts).flatMap(({ fingerprints }) =>
    fingerprints.slice(0, 1)
  )
  const values = new Map(ifSettled.map(({ key, value }) => [key, value]))
  // The loss is that of the whole database, so one table's fingerprint is proof enough.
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
