/**
 * A user may wrap the service, as in `{ ...db, get }`. Such a wrapper passes on only a key, a value and a TTL. It would
 * lose the options of a store's commands, and their fences: the tokens by which a server refuses an outdated load. So
 * while a store calls a wrapper (in `FromService.ts`), it leaves an interceptor in the fiber. Each service of this
 * package that the wrapper reaches hands its command to the interceptor, which adds the options and fences again.
 */
import type * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type { Written } from "../model/Answer.ts"
import type { DeleteResult } from "../model/GhostDBService.ts"
import * as Fibers from "../runtime/Fibers.ts"
import { type Backend, type CommandError, type Entry, type Read, type Results, version } from "./Backend.ts"

export interface Interceptor {
  get(backend: Backend, key: string): Effect.Effect<Read, CommandError>
  store(backend: Backend, command: "put" | "add", entry: Entry): Results<Written>
  delete(backend: Backend, key: string): Results<DeleteResult>
}

/** This interceptor is in force unless a wrapper is being called. */
export const direct: Interceptor = {
  get: (backend, key) => backend.get(key),
  store: (backend, command, entry) => backend[command]([entry]),
  delete: (backend, key) => backend.delete([key])
}

// Forked fibers inherit the interceptor, since a wrapper may run commands concurrently or with a timeout.
const local = Fibers.inherited<Interceptor | undefined>(`effect-ghostdb/${version}/Interceptor`, undefined)

export const current: Effect.Effect<Interceptor | undefined> = local.get

export const of: (fiber: Fiber.Fiber<unknown, unknown>) => Interceptor | undefined = local.of

export const within = <A, E, R>(
  interceptor: Interceptor | undefined,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> => local.locallyWith(effect, () => interceptor)
