import { assert } from "@effect/vitest"
import { Effect, Fiber, Layer, Logger, Option, Ref, Schedule, Stream } from "effect"
import {
  Client,
  type ClientOptions,
  GhostDB,
  type KeyError,
  NoMoreServers,
  SocketTransport,
  type Topology
} from "effect-ghostdb"
import * as HostileServer from "./HostileServer.ts"
import { until } from "./until.ts"

export type Node = HostileServer.HostileServer

// The clients under test: real sockets

/** The options of tests whose nodes never answer. For all others, a slow machine must not look like a silent node. */
export const impatient = { attemptTimeout: "1 second" } as const
export const maxReplyBytes = 64 * 1024
export const failureThreshold = 3

export const client = (nodes: ReadonlyArray<Node>, options: Partial<ClientOptions> = {}) =>
  Layer.provide(
    Client.layer({
      attemptTimeout: "1 minute",
      deadline: "1 minute",
      replicas: HostileServer.replicas,
      retry: Schedule.recurs(1),
      revive: Schedule.spaced("1 hour"),
      failureThreshold,
      maxReplyBytes,
      nodes: nodes.map(({ address }) => address),
      ...options
    }),
    SocketTransport.layer
  ).pipe(Layer.provide(Logger.layer([])))

/** Waits for the first topology that fulfils a condition. */
export const topologyWhere = (holds: (topology: Topology) => boolean) =>
  GhostDB.topology.pipe(
    Stream.filter(holds),
    Stream.runHead,
    Effect.map(Option.getOrThrow),
    Effect.timeout("1 minute"),
    Effect.orDie
  )

export const isLive =
  ({ address }: Node) =>
  (topology: Topology): boolean =>
    topology.live.some(({ node }) => node === address)

/** The error with which a command fails. Dies if the command succeeds. */
export const failureOf = <A>(command: Effect.Effect<A, NoMoreServers | KeyError, GhostDB>) =>
  Effect.flip(command).pipe(
    Effect.filterOrElse(
      (error) => error instanceof NoMoreServers,
      () => Effect.die(new Error("not a NoMoreServers"))
    ),
    (self) => Effect.orDie(Effect.mapError(self, () => new Error("the command has succeeded")))
  )

export const reasonsOf = ({ failures }: NoMoreServers) => failures.map(({ node, reason }) => `${node} ${reason}`)

export const revivals = { revive: Schedule.spaced("20 millis") }

/** Puts and gets each key, again and again, until it is interrupted; dies at the first wrong answer or failure. */
const traffic = (keys: ReadonlyArray<string>, rounds: Ref.Ref<number>) =>
  Effect.forEach(keys, (key) => Effect.andThen(GhostDB.put(key, key), GhostDB.get(key))).pipe(
    Effect.map((values) => assert.deepStrictEqual<unknown>(values, keys.map(Option.some))),
    Effect.andThen(Ref.update(rounds, (n) => n + 1)),
    Effect.repeat(Schedule.spaced("100 millis"))
  )

/** Makes the first request to every node, however busy the machine is. */
export const greet = GhostDB.flush.pipe(
  Effect.filterOrFail((result) => result === "FLUSHED"),
  Effect.retry({ times: 20 }),
  Effect.orDie
)

/**
 * Two healthy nodes and a client that has used both. A test can make the first one hostile. The value of each key is the key
 * itself.
 */
export const scene = Effect.fnUntraced(function* (options: Partial<ClientOptions> = {}) {
  const hostile = yield* HostileServer.make()
  const sound = yield* HostileServer.make()
  const nodes = [hostile, sound]
  const keys = HostileServer.keysOf(nodes, hostile, 64)
  const others = HostileServer.keysOf(nodes, sound, 8)
  const context = yield* Layer.build(client(nodes, options))
  const put = (key: string) => GhostDB.put(key, key)
  yield* Effect.forEach([...keys, ...others], put, { concurrency: "unbounded" }).pipe(Effect.provide(context))
  return { hostile, sound, keys, others, context }
})

/** Runs `program`, and checks that commands to the other node are unharmed: no failure, no wrong answer, no lost connection. */
export const unharmed = <A, E>(
  { context, others, sound }: Effect.Success<ReturnType<typeof scene>>,
  program: Effect.Effect<A, E, GhostDB>
) =>
  Effect.gen(function* () {
    const rounds = yield* Ref.make(0)
    const fiber = yield* Effect.forkChild(traffic(others, rounds))
    const result = yield* program
    const before = yield* Ref.get(rounds)
    yield* Effect.raceFirst(
      Fiber.join(fiber),
      until("another round on the other node", () => Effect.runSync(Ref.get(rounds)) > before)
    )
    yield* Fiber.interrupt(fiber)
    assert.strictEqual(sound.connections().accepted, 1)
    return result
  }).pipe(Effect.provide(context))
