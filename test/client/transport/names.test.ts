/** Trouble with the names of nodes stays the cache's own. `redis/names.test.ts` has the same for Redis. */
import dns from "node:dns"
import { describe, expect, it, vi } from "@effect/vitest"
import { Effect, Layer, References, Schedule } from "effect"
import { Client, NodeServer, SocketTransport } from "effect-ghostdb"
import * as Lookups from "../../../src/client/transport/Lookups.ts"
import * as Service from "../../../src/core/backend/Service.ts"
import * as NameServer from "../../support/NameServer.ts"
import { isLinux } from "../../support/tools.ts"
import { until } from "../../support/until.ts"

const clientOf = (node: string, port: number) =>
  Layer.build(SocketTransport.layer).pipe(
    Effect.flatMap((transport) =>
      Effect.provide(
        Client.make({ nodes: [node], port, attemptTimeout: "100 millis", idleTimeout: "50 millis" }),
        transport
      )
    ),
    Effect.provideService(References.MinimumLogLevel, "None")
  )

const eventually = <A, E>(command: Effect.Effect<A, E>) =>
  Effect.retry(Effect.provideService(command, References.MinimumLogLevel, "None"), Schedule.spaced("20 millis"))

const lookUp = (name: string) =>
  Effect.callback<string>((resume) => dns.lookup(name, (_, found) => resume(Effect.succeed(found))))

describe("names that get no answer", () => {
  it.live("take one thread together, and hold up neither the program's lookup nor that of another node", () =>
    Effect.gen(function* () {
      const names = yield* NameServer.make
      const { port } = yield* NodeServer.make()
      const gone = yield* Effect.forEach(["a", "b", "c"], (label) => clientOf(names.set(label, "silent"), port))
      for (let round = 0; round < 3; round++) {
        const errors = yield* Effect.forEach(gone, (db) => Effect.flip(db.get("k")), { concurrency: 3 })
        if (round === 0) expect(errors[0]!.message).toContain("name servers")
        expect(names.pending()).toBe(1)
        expect(yield* lookUp(names.set("database", ["127.0.0.1"]))).toBe("127.0.0.1")
      }
      const live = yield* clientOf(names.set("live", ["127.0.0.1"]), port)
      expect(yield* eventually(live.put("k", 1))).toBe("STORED")
      expect(names.stuck()).toBe(1)
    })
  )

  it.live("connect when an answer comes long after its attempt", () =>
    Effect.gen(function* () {
      const names = yield* NameServer.make
      const { port } = yield* NodeServer.make()
      const db = yield* clientOf(names.set("slow", "silent"), port)
      yield* Effect.flip(db.get("k"))
      names.set("slow", ["127.0.0.1"])
      yield* names.unstick
      // Every later lookup hangs, so only that answer can serve.
      yield* until(() => names.pending() === 0)
      names.set("slow", "silent")
      expect(yield* eventually(db.put("k", 1))).toBe("STORED")
    })
  )

  it.live("are looked up once more if only one packet was lost", () =>
    Effect.gen(function* () {
      const names = yield* NameServer.make
      const { port } = yield* NodeServer.make()
      const db = yield* clientOf(names.set("lost", "silent"), port)
      yield* Effect.flip(db.get("k"))
      names.set("lost", ["127.0.0.1"])
      expect(yield* eventually(db.put("k", 1))).toBe("STORED")
      expect(names.stuck()).toBe(1)
    })
  )

  it.live.skipIf(!isLinux)("lead to their last address, until a late answer names another", () =>
    Effect.gen(function* () {
      const names = yield* NameServer.make
      const { port } = yield* NodeServer.make()
      yield* NodeServer.make({ host: "127.0.0.2", port })
      const name = names.set("moving", ["127.0.0.1"])
      yield* Effect.scoped(Effect.flatMap(clientOf(name, port), (db) => eventually(db.put("k", 1))))
      yield* until(() => names.pending() === 0)
      names.set("moving", "silent")
      const db = yield* Effect.provide(
        Client.make({ nodes: [name], port, idleTimeout: "1 hour" }),
        SocketTransport.layer
      )
      expect(yield* eventually(db.get("k"))).toMatchObject({ value: 1 })
      const misled: Array<string> = []
      Service.backendOf(db).context.nodes?.names.listeners.add((node) => misled.push(node))
      names.set("moving", ["127.0.0.2"])
      yield* names.unstick
      yield* Effect.repeat(eventually(db.get("k")), { until: ({ _tag }) => _tag === "None" })
      // The node has missed what was sent to the other server, so stores distrust its entries.
      expect(misled).toContain(name)
    })
  )
})

describe("another node at the last address of a silent name", () => {
  it.live.skipIf(!isLinux)("gets no write, which goes to the named node once the lookup ends", () =>
    Effect.gen(function* () {
      const names = yield* NameServer.make
      const first = yield* NodeServer.make()
      const { port } = first
      const name = names.set("taken", ["127.0.0.1"])
      yield* Effect.scoped(Effect.flatMap(clientOf(name, port), (db) => eventually(db.put("k", 1))))
      yield* until(() => names.pending() === 0)
      names.set("taken", "silent")
      yield* first.stop
      const other = yield* NodeServer.make({ port })
      const named = yield* NodeServer.make({ host: "127.0.0.2", port })
      const db = yield* clientOf(name, port)
      expect((yield* Effect.flip(db.delete("k")))._tag).toBe("NoMoreServers")
      names.set("taken", ["127.0.0.2"])
      yield* names.unstick
      yield* eventually(db.delete("k"))
      expect((yield* other.node.commandCounts).delete).toBe(0)
      expect((yield* named.node.commandCounts).delete).toBeGreaterThan(0)
    })
  )

  it.live("is used once a lookup has confirmed the address, even if each answer comes after its attempt", () =>
    Effect.gen(function* () {
      const names = yield* NameServer.make
      const first = yield* NodeServer.make()
      const { port } = first
      const name = names.set("restarted", ["127.0.0.1"])
      yield* Effect.scoped(Effect.flatMap(clientOf(name, port), (db) => eventually(db.put("k", 1))))
      yield* until(() => names.pending() === 0)
      names.set("restarted", "silent")
      yield* first.stop
      yield* NodeServer.make({ port })
      yield* Effect.scoped(Effect.flatMap(clientOf(name, port), (db) => Effect.flip(db.put("k", 2))))
      names.set("restarted", ["127.0.0.1"])
      yield* names.unstick
      yield* until(() => names.pending() === 0)
      names.set("restarted", "silent")
      expect(yield* eventually((yield* clientOf(name, port)).put("k", 2))).toBe("STORED")
    })
  )
})

describe("a name that has moved", () => {
  /** Gives the address that an attempt gets if the system answers `address` after `millis`. */
  const attemptsAt = (host: string) => async (address: string, millis: number) => {
    const answer = (_host: string, _options: unknown, onAnswer: Lookups.OnAnswer) =>
      setTimeout(onAnswer, millis, null, [{ address, family: 4 }])
    vi.spyOn(dns, "lookup").mockImplementation(answer as never)
    let given: string | undefined
    const user = { attemptTimeout: 1000, isWaiting: () => given === undefined, onCorrection: () => {} }
    Lookups.lookUp(host, {}, (_, [first]) => (given = first?.address), user)
    await vi.advanceTimersByTimeAsync(millis + 1)
    return given
  }

  it("leads to its new address if the answer is in time for an attempt, also long after a slower one", async () => {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "setImmediate", "performance"] })
    try {
      const attempt = attemptsAt("moved.test")
      expect(await attempt("127.0.0.1", 1)).toBe("127.0.0.1")
      expect(await attempt("127.0.0.2", 600)).toBe("127.0.0.2")
      // That lookup may have used up its attempt's time, so the next attempt does not wait again.
      expect(await attempt("127.0.0.3", 600)).toBe("127.0.0.2")
      await vi.advanceTimersByTimeAsync(60_000)
      expect(await attempt("127.0.0.4", 100)).toBe("127.0.0.4")
    } finally {
      vi.useRealTimers()
      vi.restoreAllMocks()
    }
  })
})
