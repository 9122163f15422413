/**
 * The outbox's metrics and alarms. The gauges are worked out from how long ago the loops last reported, by a fiber that
 * waits for nothing but the clock. So they go bad by themselves when a loop hangs.
 *
 * Triggers write a change record for changed rows, and a rule maps a table's records to cache entries. One loop polls
 * for records, and another checks the installation: whether the triggers work, and which cache gets their records.
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Instrument from "../../core/runtime/Instrument.ts"
import { LogThrottle } from "../../core/runtime/LogThrottle.ts"
import { timeLimits } from "../../tables/connection/TimeLimits.ts"
import { describe, named, type Rule } from "../../tables/declare/Rule.ts"
import * as Names from "../declare/Names.ts"
import type { Installation } from "./Installation.ts"

/** The shortest pause between two checks of the installation, in milliseconds. */
export const checkInterval = 5000

/** For how many milliseconds a change record that is lost or rejected keeps the alarm on, so that a scrape sees it. */
const alarmTime = 60_000

/** A lost record is reported for this many milliseconds, since no process may have been running when it was lost. */
const lossReportWindow = 86_400_000

export interface Health {
  /** `ages` has the age of each rule's oldest record, in seconds. */
  readonly polled: (ages: ReadonlyMap<string, number>) => Effect.Effect<void>
  readonly checked: (installation: Installation) => Effect.Effect<void>
  readonly count: (rule: string, outcome: "applied" | "postponed" | "rejected", rows: number) => Effect.Effect<void>
  /** Like {@link warn}, and counts an error. */
  readonly failed: (message: string, cause: Cause.Cause<unknown>, subject?: string) => Effect.Effect<void>
  /** Logs a message at most once a minute for each `subject`, such as a table or a node that only the detail names. */
  readonly warn: (message: string, detail: unknown, subject?: string) => Effect.Effect<void>
  /** Sets the one listener that is called whenever records are rejected, because they would only fail again. */
  readonly onRejected: (listener: () => void) => void
  /** Sets the one further condition under which all rules are unhealthy. */
  readonly unhealthyWhile: (condition: () => boolean) => void
  /** Keeps the gauges up to date until it is interrupted. */
  readonly watch: Effect.Effect<never>
}

const metricsOf = (rule: string) => {
  const labels = { "ghostdb.outbox.rule": rule }
  const records = (outcome: string) =>
    Instrument.counter("ghostdb.outbox.notes", "Recorded rows that this process has taken, by outcome", {
      ...labels,
      outcome
    })
  return {
    healthy: Instrument.gauge("ghostdb.outbox.healthy", "1 while all changes are recorded and applied in time", labels),
    lag: Instrument.gauge(
      "ghostdb.outbox.lag",
      "The age of the oldest change record that is not applied, in seconds",
      labels
    ),
    applied: records("applied"),
    postponed: records("postponed"),
    rejected: records("rejected")
  }
}

export const make = (rules: ReadonlyArray<Rule>, pollInterval: number): Effect.Effect<Health> =>
  Effect.map(Clock.Clock, (clock) => {
    const now = () => Fibers.now(clock)
    const queues = new Map(
      rules.map((rule) => {
        // Only a rule of `Outbox.table` has `kinds`. All such rules of one table share a queue, and so their metrics.
        const queue = rule.kinds === undefined ? rule.name : Names.queue(rule.name)
        return [queue, { ...metricsOf(queue), subject: describe(rule) }]
      })
    )
    const errors = Instrument.counter("ghostdb.outbox.errors", "Failed attempts to read or write the outbox")
    const startedAt = now()
    const alarmEnds = new Map<string, number>()
    let poll = { at: now(), ages: new Map() as ReadonlyMap<string, number> }
    let check = { at: now(), unserved: [] as ReadonlyArray<string> }
    let hasChecked = false
    let isUnhealthy = () => false
    let rejectionListener = () => {}
    let reportedLoss: number | undefined

    const throttle = new LogThrottle()
    const throttled = (log: typeof Effect.logWarning) => (message: string, detail: unknown, subject?: string) =>
      Effect.suspend(() =>
        throttle.admit(message, now(), subject) ? log(`GhostDB outbox: ${message}:`, detail) : Effect.void
      )
    const [warn, logError] = [throttled(Effect.logWarning), throttled(Effect.logError)]
    const alarmUntil = (rule: string, end: number) => alarmEnds.set(rule, Math.max(end, alarmEnds.get(rule) ?? end))

    /** The time by which a poll is overdue counts as lag, as a record may have waited that long. */
    const publish = Effect.fnUntraced(function* (at: number) {
      const mayBeHealthy = !isUnhealthy()
      for (const [rule, { healthy, lag, subject }] of queues) {
        const age = poll.ages.get(rule)
        const millis = Math.max(0, at - poll.at + (age === undefined ? -pollInterval : age * 1000))
        const isLate = millis > timeLimits.lag
        const isServed = !check.unserved.includes(rule) && at - check.at < pollInterval + timeLimits.check
        const isHealthy = mayBeHealthy && !isLate && isServed && at >= (alarmEnds.get(rule) ?? -Infinity)
        yield* Metric.update(lag, millis / 1000)
        yield* Metric.update(healthy, isHealthy ? 1 : 0)
        // Records from before the start, such as those of a migration, had nobody to apply them.
        if (isLate && at - startedAt > timeLimits.lag)
          yield* warn(`invalidation for ${subject} is late`, `${Math.round(millis / 1000)} seconds`)
      }
    })

    return {
      warn,
      onRejected: (listener) => {
        rejectionListener = listener
      },
      unhealthyWhile: (condition) => {
        isUnhealthy = condition
      },
      polled: (ages) =>
        Effect.suspend(() => {
          poll = { at: now(), ages }
          return publish(poll.at)
        }),
      checked: Effect.fnUntraced(function* ({ broken, lastLoss, outdated, ownerStatus }) {
        check = { at: now(), unserved: [...broken.map(Names.queue), ...ownerStatus.unowned] }
        if (broken.length > 0) {
          const some = named(rules, broken)
          yield* logError(
            `changes ${some.every(({ kinds }) => kinds) ? "to" : "for"} ${describe(...some)} are not recorded`,
            "a table, column or trigger is missing. Check the names in your code, and run the SQL of Outbox.migration"
          )
        }
        for (const [release, some] of Object.entries(outdated)) {
          yield* warn(
            `${release} has installed triggers for ${describe(...named(rules, some))}`,
            "run the SQL of Outbox.migration"
          )
        }
        if (lastLoss !== undefined && lastLoss.at !== reportedLoss && lastLoss.age < lossReportWindow) {
          reportedLoss = lastLoss.at
          // A running process raises the alarm for the full time, since with a long `pollInterval` it may learn of a
          // loss long after it.
          for (const rule of queues.keys()) alarmUntil(rule, now() + alarmTime - (hasChecked ? 0 : lastLoss.age))
          const when = new Date(lastLoss.at).toISOString()
          yield* logError("a trigger has failed to record a change", `it was at ${when}. PostgreSQL's log says why`)
        }
        hasChecked = true
        yield* publish(now())
      }),
      count: (rule, outcome, rows) =>
        Effect.suspend(() => {
          const counter = queues.get(rule)?.[outcome]
          if (outcome === "rejected" && rows > 0) {
            alarmUntil(rule, now() + alarmTime)
            rejectionListener()
          }
          return counter === undefined ? Effect.void : Metric.update(counter, rows)
        }),
      // PostgreSQL's reason is the cause of an `SqlError`, whose own message is always the same.
      failed: (message, cause, subject) =>
        Effect.andThen(Metric.update(errors, 1), warn(message, Cause.pretty(cause), subject)),
      watch: Effect.forever(
        Effect.andThen(
          Effect.sleep(500),
          Effect.suspend(() => publish(now()))
        )
      )
    }
  })
