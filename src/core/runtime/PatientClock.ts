import * as Effect from "effect/Effect"

/**
 * Makes a test clock wait for the client's fibers before it moves. The test clock of Effect 3 does so by itself, so
 * only the edition for Effect 4 has work to do here.
 */
export const awaitFibers: Effect.Effect<void> = Effect.void
