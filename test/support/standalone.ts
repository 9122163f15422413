/** Nodes for production in the test's process. */
import { Clock, Duration, Effect, Layer } from "effect"
import { Client, type Dialect, SocketTransport } from "effect-ghostdb"
import * as StandaloneNode from "../../src/server/StandaloneNode.ts"
import * as Clocks from "./Clocks.ts"

/** The options of a small node, which nodes of earlier releases take too. */
export const defaults: StandaloneNode.StandaloneNodeOptions = {
  dialect: "v2",
  host: "127.0.0.1",
  port: 0,
  tls: undefined,
  tokens: [],
  snapshot: undefined,
  snapshotInterval: Duration.hours(1),
  metricsInterval: Duration.minutes(5),
  entries: 100_000,
  entryBytes: 32 * 1024 * 1024,
  unfinishedBytes: 16 * 1024 * 1024,
  connections: 1000,
  version: "test"
}

export const standalone = (options: Partial<StandaloneNode.StandaloneNodeOptions> = {}) =>
  StandaloneNode.make({ ...defaults, ...options })

/** The fiber's time, in which background work never begins: a test clock would run each of its steps through hours. */
const withoutBackground = <A, E, R>(self: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.flatMap(Clock.Clock, (clock) =>
    Effect.provideService(
      self,
      Clock.Clock,
      Clocks.make({
        wall: () => clock.currentTimeMillisUnsafe(),
        monotonic: () => clock.monotonicTimeNanosUnsafe(),
        sleep: () => Effect.never
      })
    )
  )

/** A client of that many nodes. */
export const standaloneLayer = (dialect: Dialect, nodes: number) =>
  withoutBackground(Effect.replicateEffect(standalone({ dialect }), nodes)).pipe(
    Effect.orDie,
    Effect.map((nodes) => Client.layer({ nodes: nodes.map(({ address }) => address) })),
    Layer.unwrap,
    Layer.provide(SocketTransport.layer)
  )
