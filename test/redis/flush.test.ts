/** The commands on all keys of a prefix, and on the servers themselves. */
import * as Net from "node:net"
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Option, Schema } from "effect"
import { GhostDB, type GhostDBService } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import * as TestClock from "../support/TestClock.ts"
import { isInstalled } from "./programs.ts"
import { call, freePort, kill, listen, masters, restart, type Server, start, urlOf } from "./servers.ts"

const sizeOf = (servers: ReadonlyArray<Server>) =>
  Effect.promise(async () => (await Promise.all(servers.map(({ client }) => client.dbsize()))).reduce((a, b) => a + b))

/** A way to a server that holds back its replies after some scans, until it is opened. */
const gate = Effect.fnUntraced(function* (port: number) {
  const held = yield* Latch.make(false)
  let scans = 0
  let most = Number.POSITIVE_INFINITY
  const replies = new Set<Net.Socket>()
  const server = Net.createServer((down) => {
    const up = Net.connect(port, "127.0.0.1")
    down.on("data", (command) => {
      if (!command.includes("scan\r\n")) return
      if (++scans <= most) return
      up.pause()
      Effect.runSync(held.open)
    })
    replies.add(up)
    down.pipe(up)
    up.pipe(down)
    for (const socket of [down, up]) {
      socket
        .on("error", () => {})
        .on("close", () => {
          down.destroy()
          up.destroy()
        })
    }
  })
  const own = yield* listen(server, 0)
  yield* Effect.addFinalizer(() => Effect.sync(() => server.close()))
  return {
    url: `redis://127.0.0.1:${own}`,
    scans: () => scans,
    /** Holds replies back after so many more scans. */
    close: (after: number) =>
      Effect.map(held.close, () => {
        most = scans + after
      }),
    held: held.await,
    open: Effect.sync(() => {
      most = Number.POSITIVE_INFINITY
      for (const up of replies) up.resume()
    })
  }
})

const server = Effect.flatMap(freePort, (port) => start(port, "--enable-debug-command", "yes"))

describe.skipIf(!isInstalled)("the first command of a program", () => {
  const commands: ReadonlyArray<
    readonly [
      name: string,
      run: (db: GhostDBService, nodes: ReadonlyArray<string>) => Effect.Effect<unknown, unknown>,
      answer: (nodes: ReadonlyArray<string>) => unknown
    ]
  > = [
    ["flush", (db) => db.flush, () => "FLUSHED"],
    ["ping", (db) => db.ping, (nodes) => nodes],
    ["nodeSize", (db, [node = ""]) => db.nodeSize(node), () => Option.some(0)],
    [
      "getSnitchMetrics",
      (db) => Effect.map(db.getSnitchMetrics, ({ metrics }) => metrics.length),
      ({ length }) => length
    ]
  ]
  it.live("waits for the connection, whatever it is", () =>
    Effect.gen(function* () {
      const one = yield* server
      const { options, servers } = yield* masters([8191, 16383])
      for (const [group, url] of [
        [[one], { url: urlOf(one) }],
        [servers, options]
      ] as const) {
        const nodes = group.map(urlOf)
        for (const [name, run, answer] of commands) {
          const result = yield* Effect.scoped(Effect.flatMap(Redis.make(url), (db) => run(db, nodes)))
          expect([name, result]).toEqual([name, answer(nodes)])
        }
      }
      const nobody = yield* Redis.make({ url: `redis://127.0.0.1:${yield* freePort}`, attemptTimeout: "50 millis" })
      expect(yield* nobody.ping).toEqual([])
      expect(yield* Effect.flip(nobody.flush)).toMatchObject({ _tag: "NoMoreServers" })
    })
  )
})

describe.skipIf(!isInstalled)("in a database with many keys of others", () => {
  it.effect("flush and nodeSize go on where the last one ended, also after writes, and begin anew after a pause", () =>
    Effect.gen(function* () {
      const { client, port } = yield* server
      // Some 40 steps that look for nested prefixes, and as many for the keys.
      yield* Effect.promise(() => client.call("debug", "populate", "200000", "other", "1"))
      const way = yield* gate(port)
      const db = yield* Redis.make({ url: way.url, prefix: "mine:", deadline: "1 hour" })
      const write = Effect.forEach(
        Array.from({ length: 20 }, (_, i) => `${i}`),
        (key) => db.put(key, 1)
      )
      yield* write
      const interrupted = <A, E>(command: Effect.Effect<A, E>) =>
        Effect.gen(function* () {
          yield* way.close(65)
          const running = yield* Effect.forkChild(
            Effect.match(command, { onFailure: (error) => error, onSuccess: (answer) => answer })
          )
          yield* way.held
          yield* TestClock.adjust("1 hour")
          yield* way.open
          return yield* Fiber.join(running)
        })
      const scansOf = <A, E>(command: Effect.Effect<A, E>) =>
        Effect.gen(function* () {
          const before = way.scans()
          return [yield* command, (way.scans() - before) / all > 1 ? "anew" : "the rest"] as const
        })
      expect(yield* db.nodeSize(way.url)).toEqual(Option.some(20))
      const all = way.scans()
      expect(yield* interrupted(db.nodeSize(way.url))).toMatchObject({ failures: [{ reason: "Deadline" }] })
      expect(yield* scansOf(db.nodeSize(way.url))).toEqual([Option.some(20), "the rest"])
      expect(yield* interrupted(db.flush)).toEqual("ERR_FLUSH")
      expect(yield* scansOf(db.flush)).toEqual(["FLUSHED", "the rest"])
      expect(yield* Effect.promise(() => client.dbsize())).toBe(200_000)
      yield* write
      expect(yield* interrupted(db.flush)).toEqual("ERR_FLUSH")
      // Some of these lie behind the cursor.
      yield* write
      expect(yield* scansOf(db.flush)).toEqual(["FLUSHED", "the rest"])
      expect(yield* Effect.promise(() => client.dbsize())).toBe(200_000)
      // Those who come later find what is left after the others.
      expect(yield* interrupted(db.flush)).toEqual("ERR_FLUSH")
      yield* TestClock.adjust("1 hour")
      expect(yield* scansOf(db.flush)).toEqual(["FLUSHED", "anew"])
    })
  )

  it.effect(
    "a flush that a restart may have lost is repeated by one scan, which has no deadline and may be lost too",
    () =>
      Effect.gen(function* () {
        const first = yield* server
        // Some twenty steps.
        yield* call(first, "debug", "populate", "50000", "other", "1")
        yield* call(first, "debug", "populate", "20", "mine", "1")
        yield* call(first, "save")
        const way = yield* gate(first.port)
        const db = yield* Redis.make({ url: way.url, prefix: "mine:", attemptTimeout: "1 hour", deadline: "1 hour" })
        expect(yield* db.flush).toBe("FLUSHED")
        const all = way.scans()
        yield* way.close(0)
        yield* kill(first)
        const again = yield* restart(first)
        const writes: Array<Fiber.Fiber<unknown, unknown>> = []
        for (let step = 0; step < 4; step++) {
          yield* way.held
          yield* TestClock.adjust("40 minutes")
          // Its reply may be held back with that to the next step.
          writes.push(yield* Effect.forkChild(db.delete("written meanwhile")))
          yield* Effect.andThen(way.open, way.close(0))
        }
        yield* way.open
        yield* Effect.forEach(writes, (fiber) => Fiber.join(fiber))
        yield* Effect.provideService(GhostDB.awaitIdle, GhostDB, db)
        expect(yield* sizeOf([again])).toBe(50_000)
        expect(way.scans() - all).toBeLessThanOrEqual(all + 1)

        // The scan began hours ago, but its last removals are recent.
        yield* kill(again)
        const third = yield* restart(first)
        yield* db.get("connected")
        yield* Effect.provideService(GhostDB.awaitIdle, GhostDB, db)
        expect(yield* sizeOf([third])).toBe(50_000)
      })
  )
})

describe.skipIf(!isInstalled)("a flush beside expired tags", () => {
  const ids = Array.from({ length: 200 }, (_, i) => `${i}`)
  const store = GhostDB.forSchema(Schema.String, {
    prefix: "s:",
    expiry: "exact",
    ttl: 3600,
    tags: (_, id) => [`tag ${id}`]
  })
  /** A new client remembers no tag version, so only the server's count. */
  const asNewClient = <A, E>(port: number, effect: Effect.Effect<A, E, GhostDB>) =>
    Effect.provide(effect, Redis.layer({ url: urlOf({ port }), attemptTimeout: "1 minute", deadline: "1 minute" }))
  const putAndExpire = (ids: ReadonlyArray<string>) =>
    Effect.andThen(
      store.putMany(ids.map((id) => [id, "old"] as const)),
      GhostDB.expireTags(ids.map((id) => `tag ${id}`))
    )

  it.effect("serves no invalidated entry at any step, also of those that are written meanwhile", () =>
    Effect.gen(function* () {
      const { client, port } = yield* server
      // Some ten steps for each scan.
      yield* Effect.promise(() => client.call("debug", "populate", "20000", "other", "1"))
      const way = yield* gate(port)
      const db = yield* Redis.make({ url: way.url, deadline: "1 hour" })
      const all = [...ids]
      yield* asNewClient(port, putAndExpire(ids))
      yield* way.close(1)
      const flushing = yield* Effect.forkChild(db.flush)
      let steps = 0
      while (yield* Effect.race(Effect.as(way.held, true), Effect.as(Fiber.await(flushing), false))) {
        const later = ids.slice(0, 20).map((id) => `${id} in step ${steps}`)
        all.push(...later)
        yield* asNewClient(port, putAndExpire(later))
        expect([...(yield* asNewClient(port, store.getSomes(all)))]).toEqual([])
        steps++
        yield* Effect.andThen(way.open, way.close(0))
      }
      expect(steps).toBeGreaterThan(2)
      expect(yield* Fiber.join(flushing)).toBe("FLUSHED")
      expect([...(yield* asNewClient(port, store.getSomes(all)))]).toEqual([])
      yield* way.open
      expect(yield* db.flush).toBe("FLUSHED")
      expect(yield* Effect.promise(() => client.dbsize())).toBe(20_000)
    })
  )

  it.effect("comes to an end by flushes that each reach their deadline", () =>
    Effect.gen(function* () {
      const { client, port } = yield* server
      yield* Effect.promise(() => client.call("debug", "populate", "20000", "other", "1"))
      const way = yield* gate(port)
      const db = yield* Redis.make({ url: way.url, deadline: "1 hour" })
      yield* asNewClient(port, putAndExpire(ids))
      const answers: Array<string> = []
      while (answers.at(-1) !== "FLUSHED" && answers.length < 10) {
        yield* way.close(3)
        const flushing = yield* Effect.forkChild(db.flush)
        const isHeld = yield* Effect.race(Effect.as(way.held, true), Effect.as(Fiber.await(flushing), false))
        if (isHeld) yield* TestClock.adjust("1 hour")
        answers.push(yield* Fiber.join(flushing))
        yield* way.open
        expect([...(yield* asNewClient(port, store.getSomes(ids)))]).toEqual([])
      }
      expect([answers[0], answers.at(-1)]).toEqual(["ERR_FLUSH", "FLUSHED"])
      expect(yield* Effect.promise(() => client.dbsize())).toBe(20_000)
    })
  )
})

describe.skipIf(!isInstalled)("a flush of a Cluster", () => {
  const keys = Array.from({ length: 60 }, (_, i) => `k${i}`)

  it.live("is ERR_FLUSH while one master is away, and complete when it is back", () =>
    Effect.gen(function* () {
      const { options, servers } = yield* masters([5000, 10_000, 16383], "--cluster-require-full-coverage", "no")
      const db = yield* Redis.make({ ...options, deadline: "3 seconds" })
      yield* Effect.forEach(keys, (key) => db.put(key, 1))
      const [away] = servers
      away!.child.kill("SIGSTOP")
      expect(yield* db.flush).toBe("ERR_FLUSH")
      away!.child.kill("SIGCONT")
      yield* Effect.repeat(db.flush, { until: (answer) => answer === "FLUSHED" })
      expect(yield* sizeOf(servers)).toBe(0)
      away!.client.disconnect()
      away!.child.kill("SIGKILL")
      for (let i = 0; i < 5; i++) expect(yield* db.flush).toBe("ERR_FLUSH")
    })
  )

  it.live("finds keys on a server that got them a moment ago", () =>
    Effect.gen(function* () {
      const { options, servers } = yield* masters([16383, -1])
      const [from, to] = servers
      const db = yield* Redis.make({ url: options.url[0]!, cluster: true, prefix: "" })
      yield* Effect.forEach(keys, (key) => db.put(key, 1))
      yield* Effect.promise(async () => {
        const [here, there] = await Promise.all(servers.map(({ client }) => client.cluster("MYID")))
        for (const key of keys) {
          const slot = await from!.client.cluster("KEYSLOT", key)
          await to!.client.cluster("SETSLOT", slot, "IMPORTING", here!)
          await from!.client.cluster("SETSLOT", slot, "MIGRATING", there!)
          await from!.client.migrate("127.0.0.1", to!.port, key, 0, 5000)
          for (const { client } of servers) await client.cluster("SETSLOT", slot, "NODE", there!)
        }
      })
      expect(yield* sizeOf(servers)).toBe(keys.length)
      expect(yield* db.flush).toBe("FLUSHED")
      expect(yield* sizeOf(servers)).toBe(0)
    })
  )
})
