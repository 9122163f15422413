/**
 * Lets commits wake `Outbox.layer` between its polls for changed rows, and warns where they cannot. The migration adds
 * `NOTIFY` only when asked to, since that makes commits wait for each other.
 *
 * A layer with a long `pollInterval` and no option `listen` listens if its triggers notify, which costs the writers
 * nothing more.
 */

import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type * as SqlClient from "effect/sql/SqlClient"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Pool from "../../tables/connection/Pool.ts"
import * as Session from "../../tables/connection/Session.ts"
import { describe, named, type Rule } from "../../tables/declare/Rule.ts"
import * as Listen from "../connection/Listen.ts"
import * as Names from "../declare/Names.ts"

/** In milliseconds. */
export const defaultPollInterval = 200

/** After this many polls without a notification, the layer listens on a new connection. */
const maxPollsWithoutNotify = 100

export interface Settings {
  /** Undefined if the layer runs on a plain driver such as node-postgres, without Effect's SQL client. */
  readonly sql: SqlClient.SqlClient | undefined
  readonly listen: boolean | undefined
  readonly pollInterval: number
  readonly rules: ReadonlyArray<Rule>
  /** The names of the rules whose triggers send no `NOTIFY` now. A migration may change them while the layer runs. */
  readonly withoutNotify: () => ReadonlyArray<string>
  readonly wake: Effect.Effect<unknown>
}

/** Listens in the background until the scope closes. */
export const start = Effect.fnUntraced(function* (settings: Settings): Effect.fn.Return<void, never, Scope.Scope> {
  const { listen, pollInterval, rules, withoutNotify, sql } = settings
  const isSlow = pollInterval > defaultPollInterval
  if (listen === false || (listen !== true && !isSlow)) return
  const warn = (reason: string, remedy: string) =>
    Effect.logWarning(
      `GhostDB outbox: ${reason}, so a change may wait for the pollInterval of ${Duration.format(Duration.millis(pollInterval))}: ${remedy}, shorten pollInterval, or accept that with listen: false`
    )
  if (sql === undefined || !(yield* Listen.isPossible(sql))) {
    return yield* warn(
      `the ${sql === undefined ? "layer's driver" : "SQL client"} cannot LISTEN`,
      "use @effect/sql-pg with more than one connection"
    )
  }

  const anyLacksNotify = () => withoutNotify().length > 0
  const warnOfMissingNotify = Effect.suspend(() =>
    warn(
      `the triggers of ${describe(...named(rules, withoutNotify()))} send no NOTIFY`,
      "give listen: true to Outbox.migration and Outbox.layer and run the migration again"
    )
  )
  yield* anyLacksNotify()
    ? warnOfMissingNotify
    : Fibers.forkScoped(Effect.andThen(until(anyLacksNotify), warnOfMissingNotify))

  const warnOfFailure = yield* Effect.cached(
    isSlow ? warn("LISTEN has failed", "look for the cause in the debug log") : Effect.void
  )
  // A notification only saves time: the next poll finds what a lost notification would have announced.
  yield* until(() => listen === true || withoutNotify().length < rules.length).pipe(
    Effect.flatMap(() => listenOnce(sql, settings)),
    Effect.catchCause((cause) =>
      Effect.andThen(warnOfFailure, Effect.logDebug("GhostDB outbox: LISTEN has failed", cause))
    ),
    Effect.andThen(Effect.sleep("1 second")),
    Effect.forever,
    Fibers.forkScoped
  )
})

/**
 * Commits from before the `LISTEN` are not announced, and not every client tells when it has taken effect. So the layer
 * sends itself a `NOTIFY`, at growing intervals, until it hears one or the interval reaches `pollInterval`.
 */
const listenOnce = Effect.fnUntraced(function* (
  sql: SqlClient.SqlClient,
  { pollInterval, wake }: Settings
): Effect.fn.Return<void, unknown, Scope.Scope> {
  let wasNotified = false
  yield* Effect.gen(function* () {
    for (let pause = defaultPollInterval; pause < pollInterval; pause *= 2) {
      yield* Effect.sleep(pause)
      if (wasNotified) return
      yield* Effect.ignore(Session.make(Pool.ofClient(sql))("select pg_notify($1, 'listening')::text", Names.channel))
    }
  }).pipe(Effect.withTracerEnabled(false), Fibers.forkScoped)
  const onNotification = Effect.suspend(() => {
    wasNotified = true
    return wake
  })
  yield* Listen.untilIdle(sql, Names.channel, maxPollsWithoutNotify * pollInterval, onNotification)
}, Effect.scoped)

const until = Effect.fnUntraced(function* (holds: () => boolean): Effect.fn.Return<void> {
  while (!holds()) yield* Effect.sleep("1 second")
})
