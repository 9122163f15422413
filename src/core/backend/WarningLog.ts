/** Logs a client's warnings so that they do not flood the log: at most once a minute, or only once. */
import * as Effect from "effect/Effect"
import { escaped } from "../model/shown.js"
import * as Fibers from "../runtime/Fibers.js"
import { keptMessages, LogThrottle } from "../runtime/LogThrottle.js"
import { Lru } from "../runtime/Lru.js"
import * as ClientContext from "./ClientContext.js"

const throttleOf = /* @__PURE__ */ ClientContext.slot(() => new LogThrottle())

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
    const admitted = throttleOf(context).admit(message, Fibers.now(clock))
    return admitted ? Effect.annotateLogs(log(message), { reason: escaped(reason), ...admitted }) : Effect.void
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
