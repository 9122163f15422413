/** Servers that are reached by their names. */
import type { Socket } from "node:net"
import * as Net from "node:net"
import * as Tls from "node:tls"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option } from "effect"
import { Redis as Client, Cluster } from "ioredis"
import { listening } from "../support/listening.ts"
import * as NameServer from "../support/NameServer.ts"
import { pem, serverTls } from "../support/tls.ts"
import { isLinux } from "../support/tools.ts"
import { poll } from "../support/until.ts"
import { isInstalled } from "./programs.ts"
import { call, freePort, masters, type Server, sentinelOf, start } from "./servers.ts"
import { eventually, processOf } from "./troubles.ts"

const hasty = { attemptTimeout: "200 millis" } as const

/** Ends TLS in front of a server, as an ingress does, and notes the name of each handshake. */
const ingress = Effect.fnUntraced(function* (server: Server) {
  const [named, sockets]: [Set<unknown>, Array<Socket>] = [new Set(), []]
  const front = Tls.createServer(serverTls, (down) => {
    const up = Net.connect(server.port, "127.0.0.1")
    named.add(down.servername)
    sockets.push(
      down.on("error", () => {}),
      up.on("error", () => {})
    )
    down.pipe(up).pipe(down)
  })
  return { named, port: yield* listening(front, "127.0.0.1", () => sockets.forEach((socket) => void socket.destroy())) }
})

describe.skipIf(!isInstalled)("servers with names", () => {
  it.live("silent names of all kinds of servers take one thread together, and hold up no other name", () =>
    Effect.gen(function* () {
      const names = yield* NameServer.make
      const { port } = (yield* masters([16_383])).servers[0]!
      const [a, b, c, d, e] = ["a", "b", "c", "d", "e"].map((label) => names.set(label, "silent"))
      const client = new Cluster([{ host: e, port }], { lazyConnect: true })
      const gone = yield* Effect.forEach(
        [
          { url: `redis://${a}:${port}` },
          { url: `redis://${b}:${port}`, sentinel: "main" },
          { url: [`redis://${c}:${port}`, `redis://${d}:${port}`], cluster: true },
          { client }
        ],
        (options) => processOf({ ...options, ...hasty })
      )
      yield* Effect.forEach(gone, ({ db }) => Effect.flip(db.get("k")), { concurrency: "unbounded" })
      yield* poll(Effect.flip(gone[0]!.db.get("k")), ({ message }) => message.includes("name servers"))
      expect(names.pending()).toBe(1)
      const url = [a, names.set("live", ["127.0.0.1"])].map((host) => `redis://${host}:${port}`)
      const { db } = yield* processOf({ url, cluster: true })
      expect([yield* db.put("k", 1), names.stuck()]).toEqual(["STORED", 1])
    })
  )

  it.live.skipIf(!isLinux)("a silent name leads to its last address, until a late answer names another", () =>
    Effect.gen(function* () {
      const names = yield* NameServer.make
      const old = yield* start(yield* freePort)
      const next = yield* start(yield* freePort)
      const relay = Net.createServer((down) => {
        const up = Net.connect(next.port, "127.0.0.1").on("error", () => {})
        down
          .on("error", () => up.destroy())
          .pipe(up)
          .pipe(down)
      })
      yield* Effect.acquireRelease(
        Effect.sync(() => relay.listen(old.port, "127.0.0.2")),
        () => Effect.sync(() => relay.close())
      )
      yield* call(next, "set", "ghostdb:k", 2)
      const url = `redis://${names.set("moving", ["127.0.0.1"])}:${old.port}`
      const { db } = yield* processOf({ url, attemptTimeout: "1 second" })
      yield* eventually(db.get("k"))
      names.set("moving", "silent")
      yield* call(old, "set", "ghostdb:k", 1)
      yield* call(old, "client", "KILL", "TYPE", "normal")
      expect(yield* eventually(db.get("k"))).toEqual(Option.some(1))
      names.set("moving", ["127.0.0.2"])
      yield* names.unstick
      yield* poll(eventually(db.get("k")), (found) => Option.getOrNull(found) === 2)
    })
  )

  it.live("a Cluster whose nodes should announce names, and have none, is reached at their addresses", () =>
    Effect.gen(function* () {
      const names = yield* NameServer.make
      const { options } = yield* masters([8191, 16_383], "--cluster-preferred-endpoint-type", "hostname")
      const { db } = yield* processOf(options)
      yield* Effect.forEach(["a", "b", "c", "d"], (key) => db.put(key, 1))
      expect(names.timesAsked("?")).toBe(0)
    })
  )

  it.live("the TLS handshake names the host, unless that is an address or the options name another", () =>
    Effect.gen(function* () {
      const server = yield* start(yield* freePort)
      const [{ named, port }, sentinel] = [yield* ingress(server), yield* ingress(yield* sentinelOf(server.port))]
      const tls = { ca: pem("ca.crt") }
      const nameWith = (options: Parameters<typeof processOf>[0], seen = named) =>
        Effect.scoped(
          Effect.gen(function* () {
            seen.clear()
            yield* eventually((yield* processOf(options)).db.put("k", 1))
            return [...seen]
          })
        )
      const url = `rediss://localhost:${port}`
      expect(yield* nameWith({ url, tls })).toEqual(["localhost"])
      expect(yield* nameWith({ url: `rediss://127.0.0.1:${port}`, tls })).toEqual([false])
      expect(yield* nameWith({ url, tls: { ...tls, servername: "ghostdb.test" } })).toEqual(["ghostdb.test"])
      expect(yield* nameWith({ client: new Client(url, { tls, lazyConnect: true }) })).toEqual(["localhost"])
      const group = { url: `redis://localhost:${sentinel.port}`, sentinel: "main", sentinelTls: true, tls }
      expect(yield* nameWith(group, sentinel.named)).toEqual(["localhost"])
      // Nobody listens at the first address.
      const names = yield* NameServer.make
      const twice = `rediss://${names.set("twice", ["127.0.0.2", "127.0.0.1"])}:${port}`
      expect(yield* nameWith({ url: twice, tls: { ...tls, servername: "localhost" } })).toEqual(["localhost"])
    })
  )
})
