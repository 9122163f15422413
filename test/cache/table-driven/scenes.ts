/** What the programs of the tables are made of. */
import { Context, Effect, Fiber, Latch, Layer } from "effect"
import { GhostDB, NearCache, TestCluster } from "effect-ghostdb"
import { settle } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import { heal, pass, refuse } from "../../support/logged.ts"

export const oneNode = TestCluster.layer({ nodes: 1 })

export const [inA, inB] = [GhostDB.withNamespace("a"), GhostDB.withNamespace("b")]

/** Runs an effect in another process, which ends with it. */
export const elsewhere = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.scoped(Effect.flatMap(TestCluster, ({ client }) => Effect.flatMap(client(), (db) => inProcess(db)(effect))))

/** Runs an effect behind a near cache that hears nothing of other processes. */
export const behindNearCache = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.flatMap(Layer.build(NearCache.layer({ capacity: 100, ttl: "1 hour", consistent: false })), (near) =>
    inProcess(Context.get(near, GhostDB))(effect)
  )

export const inject = (
  fault: "hang" | "reset" | { readonly latency: "10 millis" },
  command?: ReadonlyArray<"put" | "add" | "delete" | "flush">
) =>
  Effect.flatMap(TestCluster, ({ inject, nodes }) => Effect.forEach(nodes, (node) => inject(node, fault, { command })))

/** The longest pause before a retry passes. */
export const retry = pass(300)

/** Runs an effect while the server refuses writes. */
export const inOutage = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.andThen(
    refuse("put", "delete", "flush"),
    Effect.tap(Effect.exit(effect), () => heal)
  )

/** Starts an effect, and lets it run until it waits. */
export const start = <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.tap(Effect.forkChild(effect), () => settle)

/** The result of an effect after so many milliseconds of the test clock, or else `"waits"`. */
export const within = <A, E, R>(millis: number, effect: Effect.Effect<A, E, R>) =>
  Effect.gen(function* () {
    const results: Array<A | E> = []
    const note = (result: A | E) => results.push(result)
    yield* Effect.forkChild(Effect.match(effect, { onFailure: note, onSuccess: note }))
    yield* pass(millis)
    return results[0] ?? "waits"
  })

/** Starts a call whose load has read the old row and is held up. `finish` lets it go on, and gives the call's result. */
export const heldUp = <A, E, R>(call: (load: Effect.Effect<string>) => Effect.Effect<A, E, R>) =>
  Effect.gen(function* () {
    const [begun, gate] = [yield* Latch.make(), yield* Latch.make()]
    const fiber = yield* Effect.forkChild(call(Effect.as(Effect.andThen(begun.open, gate.await), "old")))
    yield* begun.await
    return { fiber, finish: Effect.andThen(gate.open, Fiber.join(fiber)) }
  })
