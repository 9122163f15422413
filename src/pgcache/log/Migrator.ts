/**
 * `PgCache`'s option `migrate`: runs the migration, which installs the triggers that log a table's changes, for each
 * table whose rows in the catalog have changed since its last migration. A declaration (a `Rule`) is one table as the
 * user has listed it.
 *
 * A **pass** reads the catalog, and then migrates the tables that are due. One runs at the layer's start, after each
 * confirmation (the query for changes that precedes a hit) that has found another catalog, and every few seconds while
 * somebody reads, since no confirmation shows a new index. A pass that leaves work undone is repeated for about a
 * minute, even if nobody reads.
 *
 * - **It never queues behind a long transaction**, since each writer of the table would queue behind it. A table waits
 *   until the transactions that held it in the last pass have ended.
 * - **Each table backs off**, also after a success, until its shape changes. So two programs that disagree about a
 *   function replace it once a minute at worst.
 * - **One table's trouble stays its own.** If the statement for several fails, each gets one.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import type * as Scope from "effect/Scope"
import type { ClientContext } from "../../core/backend/ClientContext.ts"
import { warnOnce } from "../../core/backend/WarningLog.ts"
import { type Connection, driverErrorOf, hasCode, type Pool } from "../../tables/connection/Pool.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import * as Session from "../../tables/connection/Session.ts"
import { timeLimits } from "../../tables/connection/TimeLimits.ts"
import { describe, type Rule } from "../../tables/declare/Rule.ts"
import * as Migration from "../sql/LogMigration.ts"
import type { Names } from "../sql/LogNames.ts"
import * as Survey from "../sql/Survey.ts"

/** In milliseconds. Tests change them. */
export const limits = {
  /** How long the layer's start waits for the first pass. */
  start: 3000,
  /** The time between two passes while somebody reads. */
  interval: 5000,
  /** The pause after a first attempt, which doubles up to the longest. */
  firstPause: 250,
  longestPause: 60_000,
  /** A statement's connection counts as silent after this. The migration waits a minute for each lock. */
  statement: 600_000
}

/** A pass that has left work undone is repeated up to so many times. After that, only reads begin passes. */
const maxRepeats = 8

/** The random part keeps processes that have started together from acting together. */
const pauseAfter = (attempts: number) =>
  Math.min(limits.firstPause * 2 ** (attempts - 1), limits.longestPause) * (0.75 + Math.random() / 4)

/**
 * Whether the server has refused a statement, and can take another. That is any SQLSTATE but those of a broken
 * connection (08), of exhausted resources (53), and of a shutdown (57P).
 */
const isStatementError = (error: unknown) => hasCode(error, /^(?!08|53|57P)(?:\d\w|P0|XX)\w{3}$/)

const causes = {
  missing: "it does not exist: create it, or correct its name or the search_path. Hits then begin by themselves",
  foreign:
    "the layer's role does not own it, so migrate leaves it alone: run the SQL of PgCache.migration as its owner",
  disabled:
    "one of its triggers is disabled, which migrate leaves alone: enable it, or run the SQL of PgCache.migration",
  held: "its migration waits for the end of a long transaction. Hits then begin by themselves",
  other:
    "its triggers do not work, although the migration has run: run the SQL of PgCache.migration of your newest release"
}

/** What the layer remembers of a declaration. */
class Progress {
  /** The hash of its table's partitions, columns, indexes and constraints. A new shape gets a new `Progress`. */
  shape: string | undefined
  /** The hash of what was installed when the last successful migration began. While it holds, none is due. */
  hashBeforeMigration: string | undefined
  attempts = 0
  /** Whether the last attempt has failed, and whether the last pass has found a cause that no waiting fixes. */
  hasFailed = false
  isStuck = false
  /** When the last attempt ended, and when the next may begin, by the monotonic clock. */
  endedAt = -Infinity
  nextAt = 0
  /** The transactions that held the table in the last pass, if that looked, and since when it has been held. */
  holders: ReadonlySet<string> | undefined
  heldSince: number | undefined
}

/**
 * The cause to report if a table's triggers do not work. It is undefined while they may soon. An `obstacle` is a cause
 * for which the layer must not migrate the table at all.
 */
const causeOf = (obstacle: Survey.Table["obstacle"] | undefined, isDue: boolean, progress: Progress, now: number) => {
  if (obstacle) return obstacle
  // Most transactions end soon, so one that holds the migration up is reported only after a while.
  if (isDue) return now - (progress.heldSince ?? now) < limits.interval ? undefined : "held"
  // The migration has run, but a confirmation shows that up to a second late.
  return now - progress.endedAt < limits.interval ? undefined : "other"
}

interface DueTable {
  readonly rule: Rule
  readonly progress: Progress
  readonly installed: string
}

class Migrator {
  readonly #context: ClientContext
  readonly #pool: Pool
  readonly #session: Session.Session
  readonly #names: Names
  readonly #rules: ReadonlyArray<Rule>
  readonly #run: <A>(work: Effect.Effect<A>) => Fiber.Fiber<A>
  readonly #progress = new Map<string, Progress>()
  #running: Fiber.Fiber<unknown> | undefined
  #timer: ReturnType<typeof setTimeout> | undefined
  #repeats = 0
  /** The `broken` list of the last confirmation, and the time from which even an unchanged list begins a pass. */
  #broken: ReadonlyArray<Rule> | undefined
  #checksAt = 0
  #isClosed = false
  /** Whether the last pass has found that a table does not exist. */
  #isTableMissing = false

  /** `run` runs an effect that belongs to no caller. */
  constructor(
    context: ClientContext,
    pool: Pool,
    { names, rules, timeout }: { readonly names: Names; readonly rules: ReadonlyArray<Rule>; readonly timeout: number },
    run: <A>(work: Effect.Effect<A>) => Fiber.Fiber<A>
  ) {
    this.#context = context
    this.#pool = pool
    this.#session = Session.make(pool, () => timeout)
    this.#names = names
    this.#rules = rules
    this.#run = run
  }

  passWithin(millis: number): Effect.Effect<unknown> {
    return Effect.suspend(() => Effect.exit(RealTime.joinWithin(this.#begin([]), millis)))
  }

  /** A program often creates its tables between the layer's start and its first read, which can then hit at once. */
  beforeFirstConfirmation(): Effect.Effect<unknown> {
    return this.#isTableMissing ? this.passWithin(timeLimits.startup) : Effect.void
  }

  /** Waits for a pass, and says whether these declarations are migrated, or soon will be. */
  fixes(broken: ReadonlyArray<Rule>, millis: number): Effect.Effect<boolean> {
    const isFixed = (progress: Progress | undefined) => progress?.isStuck === false && !progress.hasFailed
    return Effect.map(this.passWithin(millis), () => broken.every(({ name }) => isFixed(this.#progress.get(name))))
  }

  /** Takes the declarations whose triggers do not work. The list is a new object whenever the catalog has changed. */
  onConfirmation(broken: ReadonlyArray<Rule>): void {
    if (this.#running !== undefined || (broken === this.#broken && RealTime.now() < this.#checksAt)) return
    if (broken !== this.#broken) this.#repeats = 0
    this.#broken = broken
    this.#begin(broken)
  }

  /** Gives up a running migration, whose finished steps stay. */
  close(): Fiber.Fiber<unknown> {
    this.#isClosed = true
    clearTimeout(this.#timer)
    return this.#run(this.#running === undefined ? Effect.void : Fiber.interrupt(this.#running))
  }

  #begin(broken: ReadonlyArray<Rule>): Fiber.Fiber<unknown> {
    if (this.#running !== undefined) return this.#running
    clearTimeout(this.#timer)
    const pass = this.#isClosed ? Effect.succeed(true) : this.#pass(broken)
    const fiber = this.#run(Effect.catch(pass, (error) => Effect.as(this.#failed(error), false)))
    this.#running = fiber
    fiber.addObserver((exit) => {
      this.#running = undefined
      this.#checksAt = RealTime.now() + limits.interval
      if (Exit.isSuccess(exit) && exit.value) this.#repeats = 0
      else if (!this.#isClosed && this.#repeats < maxRepeats) {
        this.#timer = setTimeout(() => this.#begin([]), pauseAfter(++this.#repeats))
        // Some runtimes give a number.
        this.#timer.unref?.()
      }
    })
    return fiber
  }

  /** Says whether no work is left. It warns only of the `broken` declarations, since the others' reads may hit. */
  #pass(broken: ReadonlyArray<Rule>): Session.Query<boolean> {
    return Effect.gen({ self: this }, function* () {
      const rows = yield* this.#session<Survey.Table>(Survey.tables(this.#names, this.#rules))
      const [tables, now] = [new Map(rows.map((row) => [row.name, row])), RealTime.now()]
      const due: Array<DueTable> = []
      this.#isTableMissing = rows.some(({ obstacle }) => obstacle === "missing")
      for (const rule of this.#rules) {
        const { installed = "", obstacle, shape } = tables.get(rule.name) ?? {}
        const known = this.#progress.get(rule.name)
        const progress = known !== undefined && known.shape === shape ? known : Object.assign(new Progress(), { shape })
        this.#progress.set(rule.name, progress)
        const isDue = obstacle === null && progress.hashBeforeMigration !== installed
        if (isDue) due.push({ rule, progress, installed })
        const cause = causeOf(obstacle, isDue, progress, now)
        progress.isStuck = cause !== undefined && cause !== "held"
        if (cause === undefined || !broken.includes(rule)) continue
        yield* warnOnce(
          this.#context,
          `GhostDB PgCache: reads of ${describe(rule)} run their loads, because ${causes[cause]}`
        )
      }
      yield* this.#migrate(yield* this.#withoutLongLocks(due.filter(({ progress }) => now >= progress.nextAt)))
      const isMigrated = ({ installed, progress }: DueTable) => progress.hashBeforeMigration === installed
      return !this.#isTableMissing && due.every(isMigrated)
    })
  }

  /**
   * Leaves out each table that may be locked by a long transaction: one that held it in the last pass too, or any
   * transaction if the last pass did not look.
   */
  #withoutLongLocks(due: ReadonlyArray<DueTable>): Session.Query<ReadonlyArray<DueTable>> {
    if (due.length === 0) return Effect.succeed(due)
    return Effect.map(this.#session<Survey.Holder>(Survey.holders(due.map(({ rule }) => rule))), (rows) => {
      const byName = Map.groupBy(rows, ({ name }) => name)
      return due.filter(({ progress, rule }) => {
        const holders = new Set(byName.get(rule.name)?.map(({ transaction }) => transaction))
        const isFree = progress.holders === undefined ? holders.size === 0 : holders.isDisjointFrom(progress.holders)
        progress.holders = isFree ? undefined : holders
        progress.heldSince = isFree ? undefined : (progress.heldSince ?? RealTime.now())
        return isFree
      })
    })
  }

  #migrate(due: ReadonlyArray<DueTable>): Effect.Effect<void> {
    if (due.length === 0) return Effect.void
    const rules = due.map(({ rule }) => rule)
    const end = (hasSucceeded: boolean) => {
      for (const { installed, progress } of due) {
        if (hasSucceeded) progress.hashBeforeMigration = installed
        progress.hasFailed = !hasSucceeded
        progress.endedAt = RealTime.now()
        progress.nextAt = progress.endedAt + pauseAfter(++progress.attempts)
      }
    }
    return Effect.matchEffect(this.#send(Migration.up(this.#names, rules, { sparesDisabled: true })), {
      onSuccess: () => Effect.sync(() => end(true)),
      onFailure: (error) => {
        if (due.length > 1 && isStatementError(error))
          return Effect.forEach(due, (one) => this.#migrate([one]), { discard: true })
        end(false)
        return this.#failed(error)
      }
    })
  }

  /** Sends a statement in autocommit mode, so that it commits after each table, and no lock waits for the process. */
  #send(statement: string): Session.Query<unknown> {
    let connection: Connection | undefined
    const sent = Effect.flatMap(this.#pool, (own) => {
      connection = own
      return Effect.interruptible(own.run(statement))
    }).pipe(Effect.scoped, Effect.uninterruptible)
    // `abandon` gives the connection up, and answers "leave" if its query must be left running, as without a pool.
    const giveUp = (fiber: Fiber.Fiber<unknown, unknown>) =>
      Effect.sync(() => {
        if (fiber.pollUnsafe() === undefined && connection?.abandon() !== "leave") fiber.interruptUnsafe()
      })
    return Effect.acquireUseRelease(
      Effect.forkDetach(sent),
      (fiber) => RealTime.joinWithin(fiber, limits.statement),
      giveUp
    ).pipe(Effect.filterOrFail(Option.isSome, () => Session.noAnswerIn(limits.statement)))
  }

  /** Warns of a refused statement. An outage is reported by the confirmations instead. */
  #failed(error: unknown): Effect.Effect<void> {
    if (!isStatementError(error)) return Effect.void
    const reason = String(Object(driverErrorOf(error)).message).replace(/^GhostDB PgCache: /, "")
    return warnOnce(this.#context, `GhostDB PgCache: the option migrate has failed, and tries again later: ${reason}`)
  }
}

/** Runs the first pass, and waits a moment for it. */
export const make = (...parts: ConstructorParameters<typeof Migrator>): Effect.Effect<Migrator, never, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.sync(() => new Migrator(...parts)),
    (migrator) => RealTime.joinWithin(migrator.close(), timeLimits.startup)
  ).pipe(Effect.tap((migrator) => migrator.passWithin(limits.start)))
