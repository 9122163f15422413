/** A load that stores nothing is still not for callers who began after a write, and is shared if there was none. */
import { describe, expect, it } from "@effect/vitest"
import { Context, Effect, Fiber, Latch, Layer, Option, References, Schema, type Scope } from "effect"
import { Client, Gateway, GhostDB, type GhostDBService, SocketTransport, TestCluster } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { ownPrefix } from "../../redis/observed.ts"
import { isInstalled } from "../../redis/programs.ts"
import { shared } from "../../redis/shared.ts"
import { settle, valueOrError } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import { patient } from "../../support/patient.ts"

const small = { maxRequestBytes: 2000 }

const onNodes = Effect.flatMap(Layer.build(TestCluster.layer()), (context) => {
  const { client } = Context.get(context, TestCluster)
  return Effect.all([client(small), client()])
})

const onRedis = Effect.flatMap(shared("server"), ([port]) => {
  const options = { ...patient, url: `redis://127.0.0.1:${port}`, prefix: ownPrefix() }
  return Effect.all([Redis.make({ ...options, ...small }), Redis.make(options)])
})

const throughGateway = Effect.gen(function* () {
  const [, other] = yield* onNodes
  const { address } = yield* Effect.provideService(Gateway.make(), GhostDB, other)
  return [
    yield* Effect.provide(Client.make({ nodes: [address], ...patient, ...small }), SocketTransport.layer),
    other
  ] as const
})

const store = GhostDB.forSchema(Schema.String, {
  prefix: "",
  expiry: "exact",
  tags: ["tag"],
  ttl: (value) => (value === "old draft" ? 0 : 60)
})

const results: Readonly<Record<string, Effect.Effect<string, string>>> = {
  "a failure": Effect.fail("old failure"),
  "a TTL of 0": Effect.succeed("old draft"),
  "a value that is too large": Effect.succeed("old".padEnd(3000))
}

const writes: Readonly<Record<string, (key: string) => Effect.Effect<unknown, unknown, GhostDB>>> = {
  put: (key) => store.put(key, "new"),
  delete: (key) => store.delete(key),
  expireTags: () => store.expireTags(["tag"]),
  "no write": () => Effect.void
}

type Clients = Effect.Effect<readonly [GhostDBService, GhostDBService], unknown, Scope.Scope>

for (const [name, clients, isSkipped] of [
  ["nodes", onNodes, false],
  ["a gateway", throughGateway, false],
  ["Redis", onRedis, !isInstalled]
] as ReadonlyArray<readonly [string, Clients, boolean]>) {
  describe.skipIf(isSkipped)(`on ${name}`, () => {
    for (const [kind, result] of Object.entries(results)) {
      it.live(`a caller who joins a load late gets ${kind} only if nothing was written before`, () =>
        Effect.gen(function* () {
          const [one, other] = yield* clients
          for (const [key, write] of Object.entries(writes)) {
            const [began, gate] = [yield* Latch.make(), yield* Latch.make()]
            const ask = (load: Effect.Effect<string, string>) =>
              Effect.forkChild(inProcess(one)(valueOrError(store.getOrElse(key, load))))
            const first = yield* ask(Effect.andThen(began.open, gate.whenOpen(result)))
            yield* began.await
            yield* inProcess(other)(write(key))
            const late = yield* ask(Effect.succeed("new"))
            yield* Effect.andThen(settle, gate.open)
            const old = yield* Fiber.join(first)
            expect(yield* Fiber.join(late), key).toBe(key === "no write" ? old : "new")
          }
        }).pipe(Effect.provideService(References.MinimumLogLevel, "None"))
      )
    }

    it.live("two overlapping refreshes keep the entry if their values are equal, and remove it otherwise", () =>
      Effect.gen(function* () {
        const [one, other] = yield* clients
        const overtaken = (value: string) =>
          Effect.as(inProcess(other)(store.refresh("a", Effect.succeed("same"))), value)
        yield* inProcess(one)(store.refresh("a", overtaken("same")))
        expect(yield* inProcess(one)(store.get("a"))).toEqual(Option.some("same"))
        yield* inProcess(one)(store.refresh("a", overtaken("other")))
        expect(yield* inProcess(one)(store.get("a"))).toEqual(Option.none())
      })
    )
  })
}

describe("a failure goes only to callers whose types have it", () => {
  const one = (load: Effect.Effect<string, string>) => valueOrError(store.getOrElse("a", load))
  const many = (load: Effect.Effect<string, string>) =>
    valueOrError(
      Effect.map(
        store.getOrElseMany(["a"], () => Effect.map(load, (a) => ({ a }))),
        (all) => all.get("a")
      )
    )

  for (const [name, leader, follower, expected] of [
    ["getOrElse, then getOrElseMany", one, many, "own"],
    ["getOrElseMany, then getOrElse", many, one, "own"],
    ["getOrElse twice", one, one, "failure"],
    ["getOrElseMany twice", many, many, "failure"]
  ] as const) {
    it.effect(name, () =>
      Effect.gen(function* () {
        const gate = yield* Latch.make()
        yield* Effect.andThen(Effect.forkChild(leader(gate.whenOpen(Effect.fail("failure")))), settle)
        const second = yield* Effect.forkChild(follower(Effect.succeed("own")))
        yield* Effect.andThen(settle, gate.open)
        expect(yield* Fiber.join(second)).toBe(expected)
      }).pipe(Effect.provide(TestCluster.layer()))
    )
  }
})
