/** Logs a client's warnings so that they do not flood the log: at most once a minute, or only once. */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { escaped } from "../model/shown.ts"
import * as Fibers from "../runtime/Fibers.ts"
import { keptMessages, LogThrottle } from "../runtime/LogThrottle.ts"
import { Lru } from "../runtime/Lru.ts"
import * as ClientContext from "./ClientContext.ts"

const throttleOf = ClientContext.slot(() => new LogThrottle())

/** The store or node that a warning concerns, if its message does not say. It becomes an annotation of that name. */
export type Subject = readonly [kind: "store" | "node", name: string | undefined]

/** Logs each message at most once a minute for a client and a subject, with the number of those suppressed since. */
export const warn = (
  context: ClientContext.ClientContext,
  message: string,
  reason: string,
  { log = Effect.logWarning, subject }: { readonly log?: typeof Effect.logWarning; readonly subject?: Subject } = {}
): Effect.Effect<void> =>
  Effect.flatMap(Clock.Clock, (clock) => {
    const admitted = throttleOf(context).admit(message, Fibers.now(clock), subject?.[1])
    if (admitted === undefined) return Effect.void
    const named = subject?.[1] === undefined ? {} : { [subject[0]]: escaped(subject[1]) }
    return Effect.annotateLogs(log(message), { ...named, reason: escaped(reason), ...admitted })
  })

const logged = ClientContext.slot(() => new Lru<string, true>(keptMessages))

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
