/**
 * `PgCache`'s option `audit`, for tests: `Loads.ts` checks what each load has read, and `Hits.ts` compares each hit
 * with fresh loads. A finding is a defect of its read. The layer dies with it again when it closes, since the program
 * under test may have caught the first defect, as an HTTP server does.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Scope from "effect/Scope"
import * as DriverTransactions from "../../cache/context/DriverTransactions.ts"
import * as Transaction from "../../cache/transactions/Transaction.ts"
import type { Content } from "../memory/Memory.ts"
import type { AnyCall, Auditor } from "../read/QueryCall.ts"
import * as Dates from "./Dates.ts"
import * as Hits from "./Hits.ts"
import * as Loads from "./Loads.ts"
import * as Reports from "./Reports.ts"

/** The defect at the layer's end lists at most this many findings. */
const maxShownFindings = 10

/**
 * `sharesConnections` says whether the layer queries on the application's own connection, as with a PGlite.
 * `hasDriverOption` says whether the layer was given a `driver`, instead of an SQL client of Effect.
 */
export const make = Effect.fnUntraced(function* (
  sharesConnections: () => boolean,
  hasDriverOption: boolean
): Effect.fn.Return<Auditor, never, Scope.Scope> {
  /** When each result was stored, in milliseconds since 1970. */
  const storedAt = new WeakMap<Content, number>()
  const findings = new Set<string>()
  const raise = (report: string | undefined): Effect.Effect<void> => {
    if (report === undefined) return Effect.void
    findings.add(report)
    return Effect.die(new Error(report))
  }
  yield* Effect.addFinalizer(() =>
    findings.size === 0 ? Effect.void : Effect.die(new Error([...findings].slice(0, maxShownFindings).join("\n")))
  )
  const isChecked = ({ isOfAudit, query }: AnyCall) => query.isAudited && !isOfAudit
  const checkSetup = ({ cache, query }: AnyCall) =>
    cache.log === undefined
      ? Effect.void
      : Effect.flatMap(cache.log.setupError, (setupError) =>
          raise(setupError && Reports.notCached(query.name, setupError))
        )

  return {
    // A confirmation is the layer's query for new changes. On a shared connection it would wait for an open
    // transaction, which may be waiting for this caller.
    confirmationMayDeadlock: () => sharesConnections() && DriverTransactions.atLoadStart() !== undefined,
    aroundLoad: (call, load, effect) => {
      // A result from inside a transaction is never stored, so what it reads does not matter.
      if (!isChecked(call) || (Transaction.of(call.fiber.context) ?? DriverTransactions.of(call.fiber)) !== undefined)
        return effect
      // Only a query with a `ttl` may read the clock.
      const watched = call.query.hasTtl ? effect : Dates.detectClockReads(load, effect)
      const checked = Effect.flatMap(Effect.exit(watched), (exit) =>
        Exit.hasInterrupts(exit)
          ? exit
          : Effect.flatMap(Loads.check(call, load, Exit.isSuccess(exit), hasDriverOption), (report) =>
              Effect.andThen(raise(report), exit)
            )
      )
      return Effect.andThen(checkSetup(call), checked)
    },
    onRowsDerived: Loads.onRowsDerived,
    onStored: ({ clock }, content) => void storedAt.set(content, clock.currentTimeMillisUnsafe()),
    onHit: (call, entry) =>
      Effect.suspend(() => {
        if (!isChecked(call)) return Effect.void
        const at = storedAt.get(entry.content) ?? call.clock.currentTimeMillisUnsafe()
        return Effect.flatMap(Hits.check(call, entry, at), raise)
      })
  }
})
