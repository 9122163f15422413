/** The commands on all keys of a prefix, and on the servers themselves. */
import * as Net from "node:net"
import { describe, expect, it } from "@effect/vitest"
import { type Duration, Effect, Fiber, Latch, Number as Num, Option, Result, Schema } from "effect"
import { GhostDB, type GhostDBService } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import * as TestClock from "../../support/TestClock.ts"
import { isInstalled } from "../programs.ts"
import { call, countKeys, freePort, kill, listen, masters, restart, type Server, start, urlOf } from "../servers.ts"

const sizeOf = (servers: ReadonlyArray<Server>) => Effect.map(Effect.forEach(servers, countKeys), Num.sumAll)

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
  /** A client whose command gets an answer in time for each step, but not for all together. */
  const slowly = Effect.gen(function* () {
    const { client, port } = yield* server
    // Some four steps that look for nested prefixes, and as many for the keys.
    yield* Effect.promise(() => client.call("debug", "populate", "20000", "other", "1"))
    const way = yield* gate(port)
    const options = { prefix: "mine:", attemptTimeout: "1 hour", deadline: "1 hour" } as const
    const [db, other] = [
      yield* Redis.make({ url: way.url, ...options }),
      yield* Redis.make({ url: urlOf({ port }), ...options })
    ]
    const write = Effect.forEach(
      Array.from({ length: 50 }, (_, i) => `${i}`),
      (key) => other.put(key, 1)
    )
    yield* write
    const stepping = <A, E>(command: Effect.Effect<A, E>, step: Duration.Input) =>
      Effect.gen(function* () {
        yield* way.close(0)
        const running = yield* Effect.forkChild(Effect.result(command))
        while (yield* Effect.race(Effect.as(way.held, true), Effect.as(Fiber.await(running), false))) {
          yield* Effect.all([TestClock.adjust(step), way.open, way.close(0)])
        }
        return yield* Effect.andThen(way.open, Fiber.join(running))
      })
    return { client, db, stepping, way, write }
  })

  it.effect("flush and nodeSize end in one call, since each step has a deadline of its own", () =>
    Effect.gen(function* () {
      const { client, db, stepping, way } = yield* slowly
      expect(yield* stepping(db.nodeSize(way.url), "40 minutes")).toEqual(Result.succeed(Option.some(50)))
      expect(yield* stepping(db.flush, "40 minutes")).toEqual(Result.succeed("FLUSHED"))
      expect(yield* countKeys({ client })).toBe(20_000)
    })
  )

  it.effect("a flush after one that has failed halfway removes what others have written in between", () =>
    Effect.gen(function* () {
      const { client, db, way, write } = yield* slowly
      yield* db.nodeSize(way.url)
      yield* way.close(way.scans() - 2)
      const failing = yield* Effect.forkChild(Effect.flip(db.flush))
      yield* Effect.all([way.held, TestClock.adjust("1 hour")])
      expect(yield* Fiber.join(failing)).toMatchObject({ failures: [{ reason: "Deadline" }] })
      // Most of these lie behind the cursor.
      yield* Effect.all([way.open, write])
      expect([yield* db.flush, yield* countKeys({ client })]).toEqual(["FLUSHED", 20_000])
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
          yield* TestClock.adjust("25 minutes")
          // Its reply may be held back with that to the next step, and so may that of a second attempt.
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
      expect(yield* countKeys({ client })).toBe(20_000)
    })
  )

  it.effect("serves no invalidated entry after a flush that has failed at any step", () =>
    Effect.gen(function* () {
      const { client, port } = yield* server
      yield* Effect.promise(() => client.call("debug", "populate", "20000", "other", "1"))
      const way = yield* gate(port)
      const db = yield* Redis.make({ url: way.url, deadline: "1 hour" })
      yield* asNewClient(port, putAndExpire(ids))
      const answers: Array<string> = []
      while (answers.at(-1) !== "FLUSHED" && answers.length < 20) {
        yield* way.close(2 + 3 * answers.length)
        const flushing = yield* Effect.forkChild(Effect.orElseSucceed(db.flush, () => "ERR_FLUSH"))
        const isHeld = yield* Effect.race(Effect.as(way.held, true), Effect.as(Fiber.await(flushing), false))
        if (isHeld) yield* TestClock.adjust("1 hour")
        answers.push(yield* Fiber.join(flushing))
        yield* way.open
        expect([...(yield* asNewClient(port, store.getSomes(ids)))]).toEqual([])
      }
      expect([answers[0], answers.at(-1)]).toEqual(["ERR_FLUSH", "FLUSHED"])
      expect(yield* countKeys({ client })).toBe(20_000)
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
