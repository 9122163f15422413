/** Logs a client's warnings so that they do not flood the log: at most once a minute, or only once. */
import * as Effect from "effect/Effect"
import { escaped } from "../model/shown.js"
import * as Fibers from "../runtime/Fibers.js"
import { Lru } from "../runtime/Lru.js"
import * as ClientContext from "./ClientContext.js"

const interval = 60_000

/** A client remembers this many messages. Some messages name a store, and a program may make a store for each user. */
const keptMessages = 2000

interface LoggedWarning {
  readonly loggedAt: number
  readonly suppressed: number
}

const warnings = /* @__PURE__ */ ClientContext.slot(() => new Lru<string, LoggedWarning>(keptMessages))

/**
 * Logs a warning, each message at most once a minute for a client, with the number of warnings suppressed since the
 * last.
 */
export const warn = (
  context: ClientContext.ClientContext,
  message: string,
  reason: string,
  log = Effect.logWarning
): Effect.Effect<void> =>
  Effect.flatMap(Effect.clock, (clock) => {
    const now = Fibers.now(clock)
    const known = warnings(context)
    const last = known.get(message)
    if (last !== undefined && now - last.loggedAt < interval) {
      known.set(message, { ...last, suppressed: last.suppressed + 1 })
      return Effect.void
    }
    known.set(message, { loggedAt: now, suppressed: 0 })
    return log(message).pipe(Effect.annotateLogs({ reason: escaped(reason), suppressed: last?.suppressed ?? 0 }))
  })

const logged = /* @__PURE__ */ ClientContext.slot(() => new Lru<string, true>(keptMessages))

/** Logs a warning once for a client, such as a warning about a store's options. */
export const warnOnce = (
  context: ClientContext.ClientContext,
  message: string,
  reason?: string
): Effect.Effect<void> => {
  if (logged(context).use(message)) return Effect.void
  logged(context).set(message, true)
  const warning = Effect.logWarning(message)
  return reason === undefined ? warning : Effect.annotateLogs(warning, { reason: escaped(reason) })
}
