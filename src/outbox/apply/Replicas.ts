/**
 * Asks the database's replicas which change records (the triggers' log of changed rows) they have, and with them the
 * changed rows. Until a replica has a record, a load from it could store the old row again.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import { timeLimits } from "../../tables/connection/TimeLimits.ts"
import type { Health } from "../check/Health.ts"
import { keyText, type PrimaryKey } from "./ChangeRecord.ts"
import type { Records } from "./Records.ts"

/**
 * The resulting function gives a record one digit for each replica: 1 if the replica has it. With `isUrgent`, a replica
 * that does not answer in time counts as lacking them all.
 */
export type CheckReplicas = (
  keys: ReadonlyArray<PrimaryKey>,
  isUrgent: boolean
) => Effect.Effect<(key: PrimaryKey) => string>

/** What a replica counts as having if it has not answered. It is told from an empty answer by its identity. */
const nothing: ReadonlySet<string> = new Set()

/**
 * A replica whose last answer is overdue or has failed is suspect: it gets one query at a time, and no caller waits for
 * it longer than `timeLimits.replica`.
 */
const checkerOf = (replica: () => Records, index: number, health: Health, scope: Scope.Scope) => {
  let isSuspect = false
  let running = 0
  return Effect.fnUntraced(function* (
    keys: ReadonlyArray<PrimaryKey>,
    isUrgent: boolean
  ): Effect.fn.Return<ReadonlySet<string>> {
    const wasSuspect = isSuspect
    if (wasSuspect && running > 0) return nothing
    running++
    const answer = yield* replica()
      .present(keys)
      .pipe(
        Effect.map((present) => new Set(present.map(keyText))),
        Effect.catchCause((cause) => Effect.as(health.failed("a replica cannot be read", cause, `${index}`), nothing)),
        Effect.tap((present) =>
          Effect.sync(() => {
            running--
            isSuspect = present === nothing
          })
        ),
        Fibers.forkIn(scope)
      )
    if (!isUrgent && !wasSuspect) return yield* Fiber.join(answer)
    const present = yield* RealTime.joinWithin(answer, timeLimits.replica)
    // A single slow answer is tolerated. The replica becomes suspect once its unanswered queries pile up.
    if (Option.isNone(present) && running > 1) isSuspect = true
    return Option.getOrElse(present, () => nothing)
  })
}

export const make = (replicas: ReadonlyArray<() => Records>, health: Health, scope: Scope.Scope): CheckReplicas => {
  if (replicas.length === 0) return () => Effect.succeed(() => "")
  const checkers = replicas.map((replica, index) => checkerOf(replica, index, health, scope))
  return (keys, isUrgent) =>
    Effect.map(
      Effect.forEach(checkers, (ask) => ask(keys, isUrgent), { concurrency: "unbounded" }),
      (answers) => (key) => answers.map((present) => (present.has(keyText(key)) ? "1" : "0")).join("")
    )
}
