/** Three nodes, and processes that each have their own links to them, on a clock that jumps from sleep to sleep. */
import { setImmediate } from "node:timers/promises"
import { it } from "@effect/vitest"
import { Clock, Duration, Effect, Exit, Layer, Logger, Schema, Scope } from "effect"
import {
  CacheNode,
  Client,
  type ClientOptions,
  GhostDB,
  type GhostDBService,
  Invalidations,
  NearCache,
  Ring
} from "effect-ghostdb"
import { gossipKey } from "../../../src/core/model/FallbackFields.ts"
import * as Clocks from "../../support/Clocks.ts"
import * as FakeTransport from "../../support/FakeTransport.ts"

/** Runs an effect on a clock that moves to the next sleep's end whenever all fibers wait. */
const inVirtualTime = <A, E, R>(self: Effect.Effect<A, E, R>) =>
  Effect.suspend(() => {
    let now = 1_800_000_000_000
    const sleeps = new Set<{ readonly end: number; readonly wake: () => void }>()
    const clock = Clocks.make({
      wall: () => Math.floor(now),
      monotonic: () => BigInt(Math.round((now - 1_800_000_000_000) * 1e6)),
      sleep: (duration) =>
        Effect.callback((resume) => {
          const sleep = { end: now + Duration.toMillis(duration), wake: () => resume(Effect.void) }
          sleeps.add(sleep)
          return Effect.sync(() => sleeps.delete(sleep))
        })
    })
    const step = Effect.promise(async (signal) => {
      // Effect's scheduler runs fibers in immediates.
      do await setImmediate()
      while (!signal.aborted && process.getActiveResourcesInfo().includes("Immediate"))
      if (sleeps.size > 0) now = Math.min(...Array.from(sleeps, ({ end }) => end))
      for (const sleep of [...sleeps]) if (sleep.end <= now && sleeps.delete(sleep)) sleep.wake()
    })
    return Effect.raceFirst(Effect.provideService(self, Clock.Clock, clock), Effect.forever(step))
  })

const names = ["a", "b", "c"] as const
export type Name = (typeof names)[number]

const replicas = 50
const ring = Ring.make(names, { replicas })

/** The nth text whose owners are in this order when it follows the prefix. */
export const textOn = (owners: "abc" | "bac" | "cab", prefix: string, nth = 0): string => {
  for (let text = 0, left = nth; ; text++)
    if (Ring.owners(ring, `${prefix}${text}`).join("") === owners && left-- === 0) return `${text}`
}

export const store = (name: string, options: { readonly transactional?: false; readonly tags?: Array<string> } = {}) =>
  GhostDB.store(name, Schema.Number, { ttl: "1 hour", ...options })

export const prices = store("p")

/** The key of a price on `a`, whose fallback node is `b`. */
export const key = textOn("abc", "p:")

export type Cut = "refused" | "silent"

export interface ProcessOptions extends Pick<ClientOptions, "failover"> {
  readonly near?: "consistent" | "eventual"
  readonly isolatesCallers?: boolean
  readonly wrap?: (client: GhostDBService) => GhostDBService
  /** Its clock is ahead by so many milliseconds. */
  readonly skew?: number
  readonly nodes?: ReadonlyArray<Name>
}

export const makeWorld = Effect.fnUntraced(function* (emulateQuirks: boolean, roundTrip = 1) {
  const clock = yield* Clock.Clock
  /** A node on a machine of its own, whose monotonic clock is ahead by so many seconds. */
  const node = (uptime: bigint) =>
    Effect.provideService(
      CacheNode.make({ emulateQuirks }),
      Clock.Clock,
      Clocks.make({
        wall: () => clock.currentTimeMillisUnsafe(),
        monotonic: () => clock.monotonicTimeNanosUnsafe() + uptime * 1_000_000_000n,
        sleep: (duration) => clock.sleep(duration)
      })
    )
  const nodes = yield* Effect.all({ a: node(500n), b: node(90_000n), c: node(7n) })
  const down = new Map<string, Cut>()
  const db = { row: 100, loads: 0 }
  const load = Effect.sync(() => {
    db.loads++
    return db.row
  })
  const logs: Array<string> = []
  const logger = Logger.layer([Logger.make(({ message }) => void logs.push(String(message)))])

  const start = Effect.fnUntraced(function* (options: ProcessOptions = {}) {
    const { failover, isolatesCallers, near, nodes: listed = names, skew = 0, wrap = (client) => client } = options
    const cuts = new Map<string, Cut>()
    /** The nodes whose round trips take longer, in milliseconds. */
    const lags = new Map<string, number>()
    /** Its requests for the notes, and those that forward its writes. */
    const sent: Array<string> = []
    let isKilled = false
    /** Stands for its connections. */
    const link = { destroyed: false }
    const transport = FakeTransport.layer(
      (name, command, body) => {
        if (body.includes(JSON.stringify(gossipKey))) sent.push(command)
        if (body.includes('"Overtaken"')) sent.push("forward")
        const cut = isKilled ? "refused" : (cuts.get(name) ?? down.get(name))
        if (cut === "refused") return Effect.fail({ reason: "Refused", detail: "" })
        if (cut === "silent") return Effect.delay(Effect.fail({ reason: "AttemptTimeout", detail: "" }), 1000)
        const to = nodes[name as Name]
        const reply =
          command === "writes"
            ? to.handle(command, body)
            : Effect.sync(() => to.unsafeHandle(command, body, clock.currentTimeMillisUnsafe(), link))
        return roundTrip === 0 ? reply : Effect.delay(reply, lags.get(name) ?? roundTrip)
      },
      { isolatesCallers }
    )
    const client = Layer.provide(Client.layer({ nodes: listed, replicas, failover, metrics: false }), transport)
    const layer =
      near === undefined
        ? client
        : Layer.provide(
            NearCache.layer({
              capacity: 100,
              ttl: "1 hour",
              consistent: near === "consistent",
              invalidations: Invalidations.throughNodes
            }),
            client
          )
    const own = Clocks.make({
      wall: () => clock.currentTimeMillisUnsafe() + skew,
      monotonic: () => clock.monotonicTimeNanosUnsafe(),
      sleep: (duration) => clock.sleep(duration)
    })
    const inside = <A, E, R>(self: Effect.Effect<A, E, R>) =>
      Effect.provideService(Effect.provide(self, logger), Clock.Clock, own)
    const scope = yield* Scope.fork(yield* Effect.scope)
    yield* Scope.addFinalizer(
      scope,
      Effect.sync(() => (link.destroyed = true))
    )
    const context = yield* inside(Layer.buildWithScope(layer, scope))
    const service = wrap(yield* Effect.provide(GhostDB, context))
    const run = <A, E>(self: Effect.Effect<A, E, GhostDB>) => inside(Effect.provideService(self, GhostDB, service))
    return {
      cuts,
      lags,
      sent,
      run,
      read: run(prices.getOrElse(key, load)),
      write: run(Effect.sync(() => db.row++).pipe(prices.invalidating(key))),
      exit: Scope.close(scope, Exit.void),
      kill: Effect.sync(() => {
        isKilled = link.destroyed = true
      })
    }
  })

  /** Repeats a read for so many milliseconds, and says when the last one began that got an old value. */
  const watch = Effect.fnUntraced(function* <E>(read: Effect.Effect<number, E>, millis = 4000) {
    const from = clock.currentTimeMillisUnsafe()
    let last = -1
    for (let at = 0; at < millis; at = clock.currentTimeMillisUnsafe() - from) {
      const { row } = db
      if ((yield* read) < row) last = at
      yield* Effect.sleep(100)
    }
    return last
  })

  return {
    nodes,
    db,
    load,
    logs,
    start,
    watch,
    /** The number of loads during an effect. */
    loadsIn: <E>(self: Effect.Effect<unknown, E>) =>
      Effect.suspend(() => {
        const before = db.loads
        return Effect.map(self, () => db.loads - before)
      }),
    stop: (name: Name, how: Cut = "refused") =>
      Effect.suspend(() => {
        down.set(name, how)
        return nodes[name].stop
      }),
    restart: (name: Name, keep = true) => Effect.map(nodes[name].start({ keep }), () => down.delete(name))
  }
})

export type World = Effect.Success<ReturnType<typeof makeWorld>>

/** Adds a test in a world of this package's nodes, or of imitated Go servers. */
export const test = (
  name: string,
  body: (world: World) => Generator<Effect.Effect<unknown, unknown, Scope.Scope>, void, never>,
  servers: "nodes" | "Go servers" = "nodes"
) =>
  it.live(name, () =>
    inVirtualTime(Effect.scoped(Effect.flatMap(makeWorld(servers === "Go servers"), Effect.fnUntraced(body))))
  )
