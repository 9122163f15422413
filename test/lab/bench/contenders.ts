/** The clients that the scenarios compare, by name. */

import * as Http from "node:http"
import * as NodeHttpClient from "@effect/platform-node/NodeHttpClient"
import * as Undici from "@effect/platform-node/Undici"
import { Effect, Layer, ManagedRuntime, Option } from "effect"
import { Client, FetchTransport, GhostDB, type Json, SocketTransport } from "effect-ghostdb"
import { layer as overHttpClient } from "effect-ghostdb/HttpClientTransport"
import type { Transport } from "effect-ghostdb/Transport"
import { protocols } from "../../../src/client/protocol/Dialects.ts"
import { stringOf } from "../../../src/core/model/JsonCodec.ts"
import { keys, type Load, textOf } from "./load.ts"
import type { Contestant, Meter } from "./meter.ts"
import { type Post, plainPost } from "./plainClient.ts"

/** Takes the items in turn: the next key, or the next node if a contender has no ring. */
const turn = <A>(items: ReadonlyArray<A>): (() => A) => {
  let at = 0
  return () => {
    const item = items[at]
    if (item === undefined) throw new Error("nothing to take")
    at = at + 1 === items.length ? 0 : at + 1
    return item
  }
}

const nextKey = turn(keys)

// Contenders based on promises

interface Commands {
  readonly get: (key: string) => Promise<unknown>
  readonly put: (key: string, value: Json) => Promise<unknown>
}

const ofPromises = ({ bytes, command, inFlight }: Load, { get, put }: Commands): Contestant => {
  const value = textOf(bytes)
  const once = command === "get" ? () => get(nextKey()) : () => put(nextKey(), value)
  const worker = async (meter: Meter) => {
    while (!meter.done) {
      const startedAt = meter.begin()
      await once()
      meter.end(startedAt)
    }
  }
  return { once, run: (meter) => Promise.all(Array.from({ length: inFlight }, () => worker(meter))) }
}

const v2 = protocols.v2

/** The commands of a client that can only post. It encodes requests and parses replies, but does not check them. */
const commandsOf = (next: () => Post): Commands => ({
  get: async (key) => JSON.parse(await next()("get", stringOf(v2.get(key).encode()))).Gobj.Value,
  put: async (key, value) =>
    JSON.parse(await next()("put", stringOf(v2.put(key, () => JSON.stringify(value), -1).encode()))).Message
})

const ofPosts = (load: Load, connect: (node: string) => Post): Contestant =>
  ofPromises(load, commandsOf(turn(load.nodes.map(connect))))

/** Undici's pipeline length. Requests beyond it wait in undici's queue, which is faster than a longer pipeline. */
const pipelining = 64

const pool = (node: string) => new Undici.Pool(`http://${node}`, { connections: 1, pipelining })

const jsonHeaders = { "content-type": "application/json" }

/** The options that make undici pipeline a POST. */
const pipelined = { method: "POST", headers: jsonHeaders, idempotent: true, blocking: false } as const

/** Undici's fastest way, which makes no stream of a reply's body. */
const dispatchPost = (node: string): Post => {
  const to = pool(node)
  return (command, body) =>
    new Promise((resolve, reject) => {
      const chunks: Array<Buffer> = []
      to.dispatch(
        { ...pipelined, path: `/${command}`, body },
        {
          onRequestStart() {},
          onResponseStart() {},
          onResponseData: (_, chunk) => void chunks.push(chunk),
          onResponseEnd: () => resolve(String(chunks.length === 1 ? chunks[0] : Buffer.concat(chunks))),
          onResponseError: (_, error) => reject(error)
        }
      )
    })
}

// Contenders based on Effect

const ofEffect = async (load: Load, provided: Layer.Layer<GhostDB>): Promise<Contestant> => {
  const runtime = ManagedRuntime.make(provided)
  await runtime.context()
  const value = textOf(load.bytes)
  const once: () => Effect.Effect<unknown, unknown, GhostDB> =
    load.command === "get" ? () => GhostDB.get(nextKey()) : () => GhostDB.put(nextKey(), value)
  const worker = (meter: Meter) => {
    let startedAt = 0
    return Effect.whileLoop({
      while: () => !meter.done,
      body: () => {
        startedAt = meter.begin()
        return once()
      },
      step: () => meter.end(startedAt)
    })
  }
  return {
    once: () =>
      runtime.runPromise(once()).then((answer) => (Option.isOption(answer) ? Option.getOrUndefined(answer) : answer)),
    run: (meter) =>
      runtime.runPromise(
        Effect.all(
          Array.from({ length: load.inFlight }, () => worker(meter)),
          { concurrency: "unbounded", discard: true }
        )
      )
  }
}

/**
 * The client as users have it, except that it has no nodes file, and that its attempts may take longer on a busy
 * machine.
 */
const client = (load: Load, transport: Layer.Layer<Transport>): Layer.Layer<GhostDB> =>
  Client.layer({ attemptTimeout: "10 seconds", deadline: "20 seconds", nodes: load.nodes }).pipe(
    Layer.provide(transport),
    Layer.orDie
  )

/** The next keys of a batch. */
const nextKeys = (count: number) => Array.from({ length: count }, nextKey)

/** A batch is one operation on many keys. The next one begins when it has ended. */
const ofBatches = (load: Load, run: (keys: ReadonlyArray<string>) => Promise<unknown>): Contestant => ({
  weight: load.batch,
  once: () => run(nextKeys(load.batch)),
  run: async (meter) => {
    while (!meter.done) {
      const startedAt = meter.begin()
      await run(nextKeys(load.batch))
      meter.end(startedAt)
    }
  }
})

const many = async (load: Load): Promise<Contestant> => {
  const runtime = ManagedRuntime.make(client(load, SocketTransport.layer))
  await runtime.context()
  const value = textOf(load.bytes)
  return ofBatches(load, async (keys) => {
    const results =
      load.command === "get"
        ? await runtime.runPromise(GhostDB.getMany(keys))
        : await runtime.runPromise(GhostDB.putMany(keys.map((key) => [key, value] as const)))
    if (results.size !== keys.length) throw new Error("keys without a result")
  })
}

/** The same service on Redis. */
const onRedis = ({ peerPort }: Load): Layer.Layer<GhostDB> =>
  Layer.unwrap(
    Effect.map(
      Effect.promise(() => import("effect-ghostdb/Redis")),
      ({ layer }) =>
        layer({ url: `redis://127.0.0.1:${peerPort}`, attemptTimeout: "10 seconds", deadline: "20 seconds" })
    )
  )

/** One contender. */
export interface Contender {
  /** Its name in the table. */
  readonly label: string
  /** The server that it needs instead of GhostDB's nodes. */
  readonly peer?: "redis" | "memcached"
  readonly make: (load: Load) => Promise<Contestant>
}

const contender = (
  label: string,
  make: (load: Load) => Contestant | Promise<Contestant>,
  peer?: Contender["peer"]
) => ({
  label,
  make: async (load: Load) => make(load),
  ...(peer === undefined ? {} : { peer })
})

export const contenders = {
  full: contender("effect-ghostdb", (load) => ofEffect(load, client(load, SocketTransport.layer))),
  "full-httpclient": contender("effect-ghostdb over HttpClient", (load) =>
    ofEffect(load, client(load, Layer.provide(overHttpClient, NodeHttpClient.layerUndici)))
  ),
  "full-fetch": contender("effect-ghostdb over FetchTransport", (load) =>
    ofEffect(load, client(load, FetchTransport.layerWith({ concurrency: load.inFlight })))
  ),
  "get-many": contender("effect-ghostdb, many keys", many),
  "ioredis-pipeline": contender(
    "ioredis pipeline, on Redis",
    async (load) => {
      const { Redis } = await import("ioredis")
      const redis = new Redis({ host: "127.0.0.1", port: load.peerPort })
      const json = JSON.stringify(textOf(load.bytes))
      for (const key of keys) await redis.set(key, json)
      return ofBatches(load, async (keys) => {
        const pipeline = redis.pipeline()
        for (const key of keys) load.command === "get" ? pipeline.get(key) : pipeline.set(key, json)
        const replies = (await pipeline.exec()) ?? []
        const results = new Map<string, unknown>()
        for (const [index, [error, reply]] of replies.entries()) {
          if (error !== null) throw error
          results.set(keys[index] ?? "", load.command === "get" ? JSON.parse(String(reply)) : reply)
        }
        if (results.size !== keys.length) throw new Error("keys without a result")
      })
    },
    "redis"
  ),
  plain: contender("plain socket client", (load) => ofPosts(load, plainPost)),
  undici: contender("undici Pool.request", (load) =>
    ofPosts(load, (node) => {
      const to = pool(node)
      return async (command, body) => (await to.request({ ...pipelined, path: `/${command}`, body })).body.text()
    })
  ),
  "undici-dispatch": contender("undici dispatch", (load) => ofPosts(load, dispatchPost)),
  "http-request": contender("http.request, as the JavaScript SDK", (load) => {
    const agent = new Http.Agent({ keepAlive: true })
    return ofPosts(load, (node) => {
      const [host, port] = node.split(":")
      return (command, body) =>
        new Promise((resolve, reject) => {
          const headers = { ...jsonHeaders, "content-length": Buffer.byteLength(body) }
          Http.request({ host, port, path: `/${command}`, method: "POST", headers, agent }, (reply) => {
            let text = ""
            reply.setEncoding("utf8")
            reply.on("data", (chunk: string) => {
              text += chunk
            })
            reply.on("end", () => resolve(text))
          })
            .on("error", reject)
            .end(body)
        })
    })
  }),
  ioredis: contender(
    "ioredis, on Redis",
    async (load) => {
      const { Redis } = await import("ioredis")
      const redis = new Redis({ host: "127.0.0.1", port: load.peerPort, enableAutoPipelining: true })
      return ofPromises(load, {
        get: async (key) => JSON.parse((await redis.get(key)) ?? ""),
        put: async (key, value) => ((await redis.set(key, JSON.stringify(value))) === "OK" ? "STORED" : "NOT_STORED")
      })
    },
    "redis"
  ),
  "on-redis": contender("effect-ghostdb, on Redis", (load) => ofEffect(load, onRedis(load)), "redis"),
  "node-redis": contender(
    "node-redis, on Redis",
    async (load) => {
      const { createClient } = await import("redis")
      const redis = createClient({ socket: { host: "127.0.0.1", port: load.peerPort } })
      await redis.connect()
      return ofPromises(load, {
        get: async (key) => JSON.parse((await redis.get(key)) ?? ""),
        put: async (key, value) => ((await redis.set(key, JSON.stringify(value))) === "OK" ? "STORED" : "NOT_STORED")
      })
    },
    "redis"
  ),
  memjs: contender(
    "memjs, on memcached",
    async (load) => {
      const { Client } = await import("memjs")
      const memcached = Client.create(`127.0.0.1:${load.peerPort}`, { timeout: 10 })
      return ofPromises(load, {
        get: async (key) => JSON.parse(String((await memcached.get(key)).value)),
        put: async (key, value) => ((await memcached.set(key, JSON.stringify(value), {})) ? "STORED" : "NOT_STORED")
      })
    },
    "memcached"
  )
} satisfies Record<string, Contender>

export type ContenderName = keyof typeof contenders
