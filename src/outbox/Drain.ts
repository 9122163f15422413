/** The loop that empties the outbox: it takes notes, applies them, and removes those that the cache has confirmed. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as FailOpen from "../backend/FailOpen.js"
import * as Service from "../backend/Service.js"
import type { GhostDBService } from "../model/GhostDBService.js"
import { quoted } from "../model/shown.js"
import * as Fibers from "../runtime/Fibers.js"
import * as Instrument from "../runtime/Instrument.js"
import { apply } from "./Apply.js"
import * as Notes from "./Notes.js"
import type { Rule } from "./Rule.js"

/** The pause after a round in which nothing could be applied, in milliseconds. No notification cuts it short. */
const retryDelay = 200

/** The pause before a replica is asked again for notes that it lacks, in milliseconds. */
const replicaDelay = 20

export interface Settings {
  readonly client: GhostDBService
  readonly rules: ReadonlyArray<Rule>
  readonly notes: Notes.Notes
  readonly replicas: ReadonlyArray<Notes.Notes>
  readonly pollInterval: number
  /** Opened when there may be new notes. */
  readonly wake: Effect.Latch
}

const metricsOf = ({ name }: Rule) => {
  const labels = { "ghostdb.outbox.rule": name }
  const notes = (outcome: string) =>
    Instrument.counter("ghostdb.outbox.notes", "Notes that this process has taken, by outcome", { ...labels, outcome })
  return {
    lag: Instrument.gauge("ghostdb.outbox.lag", "The age of the oldest note that is not applied, in seconds", labels),
    applied: notes("applied"),
    postponed: notes("postponed"),
    rejected: notes("rejected")
  }
}

/** Runs until it is interrupted. */
export const run = ({ client, notes, pollInterval, replicas, rules, wake }: Settings): Effect.Effect<never> =>
  Effect.gen(function* () {
    const clock = yield* Effect.clock
    const lanes = rules.map((rule) => ({
      rule,
      backend: FailOpen.strict(Service.backendOf(rule.client ?? client)),
      metrics: metricsOf(rule)
    }))
    const errors = Instrument.counter("ghostdb.outbox.errors", "Failed attempts to read or write the outbox")

    const nextWarning = new Map<string, number>()
    /** Logs each message at most once a minute. */
    const warn = (message: string, detail: unknown) =>
      Effect.suspend(() => {
        if (Fibers.now(clock) < (nextWarning.get(message) ?? -Infinity)) return Effect.void
        nextWarning.set(message, Fibers.now(clock) + 60_000)
        return Effect.logWarning(`GhostDB outbox: ${message}`, detail)
      })
    const failed = (message: string) => (cause: Cause.Cause<unknown>) =>
      Effect.zipRight(Metric.increment(errors), warn(message, Cause.pretty(cause)))

    /**
     * The ids of the notes that the replica has, and with them the changed rows. Until then a load could store the old
     * row again. Waits for the others as long as their lease lasts.
     */
    const replicated = (replica: Notes.Notes, ids: ReadonlyArray<string>) =>
      Effect.gen(function* () {
        const end = Fibers.now(clock) + Notes.lease
        while (true) {
          const present = yield* replica.present(ids)
          if (present.length === ids.length || Fibers.now(clock) >= end) return new Set(present)
          yield* Effect.sleep(replicaDelay)
        }
      }).pipe(Effect.catchAllCause((cause) => Effect.as(failed("a replica cannot be read")(cause), new Set<string>())))

    /** Applies one batch of a rule. */
    const step = ({ backend, metrics, rule }: (typeof lanes)[number]) =>
      Effect.gen(function* () {
        const taken = yield* notes.take(rule.name)
        if (taken.length === 0) return "done" as const
        const ids = taken.map(({ id }) => id)
        const seen = yield* Effect.forEach(replicas, (replica) => replicated(replica, ids), {
          concurrency: "unbounded"
        })
        const { confirmed, outage, rejected } = yield* apply(backend, rule, taken)
        const applied = confirmed.filter((id) => seen.every((present) => present.has(id)))
        if (applied.length > 0) yield* notes.remove(applied)
        if (rejected.length > 0) {
          yield* notes.reject(rejected)
          yield* warn(`the rule ${quoted(rule.name)} cannot apply some notes, which are set aside`, rejected[0]?.error)
        }
        if (outage !== undefined) yield* warn("notes wait for the cache", outage.message)
        const settled = new Set([...applied, ...rejected.map(({ id }) => id)])
        const postponed = ids.filter((id) => !settled.has(id))
        if (postponed.length > 0) yield* notes.postpone(postponed)
        yield* Metric.incrementBy(metrics.applied, applied.length)
        yield* Metric.incrementBy(metrics.postponed, postponed.length)
        yield* Metric.incrementBy(metrics.rejected, rejected.length)
        if (settled.size === 0) return "stuck" as const
        return taken.length === Notes.batchSize ? ("more" as const) : ("done" as const)
      })

    const orStuck = (cause: Cause.Cause<unknown>) =>
      Effect.as(failed("notes cannot be drained")(cause), "stuck" as const)

    /** Each rule has its own batch, so that the backlog of one does not hold up the others. */
    const round = Effect.gen(function* () {
      const ages = yield* notes.ages(rules.map(({ name }) => name))
      for (const { metrics, rule } of lanes) yield* Metric.update(metrics.lag, ages.get(rule.name) ?? 0)
      const ends = yield* Effect.forEach(
        lanes.filter(({ rule }) => ages.has(rule.name)),
        (one) => Effect.catchAllCause(step(one), orStuck),
        { concurrency: "unbounded" }
      )
      return (["more", "stuck"] as const).find((end) => ends.includes(end)) ?? "done"
    }).pipe(Effect.catchAllCause(orStuck))

    while (true) {
      yield* wake.close
      const end = yield* round
      if (end === "stuck") yield* Effect.sleep(retryDelay)
      if (end === "done") yield* Effect.timeoutOption(wake.await, pollInterval)
    }
  })
