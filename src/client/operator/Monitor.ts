/**
 * Watches a cluster from outside: each node is probed separately, with its own timeout, so that a frozen node delays no
 * other. State, dialect, round trip and entries are measured here. Each server also writes a row of metrics at the end
 * of each of its intervals, and these rows are fetched when a new one is expected.
 *
 * @example
 * import { Effect, Stream } from "effect"
 * import { Monitor, SocketTransport } from "effect-ghostdb"
 *
 * const program = Effect.gen(function* () {
 *   const monitor = yield* Monitor.make({ nodes: ["10.0.0.1", "10.0.0.2"] })
 *   yield* Stream.runForEach(monitor.changes, ({ nodes }) => Effect.log([...nodes.values()]))
 * }).pipe(Effect.scoped, Effect.provide(SocketTransport.layer))
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as FiberMap from "effect/FiberMap"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { type DurationLike, durationMillis, type ShortText } from "../../core/model/Ttl.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Latest from "../../core/runtime/Latest.ts"
import type { Transport } from "../transport/Transport.ts"
import * as MonitorState from "./MonitorState.ts"
import * as Probe from "./Probe.ts"

export type { MonitorEvent, MonitorState, NodeView, RoundTrip, Totals } from "./MonitorState.ts"
export { placement, quantile, roundTripSummary, totals } from "./MonitorState.ts"
export * as Rates from "./Rates.ts"

/**
 * The nodes that a {@link Monitor} watches, and its other options.
 *
 * @category options
 * @since 0.1.0
 */
export interface MonitorOptions extends Probe.ProbeOptions {
  /** Addresses as a nodes file holds them. */
  readonly nodes: ReadonlyArray<string>
  /** Updates of `nodes`, each a complete list. Default: none. */
  readonly changes?: Stream.Stream<ReadonlyArray<string>> | undefined
  /** The time between a node's answer, or its timeout, and the next probe. Default 1 second. */
  readonly interval?: DurationLike | ShortText | undefined
  /** Whether to fetch entries and rows of metrics, in addition to pings. Default `true`. */
  readonly metrics?: boolean | undefined
}

/**
 * A monitor of a cluster.
 *
 * @category models
 * @since 0.1.0
 */
export interface Monitor {
  readonly state: Effect.Effect<MonitorState.MonitorState>
  /** The current state, then each new one. A slow consumer gets only the latest. */
  readonly changes: Stream.Stream<MonitorState.MonitorState>
}

/**
 * Watches until the scope closes. Invalid options are a defect.
 *
 * @category constructors
 * @since 0.1.0
 */
export const make = Effect.fnUntraced(function* ({
  changes = Stream.empty,
  interval: between = "1 second",
  metrics = true,
  nodes,
  ...options
}: MonitorOptions): Effect.fn.Return<Monitor, never, Transport | Scope.Scope> {
  const interval = durationMillis("interval", between)
  const probe = yield* Probe.make(options)
  const state = yield* Latest.make(MonitorState.make(nodes, yield* Clock.currentTimeMillis))

  const readRows = (node: string, dialect: Probe.Pong["dialect"]) =>
    Effect.flatMap(Clock.currentTimeMillis, (now) =>
      MonitorState.wantsRows(state.current, node, now)
        ? Effect.all(
            { snitch: probe.snitchMetrics(node, dialect), watchdog: probe.watchdogMetrics(node, dialect) },
            { concurrency: 2 }
          ).pipe(
            Effect.flatMap((rows) => state.update((self, now) => MonitorState.rowsRead(self, node, rows, now))),
            Effect.ignore
          )
        : Effect.void
    )

  /** Pings a node. The first ping after an outage includes the time to connect, so a second one is measured then. */
  const measuredPing = (node: string) =>
    Effect.suspend(() =>
      state.current.nodes.get(node)?.status === "live"
        ? probe.ping(node)
        : Effect.andThen(probe.ping(node), probe.ping(node))
    )

  const probeOnce = (node: string) =>
    Effect.flatMap(Effect.result(measuredPing(node)), (answer) => {
      if (Result.isFailure(answer))
        return state.update((self, now) => MonitorState.unanswered(self, node, answer.failure, now))
      const { dialect } = answer.success
      const alive = state.update((self, now) => MonitorState.answered(self, node, answer.success, now))
      if (!metrics) return alive
      const count = Effect.orElseSucceed(probe.nodeSize(node, dialect), () => Option.none<number>()).pipe(
        Effect.flatMap((entries) => state.update((self, now) => MonitorState.counted(self, node, entries, now)))
      )
      return alive.pipe(Effect.andThen(count), Effect.andThen(readRows(node, dialect)))
    })

  const loops = yield* FiberMap.make<string>()
  const follow = (node: string) =>
    Fibers.forkOutsideRequest(Effect.repeat(probeOnce(node), Schedule.spaced(interval)), (loop) =>
      FiberMap.run(loops, node, loop, { onlyIfMissing: true })
    )
  yield* Effect.forEach(nodes, follow, { discard: true })

  const reload = Effect.fnUntraced(function* (next: ReadonlyArray<string>) {
    const left = [...state.current.nodes.keys()].filter((node) => !next.includes(node))
    yield* state.update((self, now) => MonitorState.reloaded(self, next, now))
    yield* Effect.forEach(left, (node) => Effect.andThen(FiberMap.remove(loops, node), probe.release(node)))
    yield* Effect.forEach(next, follow, { discard: true })
  })
  yield* Fibers.forkScoped(Stream.runForEach(changes, reload))
  yield* state
    .update(MonitorState.ticked)
    .pipe(Effect.repeat(Schedule.fixed(Math.max(interval, 100))), Effect.delay(interval), Fibers.forkScoped)

  return { state: state.get, changes: state.changes }
})
