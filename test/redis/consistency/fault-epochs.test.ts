/** Real servers lose removals whose writer has exited, so that no repair helps. */
import { describe, expect, it } from "@effect/vitest"
import { Clock, Context, Effect, Layer, Logger, Option, Schema, type Scope } from "effect"
import { Client, Gateway, GhostDB, NearCache, SocketTransport } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { slotOf } from "../../../src/redis/servers/ClusterRoute.ts"
import * as Clocks from "../../support/Clocks.ts"
import { patient } from "../../support/patient.ts"
import { shop } from "../../support/prices.ts"
import { poll, until } from "../../support/until.ts"
import { isInstalled } from "../programs.ts"
import * as Servers from "../servers.ts"
import { cutReplicas, forwarder } from "../troubles.ts"

type Program<A> = Effect.Effect<A, unknown, GhostDB>

const layerOf = (options: Redis.RedisOptions) => Redis.layer({ ...options, ...patient })

/** Runs an effect in a process that exits afterwards. */
const briefly = <A>(options: Redis.RedisOptions, effect: Program<A>) => Effect.provide(effect, layerOf(options))

/** Starts a process, and gives the function that runs effects in it. */
const running = <E>(layer: Layer.Layer<GhostDB, E>) =>
  Effect.map(
    Layer.build(layer),
    (services) =>
      <A>(effect: Program<A>) =>
        Effect.provideService(effect, GhostDB, Context.get(services, GhostDB))
  )

const single = Effect.fnUntraced(function* (...settings: ReadonlyArray<string>) {
  const server = yield* Servers.start(yield* Servers.freePort, "--repl-diskless-sync-delay", "0", ...settings)
  return { server, options: { url: Servers.urlOf(server) } }
})

const crash = (server: Servers.Server) => Effect.andThen(Servers.kill(server), Servers.restart(server))

/** Waits until a replica has all that its master has been sent. */
const replicated = (master: Servers.Server, replica: Servers.Server) =>
  Effect.gen(function* () {
    const offsetOf = (server: Servers.Server) =>
      Effect.map(Servers.call(server, "info"), (info) => Number(/master_repl_offset:(\d+)/.exec(String(info))?.[1]))
    const offset = yield* offsetOf(master)
    yield* poll(offsetOf(replica), (own) => own >= offset)
  })

const test = (name: string, body: () => Generator<Effect.Effect<unknown, unknown, Scope.Scope>, void, never>) =>
  it.live(name, () => Effect.provide(Effect.gen(body), Logger.layer([])))

const hits = { old: 0, loads: 0 }

describe.skipIf(!isInstalled)("after a restart from a snapshot", () => {
  test("each loaded value is loaded once more, and written ones stay, however soon the next restart comes", function* () {
    let { options, server } = yield* single()
    const { fill, keptCarts, keys, oldByGet, raise, read, size } = shop()
    yield* briefly(options, fill)
    for (let round = 0; round < 3; round++) {
      yield* Effect.andThen(Servers.save(server), briefly(options, raise))
      server = yield* crash(server)
      expect(yield* briefly(options, oldByGet)).toBe(0)
      expect(yield* briefly(options, read)).toEqual({ old: 0, loads: size })
      expect(yield* briefly(options, read)).toEqual(hits)
    }
    expect(yield* briefly(options, keptCarts)).toEqual(keys)
  })

  test("a running process, its near cache and a wrapper that renames keys serve no old value", function* () {
    const { options, server } = yield* single()
    const renaming = Layer.effect(
      GhostDB,
      Effect.map(GhostDB, (db) =>
        GhostDB.of({
          ...db,
          get: (key) => db.get(`own:${key}`),
          put: (key, value, ttl) => db.put(`own:${key}`, value, ttl),
          add: (key, value, ttl) => db.add(`own:${key}`, value, ttl),
          delete: (key) => db.delete(`own:${key}`)
        })
      )
    )
    const renamed = () => Layer.provide(Layer.fresh(renaming), layerOf(options))
    const near = yield* running(Layer.provide(NearCache.layer({ capacity: 1000, ttl: "1 hour" }), layerOf(options)))
    const wrapped = yield* running(renamed())
    const [one, other] = [shop(), shop()]
    yield* Effect.all([briefly(options, one.read), Effect.provide(other.read, renamed())])
    yield* Effect.all([near(one.read), wrapped(other.read), Servers.save(server)])
    yield* Effect.all([briefly(options, one.raise), Effect.provide(other.raise, renamed()), crash(server)])
    const reloaded = { old: 0, loads: one.size }
    expect([yield* near(one.read), yield* wrapped(other.read)]).toEqual([reloaded, reloaded])
    expect([yield* briefly(options, one.read), yield* wrapped(other.read)]).toEqual([hits, hits])
  })

  test("the clients of a gateway serve no old value", function* () {
    const { options, server } = yield* single()
    const { address } = yield* Effect.provide(Gateway.make(), yield* Layer.build(layerOf(options)))
    const client = Layer.provide(Client.layer({ nodes: [address], ...patient }), SocketTransport.layer)
    const { raise, read, size } = shop()
    yield* Effect.all([briefly(options, read), Servers.save(server), briefly(options, raise), crash(server)])
    expect(yield* Effect.provide(read, client)).toEqual({ old: 0, loads: size })
    expect([yield* Effect.provide(read, client), yield* briefly(options, read)]).toEqual([hits, hits])
  })

  test("clocks that differ by a day cost no load and give no old value", function* () {
    const { options, server } = yield* single()
    const store = GhostDB.store("row", Schema.String, { ttl: "30 days", readTimeout: "1 minute" })
    const real = yield* Clock.Clock
    const read = (days: number, row: string) =>
      Effect.provideService(
        briefly(options, store.getOrElse("1", Effect.succeed(row))),
        Clock.Clock,
        Clocks.make({
          wall: () => Date.now() + days * 86_400_000,
          monotonic: () => process.hrtime.bigint(),
          sleep: (duration) => real.sleep(duration)
        })
      )
    yield* Effect.all([read(1, "old"), Servers.save(server), briefly(options, store.delete("1")), crash(server)])
    expect([yield* read(0, "new"), yield* read(-1, "needless"), yield* read(1, "needless")]).toEqual(
      Array(3).fill("new")
    )
  })

  test("a reconnect and a flush begin no further fault epoch", function* () {
    const { options, server } = yield* single()
    const { read } = shop()
    yield* Effect.andThen(briefly(options, read), Servers.save(server))
    const restarted = yield* crash(server)
    const service = yield* running(layerOf(options))
    yield* Effect.all([service(read), briefly(options, GhostDB.flush), service(read)])
    yield* Servers.call(restarted, "client", "KILL", "TYPE", "normal")
    expect([yield* briefly(options, read), yield* service(read)]).toEqual([hits, hits])
  })

  test("readers keep the ledger from being evicted, and write an evicted one again", function* () {
    const { options, server } = yield* single()
    const { raise, read, size } = shop()
    yield* Effect.andThen(briefly(options, read), Servers.save(server))
    const restarted = yield* crash(server)
    const { clock, step } = yield* Clocks.settable
    const onClock = Effect.provideService(Clock.Clock, clock)
    const service = yield* onClock(running(layerOf(options)))
    // The fault is no longer recent.
    yield* onClock(Effect.all([service(read), step(180_000), service(read)]))
    const copies = Effect.map(Servers.call(restarted, "keys", "*ledger:[0-9]*"), (keys) =>
      Array.from(Object(keys), String)
    )
    const evict = Effect.flatMap(copies, (keys) => Servers.call(restarted, "del", ...keys))
    yield* Effect.andThen(evict, step(500))
    expect(yield* onClock(service(read))).toEqual(hits)
    // Its commands are answered in order, and the second follows the write of the copy.
    yield* Effect.replicateEffect(onClock(service(GhostDB.get("any"))), 2)
    expect([(yield* copies).length, yield* briefly(options, read)]).toEqual([1, hits])
    yield* Effect.all([Servers.save(restarted), briefly(options, raise), crash(restarted)])
    expect(yield* briefly(options, read)).toEqual({ old: 0, loads: size })
  })

  test("a store whose values live only in the cache keeps what its loads have made up", function* () {
    const { options, server } = yield* single()
    const tokens = GhostDB.store("token", Schema.String, {
      ttl: "1 hour",
      readTimeout: "1 minute",
      transactional: false
    })
    const token = (made: string) => briefly(options, tokens.getOrElse("ann", Effect.succeed(made)))
    yield* Effect.all([token("first"), Servers.save(server), crash(server)])
    expect(yield* token("second")).toBe("first")
  })

  test("a repair spares a value that another process has put since the removal", function* () {
    const { options, server } = yield* single()
    const { carts } = shop()
    const service = yield* running(layerOf(options))
    yield* Effect.all([briefly(options, carts.put("bob", "old")), service(carts.delete("ann"))])
    const removedAt = Date.now()
    yield* until(() => Date.now() > removedAt + 1)
    yield* Effect.all([briefly(options, carts.put("ann", "new")), Servers.save(server)])
    yield* Effect.all([service(carts.delete("bob")), crash(server)])
    expect(yield* service(Effect.all([carts.get("ann"), carts.get("bob")]))).toEqual([
      Option.some("new"),
      Option.none()
    ])
  })

  test("only the entries whose key or tag is on that master of a Cluster are loaded again", function* () {
    const { options, servers } = yield* Servers.masters([8000, 16383])
    const { keys, raise, read, size } = shop()
    yield* Effect.andThen(briefly(options, read), Servers.save(servers[0]!))
    const restarted = yield* Effect.tap(crash(servers[0]!), (server) => Servers.ready([server]))
    const isThere = (key: string) => slotOf(`ghostdb:${key}`) <= 8000
    const prices = keys.filter((key) => isThere(`price:${key}`))
    const offers = keys.filter((key) => isThere(`offer:${key}`) || isThere(`\u0001tag:offer ${key}`))
    expect(offers.some((key) => !isThere(`offer:${key}`))).toBe(true)
    expect(yield* briefly(options, read)).toEqual({ old: 0, loads: prices.length + offers.length })
    yield* Effect.andThen(Servers.save(restarted), briefly(options, raise))
    yield* Effect.tap(crash(restarted), (server) => Servers.ready([server]))
    expect([yield* briefly(options, read), yield* briefly(options, read)]).toEqual([{ old: 0, loads: size }, hits])
  })
})

describe.skipIf(!isInstalled)("loaded values stay", () => {
  test("on a healthy server, which gets no further key", function* () {
    const { options, server } = yield* single()
    const { read } = shop()
    yield* Effect.andThen(Servers.replicaOf(server), briefly(options, read))
    expect(yield* briefly(options, read)).toEqual(hits)
    expect(yield* Servers.call(server, "keys", "*ledger*")).toEqual([])
  })

  test("after a restart with an append-only file", function* () {
    const { options, server } = yield* single("--appendonly", "yes")
    const { read } = shop()
    const service = yield* running(layerOf(options))
    yield* Effect.andThen(service(read), crash(server))
    expect([yield* service(read), yield* briefly(options, read)]).toEqual([hits, hits])
  })
})

describe.skipIf(!isInstalled)("after a failover", () => {
  test("under Sentinel, neither a running nor a new process gets an old value", function* () {
    const { options, servers } = yield* Servers.sentinel
    const [master, replica] = [servers[0]!, servers[1]!]
    const { fill, keptCarts, keys, oldByGet, raise, read, size } = shop()
    const service = yield* running(layerOf(options))
    const sentinel = { ...replica, client: replica.client.duplicate({ port: Number(new URL(options.url).port) }) }
    yield* Effect.addFinalizer(() => Effect.sync(() => sentinel.client.disconnect()))
    yield* Servers.untilReply(sentinel, ["sentinel", "replicas", "main"], /master-link-status,ok/)
    yield* Effect.all([briefly(options, fill), service(read), replicated(master, replica), cutReplicas(master)])
    yield* Effect.all([briefly(options, raise), Servers.kill(master)])
    yield* Servers.untilReply(sentinel, ["sentinel", "get-master-addr-by-name", "main"], RegExp(`${replica.port}`))
    expect(yield* briefly(options, oldByGet)).toBe(0)
    expect([yield* service(read), yield* briefly(options, read)]).toEqual([{ old: 0, loads: size }, hits])
    expect(yield* service(keptCarts)).toEqual(keys)
  })

  test("in a Cluster, a planned one keeps all values, and one that loses removals gives no old value", function* () {
    const { options, servers } = yield* Servers.masters([16383], "--cluster-allow-replica-migration", "no")
    const [first, second] = [servers[0]!, yield* Servers.member(60_000, [])]
    yield* Servers.meet(second, [first])
    yield* Servers.call(second, "cluster", "REPLICATE", yield* Servers.idOf(first))
    yield* Effect.andThen(Servers.inSync(second), Servers.untilReply(first, ["cluster", "NODES"], /slave/))
    const both = { ...options, url: [first, second].map(Servers.urlOf) }
    const { raise, read, size } = shop()
    const service = yield* running(layerOf(both))
    yield* Effect.all([service(read), replicated(first, second), Servers.call(second, "cluster", "FAILOVER")])
    yield* Servers.inSync(first)
    expect([yield* service(read), yield* briefly(both, read)]).toEqual([hits, hits])

    yield* Effect.all([replicated(second, first), cutReplicas(second), briefly(both, raise)])
    yield* Servers.call(first, "cluster", "FAILOVER", "TAKEOVER")
    yield* Servers.untilReply(second, ["role"], /^slave/)
    expect([yield* service(read), yield* briefly(both, read)]).toEqual([{ old: 0, loads: size }, hits])
  })

  test("an address that moves back to a server which has missed removals gives no old value", function* () {
    const [first, second] = [yield* single(), yield* single()]
    let behind = first.server
    const port = yield* forwarder(() => behind)
    const options = { url: Servers.urlOf({ port }) }
    const moveTo = (server: Servers.Server) =>
      Effect.suspend(() => {
        const before = behind
        behind = server
        return Servers.call(before, "client", "KILL", "TYPE", "normal")
      })
    const { raise, read, size } = shop()
    const service = yield* running(layerOf(options))
    yield* Effect.all([briefly(options, read), service(read), moveTo(second.server), service(read)])
    yield* Effect.all([briefly(options, raise), moveTo(first.server)])
    expect([yield* service(read), yield* briefly(options, read)]).toEqual([{ old: 0, loads: size }, hits])
  })
})
