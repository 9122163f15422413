/** A write that is sent again applies once, and one that arrives late undoes nothing. */
import * as Net from "node:net"
import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect, Fiber, Latch, Logger, Option, Schema, type Scope } from "effect"
import { Client, GhostDB, type GhostDBService } from "effect-ghostdb"
import * as Gateway from "effect-ghostdb/Gateway"
import * as NodeServer from "effect-ghostdb/NodeServer"
import * as Redis from "effect-ghostdb/Redis"
import * as SocketTransport from "effect-ghostdb/SocketTransport"
import * as Later from "../../../src/core/runtime/Later.ts"
import { holdsReceipts } from "../../../src/redis/connection/ReceiptKeys.ts"
import { listening } from "../../support/listening.ts"
import { until } from "../../support/until.ts"
import { isInstalled } from "../programs.ts"
import { call, freePort, masters, sentinelOf, start, untilReply, urlOf } from "../servers.ts"
import { eventually } from "../troubles.ts"

const host = "127.0.0.1"

const patient = { attemptTimeout: "30 seconds", deadline: "1 minute" } as const

type Timeouts = Pick<Redis.RedisOptions, "attemptTimeout" | "deadline">

/** A proxy that can hold back a write with the word "target" in it, or the reply to it. */
const proxyTo = Effect.fnUntraced(function* (to: number) {
  const sockets: Array<Net.Socket> = []
  let trap: ((near: Net.Socket, bytes: Buffer) => void) | undefined
  const server = Net.createServer((near) => {
    const far = Net.connect(to, host)
    for (const socket of [near, far]) sockets.push(socket.on("error", () => {}))
    near.on("data", (bytes: Buffer) => {
      // A read may go ahead of the write in the same packet.
      const from = bytes.includes("POST /get") ? bytes.indexOf("POST /put") : 0
      const sprung = from >= 0 && bytes.includes("target", from) ? trap : undefined
      if (sprung === undefined) return void far.write(bytes)
      trap = undefined
      near.pause()
      far.write(bytes.subarray(0, from))
      sprung(near, bytes.subarray(from))
    })
    far.pipe(near)
  })
  const port = yield* listening(server, host, () => sockets.forEach((socket) => void socket.destroy()))
  /** Starts a write, and waits for its request. `deliver` has the server answer that, and `cut` loses the answer. */
  const hold = Effect.fnUntraced(function* <A, E>(write: Effect.Effect<A, E>) {
    const [isHeld, isAnswered] = [yield* Latch.make(), yield* Latch.make()]
    const held = { deliver: () => {}, cut: () => {} }
    trap = (near, bytes) => {
      // A connection of its own outlasts the client's `CLIENT KILL`.
      const deliver = () => {
        const late = Net.connect(to, host).once("data", () => Later.open(isAnswered))
        sockets.push(late.on("error", () => {}))
        late.write(bytes)
      }
      Object.assign(held, { deliver, cut: () => near.destroy() })
      Later.open(isHeld)
    }
    const fiber = yield* Effect.forkChild(write)
    yield* isHeld.await
    const deliver = Effect.andThen(Effect.sync(held.deliver), isAnswered.await)
    return { deliver, fiber, repeat: Effect.andThen(Effect.sync(held.cut), Fiber.join(fiber)) }
  })
  /** Has the caller of a write leave, waits until the write is late for a hasty client, and gives its delivery. */
  const abandon = Effect.fnUntraced(function* <A, E>(write: Effect.Effect<A, E>) {
    const { deliver, fiber } = yield* hold(write)
    const lateAt = Date.now() + 250
    yield* Fiber.interrupt(fiber)
    yield* until("the write is late", () => Date.now() > lateAt)
    return deliver
  })
  return { abandon, hold, port }
})

interface Place {
  readonly proxy: Effect.Success<ReturnType<typeof proxyTo>>
  /** A client behind the proxy. */
  readonly connect: (timeouts: Timeouts) => Effect.Effect<GhostDBService, unknown, Scope.Scope>
}

const redis = Effect.flatMap(freePort, start)

const behind = (port: number, optionsOf: (proxy: number) => Effect.Effect<Redis.RedisOptions, never, Scope.Scope>) =>
  Effect.gen(function* (): Effect.gen.Return<Place, never, Scope.Scope> {
    const proxy = yield* Effect.orDie(proxyTo(port))
    const options = yield* optionsOf(proxy.port)
    return { proxy, connect: (timeouts) => Redis.make({ ...options, ...timeouts }) }
  })

const asNode = (port: number) =>
  Effect.map(
    proxyTo(port),
    (proxy): Place => ({
      proxy,
      connect: (timeouts) =>
        Effect.provide(Client.make({ nodes: [`${host}:${proxy.port}`], ...timeouts }), SocketTransport.layer)
    })
  )

const places: Readonly<Record<string, Effect.Effect<Place, unknown, Scope.Scope>>> = {
  "one Redis": Effect.flatMap(redis, ({ port }) => behind(port, (port) => Effect.succeed({ url: urlOf({ port }) }))),
  "Redis under Sentinel": Effect.flatMap(redis, ({ port }) =>
    behind(port, (port) =>
      Effect.map(sentinelOf(port, "sentinel down-after-milliseconds main 600000"), (sentinel) => ({
        url: urlOf(sentinel),
        sentinel: "main"
      }))
    )
  ),
  "a Redis Cluster": Effect.flatMap(masters([16_383]), ({ servers: [server] }) =>
    behind(server!.port, (port) =>
      Effect.gen(function* () {
        yield* call(server!, "config", "SET", "cluster-announce-port", port)
        yield* untilReply(server!, ["cluster", "SLOTS"], new RegExp(`,${port},`))
        return { url: urlOf({ port }), cluster: true }
      })
    )
  ),
  "a gateway to Redis": Effect.gen(function* () {
    const db = yield* Redis.make({ url: urlOf(yield* redis), ...patient })
    return yield* asNode((yield* Effect.provideService(Gateway.make(), GhostDB, db)).port)
  }),
  "a node": Effect.flatMap(NodeServer.make({ host, port: 0 }), ({ port }) => asNode(port))
}

const sessions = GhostDB.store("session", Schema.String, { ttl: "1 hour", tags: ["target"], readTimeout: "1 minute" })

for (const [name, place] of Object.entries(places)) {
  it.live.skipIf(name.includes("Redis") && !isInstalled)(
    `on ${name}, a write applies once, and undoes no later one`,
    () =>
      Effect.gen(function* () {
        const { connect, proxy } = yield* place
        const [db, other] = [yield* connect(patient), yield* connect(patient)]
        const found = Effect.map(other.get("target"), Option.getOrNull)
        yield* Effect.all([db.get("any"), other.get("any")])

        // The reply is lost.
        const add = yield* proxy.hold(db.add("target", 1))
        expect(yield* Effect.andThen(add.deliver, add.repeat)).toBe("STORED")
        const denied = yield* proxy.hold(db.add("target", 2))
        yield* Effect.andThen(denied.deliver, other.delete("target"))
        expect([yield* denied.repeat, yield* found]).toEqual(["NOT_STORED", null])
        const put = yield* proxy.hold(db.put("target", 3))
        yield* Effect.andThen(put.deliver, other.put("target", 4))
        expect([yield* put.repeat, yield* found]).toEqual(["STORED", 4])
        const removal = yield* proxy.hold(db.delete("target"))
        yield* Effect.andThen(removal.deliver, other.put("target", 5))
        expect([yield* removal.repeat, yield* found]).toEqual(["REMOVED", 5])
        const expiry = yield* proxy.hold(Effect.provideService(GhostDB.expireTags(["target"]), GhostDB, db))
        yield* Effect.andThen(expiry.deliver, Effect.provideService(sessions.put("ann", "in"), GhostDB, other))
        yield* expiry.repeat
        expect(yield* Effect.provideService(sessions.get("ann"), GhostDB, other)).toEqual(Option.some("in"))

        // The first attempt arrives after the second, and after what has followed that.
        const overtaken = yield* proxy.hold(db.put("target", 6))
        yield* Effect.all([overtaken.repeat, db.put("any", 1), other.flush, overtaken.deliver])
        expect(yield* found).toBe(null)

        // The only attempt arrives after its caller has left.
        const hasty = yield* connect({ attemptTimeout: "200 millis", deadline: "1 minute" })
        yield* eventually(hasty.get("any"))
        const left = yield* proxy.abandon(hasty.put("target", 7))
        yield* Effect.andThen(other.delete("target"), left)
        expect(yield* found).toBe(null)
      }).pipe(Effect.provide(Logger.layer([])))
  )
}

for (const name of ["one Redis", "a Redis Cluster", "a gateway to Redis"]) {
  it.live.skipIf(!isInstalled)(`on ${name}, a late write applies unless it has been overtaken`, () =>
    Effect.gen(function* () {
      const { connect, proxy } = yield* places[name]!
      const other = yield* connect(patient)
      const found = Effect.map(other.get("target"), Option.getOrNull)
      /** Each write has a client of its own, whose connection stays silent afterwards. */
      const late = Effect.fnUntraced(function* (write: Effect.Effect<unknown, unknown, GhostDB>) {
        const db = yield* connect({ attemptTimeout: "200 millis", deadline: "1 minute" })
        yield* eventually(db.get("any"))
        return yield* proxy.abandon(Effect.provideService(write, GhostDB, db))
      })

      // They arrive in the order of their sending, as after a stall.
      const [put, removal] = [yield* late(GhostDB.put("target", 1)), yield* late(GhostDB.delete("target"))]
      yield* Effect.andThen(other.put("any", 1), put)
      expect(yield* found).toBe(1)
      yield* removal
      expect(yield* found).toBe(null)

      yield* Effect.provideService(sessions.put("ann", "in"), GhostDB, other)
      yield* Effect.flatten(late(GhostDB.expireTags(["target"])))
      expect(yield* Effect.provideService(sessions.get("ann"), GhostDB, other)).toEqual(Option.none())

      const overtaken = yield* late(GhostDB.delete("target"))
      yield* Effect.andThen(other.put("target", 2), overtaken)
      expect(yield* found).toBe(2)

      // Neither an `add` that is denied nor a load overtakes a removal.
      const denied = yield* late(GhostDB.delete("target"))
      yield* Effect.andThen(other.add("target", 3), denied)
      expect(yield* found).toBe(null)
      const loaded = yield* late(GhostDB.delete("target"))
      yield* Effect.provideService(
        GhostDB.forSchema(Schema.Number, { prefix: "", ttl: "1 hour" }).getOrElse("target", Effect.succeed(4)),
        GhostDB,
        other
      )
      expect(yield* found).not.toBe(null)
      expect(yield* Effect.andThen(loaded, found)).toBe(null)

      const flushed = yield* late(GhostDB.put("target", 5))
      yield* Effect.andThen(other.flush, flushed)
      expect(yield* found).toBe(null)
    }).pipe(Effect.provide(Logger.layer([])))
  )
}

it.live.skipIf(!isInstalled)("writes that are merely slow are stored at their first attempt", () =>
  Effect.gen(function* () {
    const server = yield* redis
    const clock = yield* Clock.Clock
    // To the server, each write of a client whose clock is behind has taken that long.
    const slow: Clock.Clock = Object.create(clock, {
      currentTimeMillisUnsafe: { value: () => Date.now() - 45_000 }
    })
    const db = yield* Effect.provideService(Redis.make({ url: urlOf(server), ...patient }), Clock.Clock, slow)
    yield* db.get("any")
    yield* call(server, "config", "RESETSTAT")
    const puts = Array.from({ length: 250 }, (_, at) => db.put(`${at}`, at))
    expect(new Set(yield* Effect.all(puts, { concurrency: 64 }))).toEqual(new Set(["STORED"]))
    expect(yield* call(server, "info", "commandstats")).toContain("cmdstat_time:calls=250,")
  })
)

describe.skipIf(!isInstalled)("receipts on Redis", () => {
  it.live(
    "take one key for any number of writes in a row, and one for their times, which expire, and which nothing counts",
    () =>
      Effect.gen(function* () {
        const { options, servers } = yield* masters([8000, 16_383])
        const db = yield* Redis.make({ ...options, ...patient })
        yield* Effect.all([db.flush, ...Array.from({ length: 100 }, (_, at) => db.delete(`${at}`))])
        for (const server of servers) {
          const keys = (yield* Effect.promise(() => server.client.keys("*"))).toSorted()
          expect(keys.map(holdsReceipts)).toEqual([true, true])
          expect(yield* call(server, "strlen", keys[1]!)).toBeLessThan(100_000)
          expect(yield* call(server, "strlen", keys[0]!)).toBeLessThan(20)
          for (const key of keys) expect(yield* call(server, "ttl", key)).toBeGreaterThan(0)
          expect(yield* db.nodeSize(urlOf(server))).toEqual(Option.some(0))
        }
      })
  )

  it.live("recognize a repeat that another gateway passes on", () =>
    Effect.gen(function* () {
      const url = urlOf(yield* redis)
      const body = JSON.stringify({ Gobj: { Key: "job", Value: 1, TTL: 60 }, Stamp: `sender 0 1 ${Date.now()} 600000` })
      for (let gateway = 0; gateway < 2; gateway++) {
        const { address } = yield* Effect.provideService(
          Gateway.make(),
          GhostDB,
          yield* Redis.make({ url, ...patient })
        )
        const reply = yield* Effect.promise(() => fetch(`http://${address}/add`, { method: "POST", body }))
        expect(yield* Effect.promise(() => reply.json())).toMatchObject({ Message: "STORED" })
      }
    })
  )
})
