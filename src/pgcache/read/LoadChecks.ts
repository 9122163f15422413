/**
 * Checks that a query's load has had no input but its key and its SQL statements. Its `recording` has its statements
 * and waits, and its `spy` the services that it has read. Any other input is a **refusal**: a reason not to store the
 * result, which `tables/Refusal.ts` explains to the user. It has two strengths:
 *
 * - `load.refuse` also refuses the **outer** loads, those of the queries that have called this one.
 * - `load.keepPrivate` refuses only this load. An outer query may be stored all the same, if it has the option `ttl`,
 *   which allows for the clock, or `reads`, by which the user declares the rows, or if it owns the transaction.
 */
import * as Exit from "effect/Exit"
import * as Callers from "../../tables/observe/Callers.ts"
import type { Recording, Unseen } from "../../tables/observe/Recording.ts"
import * as Refusal from "../../tables/Refusal.ts"
import * as Parsed from "../../tables/text/Parsed.ts"
import { withoutComments } from "../../tables/text/Tokens.ts"
import * as Deadlines from "./Deadlines.ts"
import type { AnyCall } from "./QueryCall.ts"
import type { Load } from "./QueryLoad.ts"
import * as StoreReads from "./StoreReads.ts"

/** Applies the refusals that show when the function has ended, and says whether its result may still be stored. */
export const apply = (call: AnyCall, load: Load, recording: Recording, exit: Exit.Exit<unknown, unknown>): boolean => {
  const { refusal, statements } = recording
  const hasFailed = Exit.isFailure(exit)
  // Without a position in PostgreSQL's log of changes, the result cannot be checked against later ones.
  const isOutage = load.position === undefined
  refuseChangedKey(call, load)
  // `isUnguarded` keeps a result from being stored, but unlike `refuse` lets concurrent callers share it. The failing
  // statement would otherwise reach a database in trouble once for each of them.
  if (hasFailed && refusal?.reason === "failed_statement") load.isUnguarded = true
  else if (refusal !== undefined) load.refuse(refusal)
  if (mayHaveOthersBatch(call, load, recording)) load.refuse(Refusal.make("unseen/loader"))
  // Usually a statement's plan shows that it writes. Where no plans are asked for, its text has to.
  const getsPlans = !hasFailed && !isOutage
  if (!getsPlans && statements.some(({ text }) => Parsed.of(text).mayWrite)) load.refuse(Refusal.make("writes"))
  const ownRefusal = ownRefusalOf(call, load, recording)
  if (ownRefusal !== undefined) load.keepPrivate(ownRefusal)
  // The result ends at the first future time in its rows, since the function may have compared that with the clock.
  Deadlines.apply(call, load, recording, exit)
  // These need no report. Other callers lack the settings of an outer transaction, and an outage leaves rows unknown.
  if (recording.isInOuterTransaction || (isOutage && !call.query.hasReads)) load.keepPrivate()
  load.isTimed ||= recording.readsClock
  call.tally.hasShownStatement ||= statements.length > 0
  return getsPlans && !load.isPrivate
}

/** Refuses a load during which a part of its key has changed: a service that it has read, or an argument. */
const refuseChangedKey = (call: AnyCall, load: Load): void => {
  const changedService = load.spy?.end()
  call.refreshKey()
  if (changedService !== undefined)
    load.refuse(Refusal.make("mutated", StoreReads.describe(call.query, changedService)))
  if (!call.query.hasArgs && !call.hasSameArguments()) load.refuse(Refusal.make("mutated", "an argument"))
}

/** Whether a batch, as of a DataLoader, may have answered the load with another caller's `AsyncLocalStorage`. */
const mayHaveOthersBatch = ({ context, query }: AnyCall, { spy }: Load, { beganAt, hasUnseenPromise }: Recording) =>
  hasUnseenPromise && spy !== undefined && StoreReads.hasReadOtherStore(query, beganAt, spy.read, context)

/** A refusal that concerns this load alone. */
const ownRefusalOf = (call: AnyCall, { spy, tags }: Load, recording: Recording): Refusal.Refusal | undefined => {
  const { query, tally } = call
  if (tags.size === 0 && returnsAtOnce(call, recording)) return Refusal.make("no_statement")
  if (recording.readsClock && !query.hasTtl) return Refusal.make("time", "Effect's clock")
  if (recording.unseen !== undefined && !query.hasReads)
    return refusalOfWait(recording.unseen, tally.hasShownStatement || recording.statements.length > 0)
  return spy?.readsRandom ? Refusal.make("random") : undefined
}

/**
 * Whether an async function has returned without a statement and without waiting for I/O, as for an empty list of ids.
 * An unwrapped PGlite looks the same, since it runs in the process. So the program must be known to wrap its driver.
 */
const returnsAtOnce = ({ tally }: AnyCall, { hasAwaitedInput, statements, unseen }: Recording): boolean =>
  unseen?.kind === "unseen/promise" &&
  statements.length === 0 &&
  !hasAwaitedInput &&
  (Callers.hasWrappedDrivers() || tally.hasShownStatement)

/** The refusal for an unobserved wait. It quotes a statement only up to its first literal, which may be personal. */
const refusalOfWait = ({ after, kind }: Unseen, hasShownStatement: boolean): Refusal.Refusal => {
  if (kind === "unseen/promise" && !hasShownStatement) return Refusal.make("unseen/pool")
  const start =
    after &&
    withoutComments(after)
      .split(/['$]|\b\d/, 1)[0]
      ?.replace(/\s+/g, " ")
      .trim()
      .slice(0, 80)
  return Refusal.make(kind, start === undefined ? "before its first statement" : `after its statement "${start} …"`)
}

/** Hands the findings of a load that is not stored to the outer loads, which then judge them as their own. */
export const passRecordingOut = ({ outer, query }: AnyCall, load: Load, recording: Recording): void => {
  load.lacksOwnTags = recording.statements.length > 0 || recording.readsClock
  for (const other of outer) {
    if (other.recording?.isOpen !== true) continue
    for (const sent of recording.statements) other.recording.statements.push(sent)
    for (const table of load.tables) other.tables.add(table)
    other.recording.clockReads += recording.clockReads
    if (!query.hasReads) other.recording.unseen ??= recording.unseen
    if (other.spy !== undefined) other.spy.readsRandom ||= load.spy?.readsRandom === true
  }
}
