/** The loop that empties the outbox. One query polls all queues, and each queue that has notes gets a fiber of its own. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Fibers from "../runtime/Fibers.js"
import type { Target } from "./Apply.js"
import * as Cursor from "./Cursor.js"
import type { Health } from "./Health.js"
import * as Notes from "./Notes.js"
import type * as Replicas from "./Replicas.js"
import { settle } from "./Settle.js"

/** The pause after a failure or a batch that got no further, and the longest one while notes wait, in milliseconds. */
const retryDelay = 200

/** The shortest pause after a poll unless a batch was full, in milliseconds. Each commit would otherwise cost a poll. */
const shortestPause = 20

/**
 * A sweep is a poll from the start of the queues. It finds notes that no cursor expects, such as those of a restored
 * dump. These are the pauses after a sweep and after one that has failed, in milliseconds.
 */
const [sweepInterval, sweepRetry] = [60_000, 5000]

export interface Settings {
  readonly targets: ReadonlyArray<Target>
  readonly notes: () => Notes.Notes
  readonly ask: Replicas.Ask
  readonly health: Health
  readonly pollInterval: number
  /** Opened when there may be new notes. */
  readonly wake: Effect.Latch
}

/** A queue, and how far this process has got in it. */
interface Lane extends Notes.Queue {
  readonly target: Target
  cursor: Cursor.Cursor
  isBusy: boolean
}

/** Runs until it is interrupted. */
export const run = (settings: Settings): Effect.Effect<never, never, Scope.Scope> =>
  Effect.gen(function* () {
    const { ask, health, notes, pollInterval, targets, wake } = settings
    const clock = yield* Effect.clock
    const lanes = targets.flatMap((target) =>
      [false, true].map(
        (isPostponed): Lane => ({ target, rule: target.rule.name, isPostponed, cursor: Cursor.end, isBusy: false })
      )
    )
    let hasMore = false
    let nextSweep = -Infinity

    /** Settles one batch. After a full one, the next poll comes at once. */
    const work = (lane: Lane, from: number) =>
      Effect.gen(function* () {
        const taken = yield* notes().take(lane, from)
        if (taken.length === 0) return false
        if (!(yield* settle({ notes: notes(), ask, health }, lane.target, taken, !lane.isPostponed))) {
          return yield* Effect.as(Effect.sleep(retryDelay), false)
        }
        return taken.reduce((sum, { rows }) => sum + rows.length, 0) >= Notes.batchSize
      }).pipe(
        Effect.catchAllCause((cause) =>
          Effect.as(Effect.zipRight(health.failed("notes cannot be drained", cause), Effect.sleep(retryDelay)), false)
        ),
        Effect.flatMap((wasFull) => {
          lane.isBusy = false
          hasMore ||= wasFull
          return wasFull ? wake.open : Effect.void
        })
      )

    /** Tells whether there are notes. */
    const poll = (isSweep: boolean) =>
      Effect.gen(function* () {
        const cursorOf = (lane: Lane) => (isSweep ? Cursor.start : lane.cursor)
        const { heads, snapshot } = yield* notes().look(lanes.map((lane) => ({ ...lane, cursor: cursorOf(lane) })))
        const ages = new Map<string, number>()
        for (const [at, lane] of lanes.entries()) {
          const found = heads[at] ?? []
          const places = found.map(({ place }) => place)
          lane.cursor = Cursor.advance(cursorOf(lane), snapshot, places)
          for (const { age } of found) ages.set(lane.rule, Math.max(age, ages.get(lane.rule) ?? 0))
          if (lane.isBusy || found.length === 0) continue
          lane.isBusy = true
          yield* Fibers.forkScoped(work(lane, Math.min(...places)))
        }
        yield* health.polled(ages)
        return ages.size > 0
      })

    while (true) {
      yield* wake.close
      hasMore = false
      const began = Fibers.now(clock)
      const isSweep = began >= nextSweep
      if (isSweep) nextSweep = began + sweepInterval
      const isWaiting = yield* Effect.catchAllCause(poll(isSweep), (cause) => {
        // The next answer may come from another server, whose transactions have other ids.
        nextSweep = isSweep ? Fibers.now(clock) + sweepRetry : Math.min(nextSweep, Fibers.now(clock) + sweepRetry)
        return Effect.as(
          Effect.zipRight(health.failed("notes cannot be drained", cause), Effect.sleep(retryDelay)),
          true
        )
      })
      yield* Effect.timeoutOption(wake.await, isWaiting ? Math.min(pollInterval, retryDelay) : pollInterval)
      const rest = began + Math.min(shortestPause, pollInterval) - Fibers.now(clock)
      if (!hasMore && rest > 0) yield* Effect.sleep(rest)
    }
  })
