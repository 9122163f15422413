/** A load that stores nothing leaves no lease on Redis, and takes none from another load. */

import { describe, expect, it } from "@effect/vitest"
import { Deferred, Effect, Fiber, Option, Schema } from "effect"
import { Persistence } from "effect/persistence"
import { Gateway, GhostDB, type GhostDBService, Client as NodeClient, SocketTransport } from "effect-ghostdb"
import * as GhostDBPersistence from "effect-ghostdb/Persistence"
import * as Redis from "effect-ghostdb/Redis"
import { vi } from "vitest"
import { backendOf } from "../../../src/core/backend/Service.ts"
import { recorder } from "../../support/recorder.ts"
import { isInstalled } from "../programs.ts"
import { freePort, start } from "../servers.ts"

const patient = { attemptTimeout: "30 seconds", deadline: "30 seconds", maxRequestBytes: 10_000 } as const

const setUp = Effect.gen(function* () {
  const { client, port } = yield* Effect.flatMap(freePort, start)
  const options = { url: `redis://127.0.0.1:${port}`, ...patient }
  const call = (name: string, ...args: ReadonlyArray<string>) => Effect.promise(() => client.call(name, ...args))
  const leases = async () => (await client.scan(0, "COUNT", 1000, "TYPE", "list"))[1]
  /** Nobody waits for a release, so the test has to. */
  const expectLeases = (count: number, why = "") =>
    Effect.promise(() => vi.waitFor(async () => expect(await leases(), why).toHaveLength(count), { timeout: 20_000 }))
  return { call, db: yield* Redis.make(options), expectLeases, options }
})

const store = GhostDB.forSchema(Schema.String, { prefix: "s:", ttl: 60 })

/** Starts a load, which ends as it is told. */
const begin = <E>(
  db: GhostDBService,
  run: (load: Effect.Effect<string, string>) => Effect.Effect<unknown, E, GhostDB>
) =>
  Effect.gen(function* () {
    const [began, result] = [yield* Deferred.make<void>(), yield* Deferred.make<string, string>()]
    const load = Effect.andThen(Deferred.succeed(began, undefined), Deferred.await(result))
    const fiber = yield* Effect.forkChild(Effect.provideService(run(load), GhostDB, db))
    yield* Deferred.await(began)
    const end = (outcome: Effect.Effect<string, string>) =>
      Effect.andThen(Deferred.complete(result, outcome), Fiber.await(fiber))
    return { end, fiber }
  })

const value = Effect.succeed("value")

const ways: Record<string, Effect.Effect<unknown, unknown, GhostDB>> = {
  "a failure": store.getOrElse("a", Effect.fail("no")),
  "a defect": store.getOrElse("a", Effect.die("no")),
  "an absence": store.getOrElseMany(["a", "b"], () => Effect.succeed([])),
  "a TTL of 0": GhostDB.forSchema(Schema.String, { prefix: "s:", ttl: () => 0 }).getOrElse("a", value),
  "a value that is too large": store.getOrElse("a", Effect.succeed("x".repeat(20_000))),
  "a value that cannot be encoded": store.getOrElse("a", Effect.succeed(7 as never)),
  "a load that interrupts itself": store.getOrElse("a", Effect.interrupt),
  "a timeout": Effect.timeout(store.getOrElse("a", Effect.never), "50 millis"),
  "a failure after the caller has left": store.getOrElse("a", Effect.delay(Effect.fail("no"), "50 millis"), {
    timeout: { hard: "10 millis" }
  }),
  "a refresh that fails": store.refresh("a", Effect.fail("no"))
}

describe.skipIf(!isInstalled)("the lease of a load that stores nothing", () => {
  it.live("goes, whatever the reason, also through a wrapper or a gateway", () =>
    Effect.gen(function* () {
      const { call, db, expectLeases } = yield* setUp
      const { address } = yield* Effect.provideService(Gateway.make(), GhostDB, db)
      const services: Record<string, GhostDBService> = {
        directly: db,
        "through a wrapper": {
          ...db,
          get: (key) => db.get(`w:${key}`),
          put: (key, ...rest) => db.put(`w:${key}`, ...rest)
        },
        "through a gateway": yield* Effect.provide(
          NodeClient.make({ nodes: [address], ...patient }),
          SocketTransport.layer
        )
      }
      for (const [route, service] of Object.entries(services)) {
        for (const [way, run] of Object.entries(ways)) {
          yield* Effect.flatMap(Effect.forkChild(Effect.provideService(run, GhostDB, service)), Fiber.await)
          yield* expectLeases(0, `${way} ${route}`)
        }
        const { fiber } = yield* begin(service, (load) => store.getOrElse("a", load))
        yield* expectLeases(1, route)
        yield* Fiber.interrupt(fiber)
        yield* expectLeases(0, `an interruption ${route}`)
      }
      expect(yield* call("dbsize")).toBe(0)
    }).pipe(Effect.provide(recorder().layer))
  )

  it.live("goes from a key that a wrapper reads as a fallback, and does not write", () =>
    Effect.gen(function* () {
      const { db, expectLeases } = yield* setUp
      const get = (key: string) =>
        Effect.flatMap(db.get(key), (found) => (Option.isSome(found) ? Effect.succeed(found) : db.get(`old:${key}`)))
      const loads = Effect.all([
        store.getOrElse("stored", value),
        store.getOrElse("refused", Effect.andThen(store.delete("refused"), value))
      ])
      yield* Effect.provideService(loads, GhostDB, { ...db, get })
      expect(yield* db.get("s:stored")).toEqual(Option.some("value"))
      yield* expectLeases(0)
    })
  )

  it.live("goes if its caller has left before the reply, or the client closes at once", () =>
    Effect.gen(function* () {
      const { call, db, expectLeases, options } = yield* setUp
      const { address } = yield* Effect.provideService(Gateway.make(), GhostDB, db)
      const client = yield* Effect.provide(NodeClient.make({ nodes: [address], ...patient }), SocketTransport.layer)
      yield* Effect.provideService(store.getOrElse("connected", value), GhostDB, client)
      for (const service of [db, client]) {
        yield* call("config", "resetstat")
        yield* call("client", "pause", "60000", "write")
        const leasing = yield* Effect.forkChild(backendOf(service).fences([{ key: "a" }, { key: "b" }], false))
        yield* Effect.repeat(call("info", "clients"), { until: (info) => String(info).includes("blocked_clients:1") })
        yield* Fiber.interrupt(leasing)
        yield* call("client", "unpause")
        yield* Effect.repeat(call("info", "commandstats"), {
          until: (info) => /cmdstat_rpush:calls=2/.test(String(info))
        })
        yield* expectLeases(0)
      }
      yield* Effect.flip(Effect.provide(store.getOrElse("a", Effect.fail("no")), Redis.layer(options)))
      yield* expectLeases(0)
    })
  )

  it.live("goes when a fiber ends that has missed a key of Persistence and set nothing", () =>
    Effect.gen(function* () {
      const { db, expectLeases } = yield* setUp
      const misses = Effect.gen(function* () {
        const backing = yield* (yield* Persistence.BackingPersistence).make("store")
        yield* Effect.replicateEffect(backing.get("a"), 2)
        yield* expectLeases(1)
      }).pipe(Effect.provide(GhostDBPersistence.layer()), Effect.provideService(GhostDB, db))
      yield* Effect.flatMap(Effect.forkChild(misses), Fiber.join)
      yield* expectLeases(0)
    })
  )

  it.live("stays for another load of the key, and a later one is not released in its place", () =>
    Effect.gen(function* () {
      const { db, expectLeases, options } = yield* setUp
      const other = yield* Redis.make(options)
      const loads = (key: string) => (load: Effect.Effect<string, string>) => store.getOrElse(key, load)
      for (const key of ["first fails", "second fails", "deleted between"]) {
        const first = yield* begin(db, loads(key))
        if (key === "deleted between") yield* other.delete(`s:${key}`)
        const second = yield* begin(other, loads(key))
        const [failing, storing] = key === "second fails" ? [second, first] : [first, second]
        yield* failing.end(Effect.fail("no"))
        // The replies follow the release on its connection.
        yield* Effect.all([db.get("any"), other.get("any")])
        yield* storing.end(value)
        expect([key, yield* db.get(`s:${key}`)]).toEqual([key, Option.some("value")])
      }
      const both = [yield* begin(db, loads("both fail")), yield* begin(other, loads("both fail"))]
      for (const { end } of both) yield* end(Effect.fail("no"))
      yield* expectLeases(0)
    })
  )

  it.live("does not grow without end for a user who may not release it, who is told once", () =>
    Effect.gen(function* () {
      const { call, db } = yield* setUp
      const { layer, lines } = recorder()
      yield* call("acl", "setuser", "default", "-lrem")
      const failing = Effect.flip(store.getOrElse("a", Effect.fail("no")))
      yield* Effect.all([failing, failing, failing]).pipe(Effect.provideService(GhostDB, db), Effect.provide(layer))
      expect(lines.map(({ text }) => text.includes("+lrem"))).toEqual([true])
      yield* backendOf(db).fences(Array(600).fill({ key: "s:a" }), false)
      expect(yield* call("llen", "ghostdb:s:a")).toBeLessThanOrEqual(256)
    })
  )

  it.live("is shared with another process, which reads an entry that has been leased", () =>
    Effect.gen(function* () {
      const { db, options } = yield* setUp
      const other = yield* Redis.make(options)
      const slow = yield* begin(other, (load) => store.getOrElse("a", load))
      yield* Effect.flip(Effect.provideService(store.getOrElse("a", Effect.fail("no")), GhostDB, db))
      yield* db.get("any")
      yield* slow.end(value)
      const refresh = yield* begin(db, (load) => store.refresh("a", load))
      expect(yield* other.get("s:a")).toEqual(Option.some("value"))
      yield* other.put("s:a", "value", 60)
      yield* refresh.end(Effect.succeed("old"))
      expect(yield* other.get("s:a")).not.toEqual(Option.some("old"))
    })
  )
})
