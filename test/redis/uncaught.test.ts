import * as Net from "node:net"
import * as Tls from "node:tls"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Exit, Fiber, Option, Redacted, Scope } from "effect"
import * as Redis from "effect-ghostdb/Redis"
import { Redis as Client, Cluster } from "ioredis"
import { vi } from "vitest"
import { recorder } from "../support/recorder.ts"
import { pem } from "../support/tls.ts"
import { loadCopy } from "./copies.ts"
import { isInstalled } from "./programs.ts"
import { freePort, kill, listen, masters, type Server, sentinelOf, start, untilReply } from "./servers.ts"

const host = "127.0.0.1"
const patient = { attemptTimeout: "30 seconds", deadline: "30 seconds" } as const
const brief = { attemptTimeout: "1 second", deadline: "30 seconds" } as const

const server = Effect.flatMap(freePort, (port) => start(port))

/** A Cluster in which the slot of "key" is moving, so that the source answers `ASK` for that key. */
const moving = Effect.fnUntraced(function* (...options: ReadonlyArray<string>) {
  const group = yield* masters([16382, 16383], ...options)
  const [source, target] = group.servers as [Server, Server]
  yield* Effect.promise(async () => {
    const slot = await source.client.cluster("KEYSLOT", "ghostdb:key")
    await target.client.cluster("SETSLOT", slot, "IMPORTING", await source.client.cluster("MYID"))
    await source.client.cluster("SETSLOT", slot, "MIGRATING", await target.client.cluster("MYID"))
  })
  return { options: group.options, source, target }
})

const withoutAsking = ["--user", "app", "on", ">secret", "~*", "+@all", "-asking"]

const redirected = (source: Server) => untilReply(source, ["info", "errorstats"], /errorstat_ASK/)

describe.skipIf(!isInstalled)("while a Cluster moves a slot", () => {
  it.live("a command fails if the target dies before it replies, and the other keys are served", () =>
    Effect.gen(function* () {
      const { options, source, target } = yield* moving()
      const db = yield* Redis.make({ ...options, ...brief })
      yield* Effect.retry(db.flush, { times: 30 })
      yield* Effect.retry(db.put("other", 1), { times: 30 })
      target.child.kill("SIGSTOP")
      const got = yield* Effect.forkChild(Effect.flip(db.get("key")))
      yield* redirected(source)
      yield* kill(target)
      expect((yield* Fiber.join(got))._tag).toBe("NoMoreServers")
      expect(yield* Effect.retry(db.get("other"), { times: 30 })).toEqual(Option.some(1))
    })
  )

  it.live("a command fails if the layer closes before the target replies", () =>
    Effect.gen(function* () {
      const { options, source, target } = yield* moving()
      const scope = yield* Scope.make()
      const db = yield* Scope.provide(Redis.make({ ...options, ...patient }), scope)
      yield* db.flush
      target.child.kill("SIGSTOP")
      const got = yield* Effect.forkChild(Effect.flip(db.get("key")))
      yield* redirected(source)
      yield* Scope.close(scope, Exit.void)
      yield* kill(target)
      expect((yield* Fiber.join(got))._tag).toBe("NoMoreServers")
    })
  )

  it.live("a redirection that arrives after the layer has closed opens no connection", () =>
    Effect.gen(function* () {
      const { options, source } = yield* moving()
      // The client looks up the address of each redirection.
      const natMap = vi.fn(() => null)
      const client = new Cluster(options.url, {
        lazyConnect: true,
        natMap,
        redisOptions: { disconnectTimeout: 60_000 }
      })
      const scope = yield* Scope.make()
      const db = yield* Scope.provide(Redis.make({ client, ...patient }), scope)
      yield* db.flush
      source.child.kill("SIGSTOP")
      expect((yield* Effect.timeoutOption(db.get("key"), 10))._tag).toBe("None")
      yield* Scope.close(scope, Exit.void)
      const connect = yield* Effect.acquireRelease(
        Effect.sync(() => vi.spyOn(Client.prototype, "connect")),
        (spy) => Effect.sync(() => spy.mockRestore())
      )
      natMap.mockClear()
      source.child.kill("SIGCONT")
      yield* Effect.promise(() => vi.waitFor(() => expect(natMap).toHaveBeenCalled(), { timeout: 60_000 }))
      expect(connect).not.toHaveBeenCalled()
    })
  )

  it.live("a user without +asking is told of that right, and is served once it is granted", () =>
    Effect.gen(function* () {
      const { options, target } = yield* moving(...withoutAsking)
      const db = yield* Redis.make({ ...options, ...brief, username: "app", password: Redacted.make("secret") })
      yield* Effect.retry(db.flush, { times: 30 })
      expect((yield* Effect.flip(db.get("key"))).message).toContain("+asking")
      // The refusal does not pass for one of scripts, at which `add` answers that the key has a value.
      expect((yield* Effect.flip(db.add("key", 1))).message).toContain("+asking")
      yield* Effect.promise(() => target.client.acl("SETUSER", "app", "+asking"))
      expect(yield* Effect.retry(db.add("key", 1), { times: 30 })).toBe("STORED")
    })
  )

  it.live("a refused ASKING fails the command of a client that pipelines, and that client stays as it is", () =>
    Effect.gen(function* () {
      const { options } = yield* moving(...withoutAsking)
      const redisOptions = { username: "app", password: "secret", enableAutoPipelining: true }
      const client = new Cluster(options.url, { lazyConnect: true, redisOptions: { ...redisOptions } })
      yield* Effect.addFinalizer(() => Effect.sync(() => client.disconnect()))
      const db = yield* Redis.make({ client, ...brief })
      yield* Effect.retry(db.put("other", 1), { times: 30 })
      expect((yield* Effect.flip(db.get("key")))._tag).toBe("NoMoreServers")
      expect(client.options.redisOptions).toEqual(redisOptions)
      expect(yield* Effect.promise(() => client.get("ghostdb:other"))).toBe("1")
    })
  )
})

describe.skipIf(!isInstalled)("with the program's own client", () => {
  it.live("a database that is not a number is database 0, as it is for the client", () =>
    Effect.gen(function* () {
      const one = yield* server
      const client = new Client({ host, port: one.port, db: Number.NaN, lazyConnect: true })
      const { layer, lines } = recorder()
      const db = yield* Effect.provide(Redis.make({ client, attemptTimeout: "1 minute", deadline: "1 minute" }), layer)
      expect(lines).toEqual([])
      expect(yield* db.put("key", 1)).toBe("STORED")
      yield* untilReply(one, ["info", "keyspace"], /db0:keys=1/)
    })
  )

  it.live("commands are served although a Sentinel refuses to renew the subscription to failovers", () =>
    Effect.gen(function* () {
      const sentinel = yield* sentinelOf((yield* server).port)
      const client = new Client({
        sentinels: [{ host, port: sentinel.port }],
        name: "main",
        failoverDetector: true,
        sentinelReconnectStrategy: () => 10,
        lazyConnect: true
      })
      const db = yield* Redis.make({ client, ...patient })
      yield* untilReply(sentinel, ["client", "list"], / sub=2 /)
      yield* Effect.promise(async () => {
        await sentinel.client.acl("SETUSER", "default", "-subscribe")
        await sentinel.client.call("client", "KILL", "TYPE", "pubsub")
      })
      yield* untilReply(sentinel, ["acl", "log"], /subscribe/)
      expect(yield* db.put("key", 1)).toBe("STORED")
    })
  )

  it.live("a command is served if that client comes from another copy of ioredis", () =>
    Effect.gen(function* () {
      const other = yield* loadCopy()
      const clients = [
        new other.Client({ host, port: (yield* server).port, lazyConnect: true }),
        new other.Cluster((yield* masters([16383])).options.url, { lazyConnect: true })
      ]
      for (const client of clients) {
        const db = yield* Redis.make({ client, ...patient })
        expect(yield* db.get("key")).toEqual(Option.none())
      }
    })
  )
})

/** A server whose sockets fail twice for a client: it answers with a damaged TLS record, and resets at the alert. */
const damaging = Effect.gen(function* () {
  const sockets = new Set<Net.Socket>()
  const resets = { count: 0 }
  const secure = Tls.createServer({ cert: pem("server.crt"), key: pem("server.key") })
  const securePort = yield* listen(secure, 0)
  const bySourcePort = new Map<number | undefined, Net.Socket>()
  const front = Net.createServer((down) => {
    const up = Net.connect(securePort, host, () => bySourcePort.set(up.localPort, down))
    for (const socket of [down, up]) sockets.add(socket.on("error", () => {}))
    down.pipe(up).pipe(down)
  })
  secure.on("secureConnection", (socket) => {
    const down = bySourcePort.get(socket.remotePort)
    socket.on("error", () => {})
    socket.once("data", () => {
      down?.unpipe()
      down?.on("close", () => resets.count++)
      down?.once("data", () => down.resetAndDestroy()).resume()
      down?.write(Buffer.concat([Buffer.from([23, 3, 3, 0, 32]), Buffer.alloc(32)]))
    })
  })
  yield* Effect.addFinalizer(() =>
    Effect.sync(() => {
      front.close()
      secure.close()
      for (const socket of sockets) socket.destroy()
    })
  )
  return { url: `rediss://${host}:${yield* listen(front, 0)}`, resets }
})

describe("a TLS connection that is damaged and then reset", () => {
  const kinds = { "one server": {}, "a Cluster": { cluster: true }, Sentinels: { sentinel: "main", sentinelTls: true } }
  for (const [kind, ofKind] of Object.entries(kinds)) {
    it.live(`to ${kind} makes commands fail, and is replaced`, () =>
      Effect.gen(function* () {
        const { resets, url } = yield* damaging
        const options = { ...ofKind, ...brief, url, tls: { ca: pem("ca.crt") } }
        const db = yield* Redis.make(options)
        yield* Redis.invalidations(options)
        expect((yield* Effect.flip(db.get("key")))._tag).toBe("NoMoreServers")
        yield* Effect.promise(() => vi.waitFor(() => expect(resets.count).toBeGreaterThan(4), { timeout: 60_000 }))
      })
    )
  }
})
