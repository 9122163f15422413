/**
 * Tells a layer that starts whether an earlier one has already outwaited the suspects of the last lost note. The
 * database remembers a loss for good, so each start would otherwise suspect whichever transactions are open just then.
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
import { tableStatesOf } from "./DatabaseMarks.ts"

const withoutSuspects = (installation: Installation): Installation => ({ ...installation, suspects: undefined })

/**
 * Gives a function that removes an installation's suspects, if they are those of a loss that was settled at the start.
 * It was if the cache has a table's first mark for that loss without suspects. A cache that does not answer in time
 * proves nothing, which costs a few invalidations.
 */
export const make = Effect.fnUntraced(function* (
  backend: Backend,
  rules: ReadonlyArray<Rule>,
  atStart: Installation,
  trustsRestarts: boolean
): Effect.fn.Return<(installation: Installation) => Installation, never, Scope.Scope> {
  const marks = tableStatesOf(rules, withoutSuspects(atStart), trustsRestarts).flatMap(({ marks }) => marks.slice(0, 1))
  const values = new Map(marks.map(({ key, value }) => [key, value]))
  const hasMark = Effect.map(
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
    atStart.suspects === undefined ||
    Option.contains(yield* RealTime.joinWithin(yield* Fibers.forkScoped(hasMark), timeLimits.startup), true)
  return (one) => (isSettled && one.lastLoss?.at === atStart.lastLoss?.at ? withoutSuspects(one) : one)
})
