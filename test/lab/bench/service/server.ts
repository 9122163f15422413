/** The process of one contender. Its argument is a {@link CacheName}, and it answers each {@link Message}. */
import { writeFileSync } from "node:fs"
import { createServer } from "node:http"
import { Session } from "node:inspector/promises"
import type { AddressInfo } from "node:net"
import * as HttpLayerRouter from "@effect/platform/HttpLayerRouter"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import { host, type Place } from "../calls/Place.js"
import { Api } from "./app/Api.js"
import * as Handlers from "./app/handlers.js"

/** A process loads only the library that it measures. */
const caches = {
  none: async () => (await import("./caches/none.js")).make,
  plain: async () => (await import("./caches/ghostdb.js")).plain,
  near: async () => (await import("./caches/ghostdb.js")).near,
  "near-hour": async () => (await import("./caches/ghostdb.js")).nearForAnHour,
  ioredis: async () => (await import("./caches/ioredis.js")).make,
  bentocache: async () => (await import("./caches/bentocache.js")).make
}

export type CacheName = keyof typeof caches

export type Message =
  /** Ends the running service, if any, and starts one on these servers. The answer is its port. */
  | { readonly type: "serve"; readonly place: Place }
  /** The answer is the process's CPU microseconds and its loads so far. */
  | { readonly type: "count" }
  | { readonly type: "start profile" }
  | { readonly type: "save profile"; readonly file: string }

let loads = 0
let stop = async () => {}

const serve = async (place: Place) => {
  await stop()
  const cache = (await caches[process.argv[2] as CacheName]())(place)
  // Connections stay open during the other contenders' turns.
  const server = createServer({ keepAliveTimeout: 0 })
  const routes = HttpLayerRouter.addHttpApi(Api).pipe(Layer.provide(Handlers.layer(cache, () => loads++)))
  const runtime = HttpLayerRouter.serve(routes, {
    ...(cache.middleware && { middleware: cache.middleware }),
    disableLogger: true,
    disableListenLog: true
  }).pipe(
    Layer.provide(cache.layer),
    Layer.provide(NodeHttpServer.layer(() => server, { host, port: 0 })),
    ManagedRuntime.make
  )
  await runtime.runPromise(Effect.void)
  stop = () => runtime.dispose()
  return (server.address() as AddressInfo).port
}

const inspector = new Session()

const answer = async (message: Message) => {
  switch (message.type) {
    case "serve":
      return serve(message.place)
    case "count": {
      const { system, user } = process.cpuUsage()
      return [system + user, loads]
    }
    case "start profile":
      inspector.connect()
      await inspector.post("Profiler.enable")
      await inspector.post("Profiler.setSamplingInterval", { interval: 250 })
      await inspector.post("Profiler.start")
      return "started"
    case "save profile":
      writeFileSync(message.file, JSON.stringify((await inspector.post("Profiler.stop")).profile))
      inspector.disconnect()
      return "saved"
  }
}

process.on("message", async (message: Message) => process.send?.(await answer(message)))
process.on("disconnect", () => process.exit())
process.send?.("ready")
