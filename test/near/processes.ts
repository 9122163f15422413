/**
 * Processes on one node in memory, each with a network that a test can disturb. A near cache runs beneath any wrapper
 * around the service, so only a transport can keep one of its requests in flight.
 */
import { Clock, Context, Effect, Fiber, Latch, Layer, Schedule } from "effect"
import {
  CacheNode,
  Client,
  GhostDB,
  type GhostDBOptions,
  type GhostDBService,
  NearCache,
  type Transport
} from "effect-ghostdb"
import { start } from "../cache/table-driven/scenes.ts"
import { settle } from "../support/cache.ts"
import { inProcess } from "../support/clusters.ts"
import * as FakeTransport from "../support/FakeTransport.ts"
import { maxMemory } from "./writers.ts"

type Send = Effect.Effect<Transport.Reply>

/** What the network does with a request. `send` delivers it, and gives the node's reply. */
export type Trouble = (send: Send, command: string, body: string) => Send

/** A proxy's reply in place of the node's. It fails one command, and the node does not count as dead. */
export const noAnswer: Send = Effect.succeed({ status: 408, body: "" })

export const onWrites =
  (trouble: (send: Send) => Send): Trouble =>
  (send, command) =>
    ["put", "add", "delete", "flush"].includes(command) ? trouble(send) : send

/** How many entries the node has room for. */
export const keyspaceSize = 10

/** Such a node answers long polls without a timer, so that the test clock need not move. */
const inMemory = { isInProcess: true, answersAtOnce: () => true }

export const makeServer = Effect.fnUntraced(function* (options: CacheNode.CacheNodeOptions = {}) {
  const [node, clock] = [yield* CacheNode.make({ keyspaceSize, maxMemory, ...options }), yield* Clock.Clock]
  let ahead = 0
  const handle = (command: string, body: string): Send =>
    Effect.andThen(
      command === "writes" ? node.writes.awaitWrites(body) : Effect.void,
      Effect.sync(() => node.unsafeHandle(command, body, clock.currentTimeMillisUnsafe() + ahead))
    )

  const connect = Effect.fnUntraced(function* (options: GhostDBOptions = {}) {
    const troubles = new Set<Trouble>()
    const transport = FakeTransport.layer(
      (_, command, body) => [...troubles].reduce((send, next) => next(send, command, body), handle(command, body)),
      inMemory
    )
    const client = Client.make({ nodes: ["node"], replicas: 1, metrics: false, retry: Schedule.recurs(0), ...options })
    const db = yield* Effect.provide(client, transport)
    // Until a client knows its node, the first key of a batch goes ahead alone.
    yield* db.get("greeting")

    /** Runs an effect. The requests that this process sends meanwhile meet the trouble. */
    const during = <A, E, R>(trouble: Trouble, effect: Effect.Effect<A, E, R>) =>
      Effect.suspend(() => {
        troubles.add(trouble)
        return Effect.ensuring(
          effect,
          Effect.sync(() => troubles.delete(trouble))
        )
      })

    /** Starts a call, and holds up its requests where `at` waits. `finish` lets them go on, and gives its result. */
    const heldUp = <A, E, R>(at: (wait: Effect.Effect<void>) => Trouble, call: Effect.Effect<A, E, R>) =>
      Effect.gen(function* () {
        const gate = yield* Latch.make()
        let isWaiting = false
        const wait = Effect.suspend(() => {
          isWaiting = true
          return gate.await
        })
        const fiber = yield* during(at(wait), start(call))
        if (!isWaiting) return yield* Effect.die(new Error("the call has sent nothing that could be held up"))
        return { fiber, finish: Effect.andThen(gate.open, Fiber.join(fiber)) }
      })

    return {
      db,
      during,
      heldUp,
      /** Starts a read. The node answers it, but the replies whose requests contain the text stay on their way. */
      inFlight: <A, E, R>(read: Effect.Effect<A, E, R>, text = "") =>
        heldUp(
          (wait) => (send, command, body) =>
            command === "get" && body.includes(text) ? Effect.tap(send, () => wait) : send,
          read
        ),
      /** How many keys an effect reads from the node. */
      readsOf: <E, R>(effect: Effect.Effect<unknown, E, R>) =>
        Effect.suspend(() => {
          let reads = 0
          const count: Trouble = (send, command) => {
            if (command === "get") reads++
            return send
          }
          return Effect.map(during(count, effect), () => reads)
        })
    }
  })

  return {
    node,
    connect,
    /** Sets the node's clock ahead by three days, so that entries expire there before any client expects it. */
    expire: Effect.sync(() => {
      ahead += 3 * 86_400_000
    })
  }
})

export type Server = Effect.Success<ReturnType<typeof makeServer>>

export type NearOptions = Partial<Parameters<typeof NearCache.layer>[0]>

/** Puts a near cache that also holds absences in front of a client. `run` runs an effect behind it. */
export const nearCacheOn = Effect.fnUntraced(function* (db: GhostDBService, options: NearOptions = {}) {
  const layer = NearCache.layer({ capacity: 100, ttl: "1 day", absenceTtl: "1 day", consistent: false, ...options })
  const context = yield* inProcess(db)(Layer.build(layer))
  if (options.invalidations !== undefined) yield* settle
  const near = Context.get(context, GhostDB)
  return { ...Context.get(context, NearCache), db: near, run: inProcess(near) }
})
