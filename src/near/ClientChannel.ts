/**
 * Finds the channel on which a **consistent** near cache hears of written keys. Such a cache answers from memory only
 * after the servers have **confirmed** that they have reported every completed write. A user's own channel cannot
 * confirm, so the channel comes from the client (`backend`) beneath the near cache.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Backend } from "../core/backend/Backend.ts"
import type { Invalidation, Invalidations } from "../core/backend/Channel.ts"
import { logWarnings } from "../core/model/misuse.ts"
import { remedy } from "./NearConfirmations.ts"
import * as ThroughNodes from "./ThroughNodes.ts"

/** Warns, and gives a channel that reports and confirms nothing, so that memory neither holds entries nor answers. */
const none = (reason: string): Effect.Effect<Invalidations> =>
  Effect.as(logWarnings([`GhostDB: a consistent near cache holds nothing, since ${reason}. ${remedy}`]), {
    // `publish` neither waits nor fails, so it need not run in the background.
    isImmediate: true,
    publish: () => Effect.void,
    confirm: (_, refuse) => refuse(),
    // `All` drops all entries, and `silent` tells the near cache to hold none from then on.
    stream: Stream.succeed<Invalidation>({ _tag: "All", silent: true })
  } satisfies Invalidations)

export const make = (backend: Backend): Effect.Effect<Invalidations, never, Scope.Scope> => {
  const { channel, isOff, isolatesCallers } = backend.context
  if (isOff === true) return none("its client is GhostDBOff")
  // As on Cloudflare Workers, where background work can vanish when its request ends.
  if (isolatesCallers) return none("this runtime keeps no connection between requests")
  if (channel !== undefined) return channel
  // A client of GhostDB nodes can open further connections, on which each node is polled for its written keys.
  if (backend.connect !== undefined) return ThroughNodes.make(backend)
  return none(
    "the service of your own beneath it hides its client. Write that service as { ...client, get }, or put it above the near cache"
  )
}
