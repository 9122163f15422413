/** Processes with a consistent near cache, whose long polls never return. So only confirmations tell it of writes. */
import { Effect, Schema } from "effect"
import { GhostDB, Invalidations } from "effect-ghostdb"
import { start } from "../cache/table-driven/scenes.ts"
import { settle } from "../support/cache.ts"
import { inProcess } from "../support/clusters.ts"
import { makeServer, type NearOptions, nearCacheOn, type Trouble } from "./processes.ts"
import type { Call } from "./writers.ts"

export const consistent = { invalidations: Invalidations.throughNodes, consistent: true }

const isConfirmation = (command: string, body: string) => command === "ping" && body.includes('"After"')

const deaf: Trouble = (send, command) => (command === "writes" ? Effect.never : send)

export const onConfirmations =
  (trouble: (send: Parameters<Trouble>[0]) => ReturnType<Trouble>): Trouble =>
  (send, command, body) =>
    isConfirmation(command, body) ? trouble(send) : send

/** A reader with a near cache, and a writer without one. */
export const twoProcesses = Effect.fnUntraced(function* (
  options: NearOptions = consistent,
  ofNode?: Parameters<typeof makeServer>[0]
) {
  const server = yield* makeServer(ofNode)
  const [network, other] = [yield* server.connect(), yield* server.connect()]
  yield* start(network.during(deaf, Effect.never))
  const near = yield* nearCacheOn(network.db, options)
  /** The confirmations and the reads that an effect sends to the node. */
  const requestsOf = (effect: Call<unknown>) =>
    Effect.suspend(() => {
      const sent = { confirmations: 0, gets: 0 }
      const count: Trouble = (send, command, body) => {
        if (command === "get") sent.gets++
        if (isConfirmation(command, body)) sent.confirmations++
        return send
      }
      return Effect.as(network.during(count, Effect.andThen(near.run(effect), settle)), sent)
    })
  return { near, network, reader: near.run, requestsOf, writer: inProcess(other.db) }
})

export const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour", tags: ["prices"] })
export const price = prices.getOrElse("tea", Effect.succeed(0))

/** Two processes, of which the reader holds the price 1. */
export const withPrice = Effect.fnUntraced(function* (options?: NearOptions) {
  const processes = yield* twoProcesses(options)
  yield* processes.writer(prices.put("tea", 1))
  yield* processes.reader(Effect.all([price, price]))
  return { ...processes, raise: processes.writer(prices.put("tea", 2)) }
})
