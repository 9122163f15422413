/** What near caches hear of others' writes, on real servers. */
import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect, Layer, Option, Queue, Schedule, Stream } from "effect"
import { GhostDB, type Invalidations, NearCache } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { Command } from "ioredis"
import * as Clocks from "../../support/Clocks.ts"
import * as Link from "../../support/Link.ts"
import { recorder } from "../../support/recorder.ts"
import * as TestClock from "../../support/TestClock.ts"
import { isInstalled } from "../programs.ts"
import { freePort, masters, moveSlot, type Server, sentinel, start } from "../servers.ts"

type Invalidation = Invalidations.Invalidation

const isHeard = (one: Invalidation) => one._tag === "All" && one.silent !== true
const isSilent = (one: Invalidation) => one._tag === "All" && one.silent === true
const names = (key: string) => (one: Invalidation) => one._tag === "Keys" && one.keys.includes(key)

/** Returns what waits for a message. */
const listen = ({ stream }: Invalidations.Invalidations) =>
  Effect.gen(function* () {
    const queue = yield* Queue.unbounded<Invalidation>()
    yield* Effect.forkScoped(Stream.runForEach(stream, (one) => Queue.offer(queue, one)))
    return (isWanted: (one: Invalidation) => boolean) => Effect.repeat(Queue.take(queue), { until: isWanted })
  })

const call = ({ client }: Server, ...[command = "", ...args]: ReadonlyArray<string>) =>
  Effect.promise(() => client.call(command, ...args))

/** The connections in a list of a server. */
const idsOf = (list: unknown) => String(list).match(/^id=\d+/gm) ?? []

const turn = Effect.promise(() => new Promise((resolve) => setTimeout(resolve, 1)))

/** Passes half a minute, in steps for whose questions the server has time. */
const halfMinute = (server: Server) =>
  Effect.replicateEffect(
    Effect.all([TestClock.adjust("500 millis"), turn, call(server, "PING"), call(server, "PING"), turn]),
    60,
    { discard: true }
  )

const server = Effect.flatMap(freePort, start)

/** A near cache whose process can lose a second without its timers noticing. `isHeld` says whether it answers for "k". */
const pausableNearCache = (options: Parameters<typeof Redis.invalidations>[0] & Parameters<typeof Redis.layer>[0]) =>
  Effect.gen(function* () {
    const clock = yield* Clock.Clock
    let paused = 0n
    const pausable = Clocks.make({
      wall: () => clock.currentTimeMillisUnsafe(),
      monotonic: () => clock.monotonicTimeNanosUnsafe() + paused,
      sleep: (duration) => clock.sleep(duration)
    })
    const layer = NearCache.layer({
      capacity: 10,
      ttl: "1 hour",
      invalidations: Redis.invalidations(options),
      consistent: false
    })
    const near = yield* Effect.provideService(
      Layer.build(Layer.provide(layer, Redis.layer(options))),
      Clock.Clock,
      pausable
    )
    const hits = Effect.flatMap(NearCache, (near) => Effect.map(near.stats, ({ hits }) => hits))
    const isHeld = Effect.all([GhostDB.get("k"), hits, GhostDB.get("k"), hits]).pipe(
      Effect.map(([, before, , after]) => after > before),
      Effect.provide(near)
    )
    return {
      isHeld,
      pause: Effect.sync(() => {
        paused += 1_000_000_000n
      })
    }
  })

describe.skipIf(!isInstalled)("a server", () => {
  const urlOf = ({ port }: Pick<Server, "port">) => `redis://127.0.0.1:${port}`

  it.live("notifies every listener when a key is written, expires, is evicted or is flushed", () =>
    Effect.gen(function* () {
      const redis = yield* server
      const invalidations = yield* Redis.invalidations({ url: urlOf(redis), prefix: "caf\u00e9 [*]:" })
      const listeners = [yield* listen(invalidations), yield* listen(invalidations)]
      const told = (isWanted: (one: Invalidation) => boolean) => Effect.forEach(listeners, (hears) => hears(isWanted))
      yield* told(isHeard)
      const key = "caf\u00e9 [*]:\u20ac"
      const changes: ReadonlyArray<ReadonlyArray<string>> = [
        ["SET", key, "1"],
        ["PEXPIRE", key, "1"],
        ["EVAL", "return redis.call('SET', KEYS[1], 2)", "1", key],
        ["RENAME", key, "other"],
        ["RENAME", "other", key],
        ["MOVE", key, "1"]
      ]
      for (const change of changes) {
        yield* call(redis, ...change)
        yield* told(names("\u20ac"))
      }
      yield* call(redis, "SET", key, "1", "PX", "1")
      yield* told(names("\u20ac"))
      // It is told when it expires, too.
      yield* told(names("\u20ac"))
      for (const change of ["FLUSHDB", "FLUSHALL"]) {
        yield* call(redis, change)
        yield* told(isHeard)
      }
      yield* call(redis, "CONFIG", "SET", "maxmemory-policy", "allkeys-random")
      yield* call(redis, "SET", key, "1")
      yield* told(names("\u20ac"))
      yield* call(redis, "CONFIG", "SET", "maxmemory", "1")
      yield* told(names("\u20ac"))
    })
  )

  it.live("needs no rights to channels; a connection that it ends is made again", () =>
    Effect.gen(function* () {
      const redis = yield* server
      yield* call(redis, "ACL", "SETUSER", "app", "on", "nopass", "~*", "resetchannels", "+@all", "-@dangerous")
      const url = `redis://app:any@127.0.0.1:${redis.port}/3`
      const hears = yield* listen(yield* Redis.invalidations({ url }))
      for (let i = 0; i < 3; i++) {
        yield* hears(isHeard)
        yield* call(redis, "SET", "ghostdb:k", "1")
        yield* hears(names("k"))
        yield* call(redis, "CLIENT", "KILL", "USER", "app")
        yield* hears(isSilent)
      }
    })
  )

  it.live("keeps no more for a process that does not read than its limit for subscribers", () =>
    Effect.gen(function* () {
      const redis = yield* server
      const hears = yield* listen(yield* Redis.invalidations({ url: urlOf(redis) }))
      yield* hears(isHeard)
      const subscribers = call(redis, "CLIENT", "LIST", "TYPE", "pubsub")
      yield* Effect.repeat(subscribers, { until: (list) => idsOf(list).length === 1 })
    })
  )

  it.effect("that refuses is named in one warning, and asked again after half a minute", () =>
    Effect.gen(function* () {
      const redis = yield* server
      yield* call(redis, "ACL", "SETUSER", "default", "-client|tracking")
      const { layer, lines } = recorder()
      const hears = yield* Effect.flatMap(Redis.invalidations({ url: urlOf(redis) }), listen).pipe(
        Effect.provide(layer)
      )
      yield* hears(isSilent)
      yield* Effect.repeat(turn, { until: () => lines.length > 0 })
      const connections = yield* call(redis, "CLIENT", "LIST")
      yield* halfMinute(redis)
      expect(lines).toMatchObject([
        { level: "WARN", text: /hold nothing/, annotations: { detail: expect.stringMatching(/^NOPERM/) } }
      ])
      expect(idsOf(yield* call(redis, "CLIENT", "LIST"))).toEqual(idsOf(connections))
      yield* call(redis, "ACL", "SETUSER", "default", "+client|tracking")
      yield* halfMinute(redis)
      yield* hears(isHeard)
      yield* Effect.repeat(turn, { until: () => lines.length > 1 })
      expect(lines[1]).toMatchObject({ level: "INFO" })
    })
  )

  it.effect("is not relied on after a pause of this process, until it has answered a probe", () =>
    Effect.gen(function* () {
      const redis = yield* server
      const { isHeld, pause } = yield* pausableNearCache({ url: urlOf(redis) })
      yield* call(redis, "SET", "ghostdb:k", "1")
      yield* Effect.repeat(isHeld, { until: (isHeld) => isHeld })
      yield* pause
      expect(yield* isHeld).toBe(false)
      yield* Effect.repeat(Effect.andThen(TestClock.adjust("100 millis"), isHeld), { until: (isHeld) => isHeld })
    })
  )

  it.effect("that is silent is not relied on after a second, and left after some more", () =>
    Effect.gen(function* () {
      const redis = yield* server
      const link = yield* Link.make(redis.port)
      const hears = yield* listen(yield* Redis.invalidations({ url: `redis://${link.address}` }))
      yield* hears(isHeard)
      const connections = () =>
        Effect.repeat(call(redis, "CLIENT", "LIST", "TYPE", "pubsub"), { until: (list) => idsOf(list).length > 0 })
      const before = yield* connections()
      for (const isLeft of [false, true]) {
        yield* link.freeze
        yield* Effect.replicateEffect(Effect.all([TestClock.adjust("500 millis"), turn]), 2)
        yield* hears(isSilent)
        if (isLeft) yield* Effect.replicateEffect(Effect.all([TestClock.adjust("500 millis"), turn]), 10)
        yield* link.thaw
        yield* hears(isHeard)
        expect(idsOf(yield* connections()).at(-1) === idsOf(before)[0]).toBe(!isLeft)
      }
    })
  )
})

it.live.skipIf(!isInstalled)("a master that hangs is left, and its successor is heard", () =>
  Effect.gen(function* () {
    const { options, servers } = yield* sentinel
    const [master, replica] = servers
    if (master === undefined || replica === undefined) return yield* Effect.die(new Error("no servers"))
    const hears = yield* listen(yield* Redis.invalidations(options))
    yield* hears(isHeard)
    master.child.kill("SIGSTOP")
    yield* hears(isSilent)
    yield* hears(isHeard)
    yield* call(replica, "SET", "ghostdb:k", "1")
    yield* hears(names("k"))
  })
)

it.live.skipIf(!isInstalled)("all masters of a Cluster are heard, also one that gets its first slot", () =>
  Effect.gen(function* () {
    const { options, servers } = yield* masters([8191, 16383, 16383])
    const [first, second, third] = servers
    if (first === undefined || second === undefined || third === undefined) return yield* Effect.die(new Error("none"))
    const hears = yield* listen(yield* Redis.invalidations(options))
    yield* hears(isHeard)
    const owner = (key: string) => (new Command("get", [key]).getSlot() <= 8191 ? first : second)
    for (const key of ["a", "b", "c", "d"]) {
      yield* call(owner(`ghostdb:${key}`), "SET", `ghostdb:${key}`, "1")
      yield* hears(names(key))
    }
    yield* moveSlot(servers, new Command("get", ["ghostdb:moved"]).getSlot())
    yield* hears(isSilent)
    yield* hears(isHeard)
    yield* call(third, "SET", "ghostdb:moved", "1")
    yield* hears(names("moved"))
  })
)

describe.skipIf(!isInstalled)("options that differ from the layer's", () => {
  /** Runs a near cache on a layer with the prefix "shop:" until it has held a value, and gives its warnings. */
  const nearOn = Effect.fnUntraced(function* (
    one: Server,
    invalidations: NonNullable<Parameters<typeof NearCache.layer>[0]["invalidations"]>,
    hears: boolean
  ) {
    const { layer, lines } = recorder()
    const client = Redis.layer({ url: `redis://127.0.0.1:${one.port}`, prefix: "shop:", attemptTimeout: "4 seconds" })
    const near = Layer.provide(
      NearCache.layer({ capacity: 10, ttl: "1 hour", invalidations, consistent: false }),
      client
    )
    const gets = Effect.map(
      call(one, "info", "commandstats"),
      (info) => /cmdstat_mget:calls=\d+/.exec(String(info))?.[0]
    )
    const read = Effect.map(GhostDB.get("price"), Option.getOrNull)
    const soon = Schedule.spaced("10 millis")
    yield* call(one, "set", "shop:price", "10")
    yield* Effect.gen(function* () {
      yield* Effect.repeat(Effect.all([gets, read, gets]), { until: ([a, , b]) => a === b, schedule: soon })
      yield* call(one, "set", "shop:price", "25")
      if (!hears) return
      yield* Effect.repeat(read, { until: (price) => price === 25, schedule: soon, times: 2000 })
      expect(yield* read).toBe(25)
    }).pipe(Effect.provide(near), Effect.provide(layer))
    return lines.map(({ text }) => text).filter((text) => text.includes("Redis.invalidations"))
  })

  it.live("the layer's prefix is followed, and what may be a mistake is logged", () =>
    Effect.gen(function* () {
      const [one, other] = [yield* server, yield* server]
      const url = `redis://127.0.0.1:${one.port}`
      expect(yield* nearOn(one, Redis.invalidations({ url }), true)).toEqual([])
      expect(yield* nearOn(one, yield* Redis.invalidations({ url }), true)).toEqual([])
      expect(yield* nearOn(one, Redis.invalidations({ url, prefix: "shop:" }), true)).toEqual([])
      const warns = (words: string) => [expect.stringContaining(words)]
      expect(yield* nearOn(one, Redis.invalidations({ url, prefix: "other:" }), true)).toEqual(
        warns("under the layer's")
      )
      expect(yield* nearOn(one, Redis.invalidations({ url, prefix: "shop:x" }), false)).toEqual(warns("miss writes"))
      const elsewhere = Redis.invalidations({ url: `redis://127.0.0.1:${other.port}` })
      expect(yield* nearOn(one, elsewhere, false)).toEqual(warns("receive no invalidations"))
    })
  )
})

it.effect.skipIf(!isInstalled)(
  "after a pause of this process, a Cluster is relied on once every master has answered",
  () =>
    Effect.gen(function* () {
      // The key "ghostdb:k" lies on the second master, which has all slots but one.
      const { options, servers } = yield* masters([0, 16383])
      const [silent, owner] = [servers[0]!, servers[1]!]
      const { isHeld, pause } = yield* pausableNearCache(options)
      yield* call(owner, "SET", "ghostdb:k", "1")
      yield* Effect.repeat(isHeld, { until: (isHeld) => isHeld })
      const signal = (name: NodeJS.Signals) => Effect.sync(() => silent.child.kill(name))
      const probe = Effect.all([TestClock.adjust("500 millis"), turn, call(owner, "PING"), call(owner, "PING"), turn])
      const whileSilent = Effect.andThen(Effect.all([signal("SIGSTOP"), pause, probe]), isHeld)
      expect(yield* Effect.ensuring(whileSilent, signal("SIGCONT"))).toBe(false)
      yield* Effect.repeat(Effect.andThen(probe, isHeld), { until: (isHeld) => isHeld })
    })
)
