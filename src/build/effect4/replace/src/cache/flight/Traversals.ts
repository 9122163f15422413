/** Replaced because Effect 4 parks no fiber for a batch: a resolver collects requests by itself, each with its context. */
import * as Effect from "effect/Effect"
import type * as Frames from "./Frames.js"

export interface Requester {
  readonly loads: Frames.Frame["loads"]
  readonly flights: ReadonlyArray<Frames.Framed>
}

export const loadsOf = (_request: object): Requester["loads"] | undefined => undefined

export const asPartOf = <A, E, R>(_requester: Requester, effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  effect

export const awaitBatch: Effect.Effect<void> = Effect.void

export const unparked = <A, E, R>(work: (hurry?: () => void) => Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  work()
