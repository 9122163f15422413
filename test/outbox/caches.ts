/** Processes of the service in `roles.ts` that have different caches on one database. */
import { Clock, Context, Duration, Effect, Exit, Latch, Layer, Logger, Scope } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Service from "../../src/core/backend/Service.ts"
import { checkInterval } from "../../src/outbox/check/Health.ts"
import * as Clocks from "../support/Clocks.ts"
import { create, members } from "./roles.ts"
import { clusterLayer, noPolls, run } from "./support.ts"

export const migrated = Effect.andThen(create(), run(Outbox.migration([members])))

/** Three nodes in memory, whose clients take them for servers at this address. */
export const cacheAt = (address: string) =>
  Effect.map(Layer.build(clusterLayer({ nodes: 3 })), (built) => {
    const cluster = Context.get(built, TestCluster)
    const client = Effect.map(cluster.client(), (client) => {
      Object.assign(Service.backendOf(client).context, { isInProcess: false, address: () => address })
      return client
    })
    return { cluster, layer: Layer.effect(GhostDB, client) }
  })

/**
 * Starts a process, and gives the function that runs an effect in it. It polls only at its start. Its periodic checks
 * wait for the latch `checks`, and then follow each use of the database closely.
 */
export const processOf = <E>(
  cache: { readonly layer: Layer.Layer<GhostDB, E> },
  tables: ReadonlyArray<Outbox.Rule> = [members]
) =>
  Effect.gen(function* () {
    const [real, polled, checks] = [yield* Clock.Clock, yield* Latch.make(), yield* Latch.make()]
    let skipped = 0n
    const clock = Clocks.make({
      wall: Date.now,
      monotonic: () => real.monotonicTimeNanosUnsafe() + skipped,
      sleep: (time) => {
        const millis = Duration.toMillis(time)
        if (millis === checkInterval) return Effect.andThen(real.sleep(Duration.millis(20)), checks.await)
        if (millis < 200) return real.sleep(time)
        return Effect.andThen(millis === 3_600_000 ? polled.open : Effect.void, Effect.never)
      }
    })
    const lines: Array<string> = []
    const logger = Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))])
    const scope = yield* Effect.acquireRelease(Scope.make(), (own) => Scope.close(own, Exit.void))
    const client = yield* Scope.provide(Layer.build(cache.layer), scope)
    const on = <A, E, R>(effect: Effect.Effect<A, E, R>) => Effect.provide(Effect.provide(effect, client), logger)
    yield* on(
      Effect.provideService(Scope.provide(Layer.build(Outbox.layer(tables, noPolls)), scope), Clock.Clock, clock)
    )
    yield* polled.await
    const idleForAnHour = Effect.sync(() => {
      skipped += 3_600_000_000_000n
    })
    return Object.assign(on, {
      checks,
      idleForAnHour,
      log: () => lines.filter((line) => line.includes("outbox")).join("\n"),
      stop: Scope.close(scope, Exit.void)
    })
  })
