import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Option, Result, Schema } from "effect"
import { CacheNode, Client, GhostDB, Ring } from "effect-ghostdb"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import { counter } from "../../support/cache.ts"
import * as FakeTransport from "../../support/FakeTransport.ts"
import * as TestClock from "../../support/TestClock.ts"

const names = ["a", "b"] as const
const ring = Ring.make(names)
const [key = "", second = ""] = Array.from({ length: 100 }, (_, i) => `key:${i}`).filter(
  (key) => Ring.owner(ring, key) === "a"
)

/** Two nodes, of which `a` owns the keys. Each client has its own way to `a` (`fault`) and to `b`. */
const worldWith = Effect.fnUntraced(function* (failover: "whenDown" | "standIn") {
  const nodes = { a: yield* CacheNode.make(), b: yield* CacheNode.make() }
  const client = Effect.gen(function* () {
    const way: Partial<Record<"fault" | "faultOfB", "Refused" | "ConnectTimeout" | undefined>> = {}
    const transport = FakeTransport.layer((node, command, body) => {
      const reason = node === "a" ? way.fault : way.faultOfB
      if (reason !== undefined) return Effect.fail({ reason, detail: "" })
      return nodes[node === "a" ? "a" : "b"].handle(command, body)
    })
    return { way, db: yield* Effect.provide(Client.make({ nodes: names, failover }), transport) }
  })
  const [one, other] = [yield* client, yield* client]
  yield* one.db.put(key, "old")
  return { nodes, one, other }
})
const world = worldWith("whenDown")

/** Lets the time of the retries pass. */
const retried = <A, E>(command: Effect.Effect<A, E>) =>
  Effect.flatMap(Effect.forkChild(Effect.result(command)), (fiber) =>
    Effect.andThen(TestClock.adjust("200 millis"), Fiber.join(fiber))
  )

describe(`failover: "whenDown"`, () => {
  it.effect("fails over from a node that refuses connections, which gets the hints when it is back", () =>
    Effect.gen(function* () {
      const { nodes, one } = yield* world
      yield* nodes.a.stop
      one.way.fault = "Refused"
      expect(yield* retried(one.db.put(key, "new"))).toEqual(Result.succeed("STORED"))
      expect(yield* one.db.get(key)).toEqual(Option.some("new"))
      yield* nodes.a.start({ keep: true })
      one.way.fault = undefined
      yield* TestClock.adjust("2 seconds")
      expect(yield* one.db.get(key)).toEqual(Option.none())
      expect(yield* nodes.a.size).toBe(0)
    })
  )

  it.effect("does not serve the keys of a silent node elsewhere, and stores load without it", () =>
    Effect.gen(function* () {
      const { nodes, one } = yield* world
      one.way.fault = "ConnectTimeout"
      const read = yield* retried(one.db.get(key))
      expect(Result.isFailure(read) && read.failure).toMatchObject({
        failures: [{ node: "a", reason: "ConnectTimeout" }]
      })
      const load = (value: string) =>
        Effect.provideService(
          GhostDB.forSchema(Schema.String, { prefix: "" }).getOrElse(key, Effect.succeed(value)),
          GhostDB,
          one.db
        )
      expect([yield* load("first"), yield* load("second")]).toEqual(["first", "second"])
      expect(Result.isFailure(yield* Effect.result(one.db.add(key, "new")))).toBe(true)
      expect(yield* nodes.b.size).toBe(0)
      expect(JSON.parse((yield* nodes.b.handle("handover", '{"Owner":"a"}')).body).Written).toEqual([])
      expect(yield* one.db.flush).toBe("ERR_FLUSH")
    })
  )

  it.effect("fails writes to a silent node, and leaves their hints but no value", () =>
    Effect.gen(function* () {
      const { nodes, one, other } = yield* world
      yield* one.db.put(second, "old")
      one.way.fault = "ConnectTimeout"
      expect(Result.isFailure(yield* retried(one.db.put(key, "new")))).toBe(true)
      expect(Result.isFailure(yield* Effect.result(one.db.delete(second)))).toBe(true)
      expect([yield* nodes.a.size, yield* nodes.b.size]).toEqual([2, 0])
      // Any reader of the fallback node passes the hints on.
      yield* TestClock.adjust("1 second")
      for (let i = 0; i < 20; i++) yield* other.db.get(`other:${i}`)
      yield* TestClock.adjust("1 second")
      expect(yield* nodes.a.size).toBe(0)
    })
  )

  it.effect("follows a dead node that falls silent, and one that begins to refuse", () =>
    Effect.gen(function* () {
      const { one } = yield* world
      for (const fault of ["Refused", "ConnectTimeout", "Refused"] as const) {
        one.way.fault = fault
        yield* TestClock.adjust("2 seconds")
        expect(Result.isSuccess(yield* retried(one.db.put(key, fault)))).toBe(fault === "Refused")
      }
    })
  )

  const faults = ["Refused", "ConnectTimeout"] as const
  for (const [ofFirst, ofSecond] of faults.flatMap((one) => faults.map((other) => [one, other] as const))) {
    it.effect(`passes two owners only if both are down: ${ofFirst}, then ${ofSecond}`, () =>
      Effect.gen(function* () {
        const three = ["a", "b", "c"]
        const owner = Ring.owner(Ring.make(three), key)
        const next = Ring.owner(Ring.make(three.filter((node) => node !== owner)), key)
        const last = yield* CacheNode.make()
        const transport = FakeTransport.layer((node, command, body) =>
          node === owner || node === next
            ? Effect.fail({ reason: node === owner ? ofFirst : ofSecond, detail: "" })
            : last.handle(command, body)
        )
        const db = yield* Effect.provide(Client.make({ nodes: three, failover: "whenDown" }), transport)
        // A flush goes to all nodes, so the client finds both dead.
        yield* retried(db.flush)
        const commands: Record<string, Effect.Effect<unknown, unknown>> = {
          get: db.get(key),
          add: db.add(key, "new"),
          delete: db.delete(key),
          put: db.put(key, "new")
        }
        const areDown = ofFirst === "Refused" && ofSecond === "Refused"
        for (const [name, command] of Object.entries(commands))
          expect(Result.isSuccess(yield* retried(command)), name).toBe(areDown)
        expect(yield* last.size).toBe(areDown ? 1 : 0)
        expect(yield* retried(db.flush)).toEqual(Result.succeed("ERR_FLUSH"))
      })
    )
  }

  /** What a client has seen of a peer before the owner leaves. After each of these, the peer may accept writes. */
  const pasts = [
    ["whenDown", ["ConnectTimeout"]],
    ["whenDown", ["Refused", "ConnectTimeout"]],
    ["whenDown", ["Refused", "answers"]],
    ["standIn", ["Refused", "answers"]],
    ["standIn", ["ConnectTimeout", "answers"]]
  ] as const
  for (const [failover, past] of pasts) {
    for (const later of faults) {
      it.effect(`awaits a peer's hints: ${past.join(", ")}, the owner leaves, ${later} (${failover})`, () =>
        Effect.gen(function* () {
          const { nodes, one, other } = yield* worldWith(failover)
          const see = (seen: (typeof past)[number]) =>
            Effect.gen(function* () {
              one.way.faultOfB = seen === "answers" ? undefined : seen
              yield* TestClock.adjust("2 seconds")
              yield* retried(one.db.flush)
            })
          for (const seen of past) yield* see(seen)
          yield* one.db.put(key, "old")
          yield* TestClock.adjust("2 seconds")
          yield* nodes.a.stop
          other.way.fault = "Refused"
          expect(yield* retried(other.db.put(key, "new"))).toEqual(Result.succeed("STORED"))
          one.way.faultOfB = later
          yield* TestClock.adjust("2 seconds")
          yield* nodes.a.start({ keep: true })
          expect(yield* retried(one.db.get(key))).toEqual(Result.succeed(Option.none()))
        })
      )
    }
  }

  const tags = ["0", "1", "2", "3", "4", "5", "6", "7"].filter((tag) => Ring.owner(ring, ReservedKeys.tag(tag)) === "a")
  const plain = GhostDB.forSchema(Schema.Number, { prefix: "", expiry: "exact" })
  const tagged = GhostDB.forSchema(Schema.Number, { prefix: "", expiry: "exact", tags })
  type Step = (load: Effect.Effect<number>) => Effect.Effect<unknown, unknown, GhostDB>
  const ways: ReadonlyArray<readonly [name: string, store: typeof plain, write: Step]> = [
    ["a put", plain, (load) => Effect.flatMap(load, (value) => plain.put(key, value))],
    ["an add", plain, (load) => Effect.flatMap(load, (value) => plain.add(key, value))],
    ["a load", plain, (load) => plain.getOrElse(key, load)],
    ["a batch", plain, (load) => plain.getOrElseMany([key], () => Effect.map(load, (one) => new Map([[key, one]])))],
    ["a load with tags", tagged, (load) => tagged.getOrElse(key, load)]
  ]
  for (const [name, store, write] of ways) {
    it.effect(`an owner that hides its entries while it awaits a silent peer serves what ${name} stores`, () =>
      Effect.gen(function* () {
        const { nodes, one } = yield* world
        const { effect, state } = yield* counter
        const run = <A, E>(step: Effect.Effect<A, E, GhostDB>) => retried(Effect.provideService(step, GhostDB, one.db))
        expect(tags).not.toEqual([])
        yield* run(store.put(key, 0))
        yield* nodes.a.stop
        one.way.faultOfB = "ConnectTimeout"
        yield* TestClock.adjust("2 seconds")
        yield* nodes.a.start({ keep: true })
        expect(yield* run(store.get(key))).toEqual(Result.succeed(Option.none()))
        yield* run(write(effect))
        expect([yield* run(store.getOrElse(key, effect)), state.runs]).toEqual([Result.succeed(1), 1])
      })
    )
  }

  it.effect("a restarted owner serves its entries without waiting for a peer that was already down", () =>
    Effect.gen(function* () {
      const { nodes, one } = yield* world
      one.way.faultOfB = "Refused"
      yield* retried(one.db.flush)
      yield* one.db.put(key, "kept")
      yield* TestClock.adjust("2 seconds")
      yield* nodes.a.stop
      yield* nodes.a.start({ keep: true })
      expect(yield* retried(one.db.get(key))).toEqual(Result.succeed(Option.some("kept")))
    })
  )

  it.effect("stops failing over as soon as another client has found the node again", () =>
    Effect.gen(function* () {
      const { nodes, one, other } = yield* world
      yield* nodes.a.stop
      one.way.fault = "Refused"
      yield* retried(one.db.put(key, "during"))
      yield* nodes.a.start({ keep: true })
      one.way.fault = "ConnectTimeout"
      yield* other.db.put(key, "after")
      expect(Result.isFailure(yield* Effect.result(one.db.get(key)))).toBe(true)
    })
  )
})
