/**
 * The loads that a fiber is part of. The user's effect stands between a load and the reads inside it, so they find each
 * other through the fiber. There is one load, unless a batch runs for several.
 */
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import { version } from "../../backend/Backend.js"
import * as Fibers from "../../runtime/Fibers.js"
import type { Dependencies, Ingredient } from "./Dependencies.js"

export type Loads = ReadonlyArray<Dependencies>

export const none: Loads = []

const local = /* @__PURE__ */ Fibers.inherited<Loads>(`effect-ghostdb/${version}/loads`, none)

export const of = (fiber: Fiber.RuntimeFiber<unknown, unknown>): Loads => {
  const loads = local.of(fiber)
  return loads === none || loads.some(({ isRunning }) => isRunning) ? loads : none
}

export const current: Effect.Effect<Loads> = /* @__PURE__ */ Fibers.withCaller((fiber) => Effect.succeed(of(fiber)))

/** Runs an effect as part of these loads, whichever fiber runs it. */
export const within = <A, E, R>(loads: Loads, effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  local.locallyWith(effect, () => loads)

/** Runs the user's effect as a load, and gives its exit. */
export const run = <A, E, R>(
  load: Dependencies,
  effect: Effect.Effect<A, E, R>
): Effect.Effect<Exit.Exit<A, E>, never, R> =>
  Effect.suspend(() => {
    load.isRunning = true
    // Effect hands the requests of a batched traversal to the fiber that began it, where their tags would get lost.
    const own = load.holder.inheritsTags ? Fibers.interruptible(effect) : effect
    const end = Effect.sync(() => {
      load.isRunning = false
    })
    return Effect.exit(Effect.ensuring(within([load], own), end))
  })

/** Tells the loads that they have used a value. */
export const use = (loads: Loads, ingredient: Ingredient | undefined): void => {
  if (ingredient !== undefined) for (const load of loads) load.use(ingredient)
}

/** Gives the tags with these keys to the entries that are being loaded. */
export const dependsOn = (keys: ReadonlyArray<string>): Effect.Effect<void> =>
  Fibers.withCaller((fiber) => {
    const [first, ...others] = of(fiber)
    return first === undefined ? Effect.void : first.declare(keys, others)
  })
