/**
 * Finds the default channel of a consistent near cache, on which servers report written keys and confirm that they have
 * reported all. It is that of the client beneath the near cache, since a user's own channel cannot confirm.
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
    isImmediate: true,
    publish: () => Effect.void,
    confirm: (_, refuse) => refuse(),
    stream: Stream.succeed<Invalidation>({ _tag: "All", silent: true })
  } satisfies Invalidations)

export const make = (backend: Backend): Effect.Effect<Invalidations, never, Scope.Scope> => {
  const { channel, isOff, isolatesCallers } = backend.context
  if (isOff === true) return none("its client is GhostDBOff")
  if (isolatesCallers) return none("this runtime keeps no connection between requests")
  if (channel !== undefined) return channel
  if (backend.connect !== undefined) return ThroughNodes.make(backend)
  return none(
    "the service of your own beneath it hides its client. Write that service as { ...client, get }, or put it above the near cache"
  )
}
