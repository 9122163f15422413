/** Other programs on the same nodes. They run in the checker's own process, and none of them changes a judged key. */
import { Effect, Layer, Option, References, Schedule } from "effect"
import { Client, GhostDB, SocketTransport, Transport } from "effect-ghostdb"
import type { Random } from "../simulation/Random.ts"

const keys = Array.from({ length: 300 }, (_, at) => `kept:${at}`)

const clientOf = (nodes: ReadonlyArray<string>, transport: Layer.Layer<Transport.Transport> = SocketTransport.layer) =>
  Layer.provide(Client.layer({ nodes, replicas: 40 }), transport)

/** The second judge: stores entries that nobody replaces. Its result counts those that a new client then misses. */
export const keep = (nodes: ReadonlyArray<string>): Effect.Effect<Effect.Effect<number>> => {
  const run = <A, E>(self: Effect.Effect<A, E, GhostDB>) => Effect.orDie(Effect.provide(self, clientOf(nodes)))
  const missing = run(Effect.filter(keys, (key) => Effect.map(GhostDB.get(key), Option.isNone)))
  // A node in quarantine asks a client to end it every five seconds at the latest.
  const atLast = Effect.repeat(Effect.delay(missing, "1 second"), { until: ({ length }) => length === 0, times: 6 })
  return Effect.as(
    run(Effect.forEach(keys, (key) => GhostDB.put(key, 1))),
    Effect.map(atLast, ({ length }) => length)
  )
}

/** A program that only reads loses its whole network for some seconds, and gets it back node by node. */
export const hiccup = (nodes: ReadonlyArray<string>, random: Random): Effect.Effect<void> => {
  const cut = new Set<string>()
  const silence: ReturnType<Transport.Connections["post"]> = Effect.delay(
    Effect.fail({ reason: "AttemptTimeout", detail: "cut off" }),
    "1 second"
  )
  const shaky = Effect.map(Transport.Transport, (sockets) =>
    Transport.Transport.of({
      connect: (...options) =>
        Effect.map(sockets.connect(...options), ({ interrupt, post, release }) => ({
          interrupt,
          release,
          post: (node, ...request) => Effect.suspend(() => (cut.has(node) ? silence : post(node, ...request)))
        }))
    })
  )
  return Effect.gen(function* () {
    const reading = Effect.repeat(GhostDB.getMany(keys.slice(0, 20)), Schedule.spaced("200 millis"))
    yield* Effect.forkScoped(Effect.interruptible(reading))
    yield* Effect.sleep("500 millis")
    for (const node of nodes) cut.add(node)
    yield* Effect.sleep(random.between(2500, 5000))
    while (cut.size > 0) {
      cut.delete(random.pick([...cut]))
      yield* Effect.sleep(random.between(0, 2500))
    }
  }).pipe(
    Effect.scoped,
    Effect.provide(clientOf(nodes, Layer.provide(Layer.effect(Transport.Transport, shaky), SocketTransport.layer))),
    Effect.provideService(References.MinimumLogLevel, "Error"),
    Effect.orDie
  )
}

/** Writes so many new keys, and expires a tenth as many tags. */
export const flood = (nodes: ReadonlyArray<string>, count: number): Effect.Effect<void> =>
  Effect.suspend(() => {
    const start = crypto.randomUUID()
    const names = Array.from({ length: count }, (_, at) => `${start}:${at}`)
    const entries = names.map((name) => [name, 1] as const)
    return Effect.andThen(GhostDB.putMany(entries, { ttl: 2 }), GhostDB.expireTags(names.slice(0, count / 10)))
  }).pipe(Effect.provide(clientOf(nodes)), Effect.ignore)
