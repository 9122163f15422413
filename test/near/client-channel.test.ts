/** A consistent near cache with its defaults. `test/redis/tracking/client-channel.test.ts` has the forms of Redis. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Layer } from "effect"
import {
  CacheNode,
  Client,
  GhostDB,
  GhostDBMemory,
  GhostDBOff,
  type GhostDBService,
  GhostDBTest,
  NearCache
} from "effect-ghostdb"
import { settle } from "../support/cache.ts"
import { inProcess } from "../support/clusters.ts"
import * as FakeTransport from "../support/FakeTransport.ts"
import { recorder } from "../support/recorder.ts"
import * as TestClock from "../support/TestClock.ts"
import { expectConsistent, inFrontOf, Near, price, prices } from "./client-channel.contract.ts"

const stats = Effect.flatMap(NearCache, (near) => near.stats)

/** By how much an effect raises one of the near cache's counts. */
const counted = <E, R>(name: "misses" | "confirmations", effect: Effect.Effect<unknown, E, R>) =>
  Effect.map(Effect.all([stats, effect, stats]), ([before, , after]) => after[name]! - before[name]!)

const hold = Effect.all([prices.put("tea", 1), settle, price, price])

const Test = Layer.provide(Near, GhostDBTest)

describe("a consistent near cache without further options", () => {
  const clients: Record<string, Layer.Layer<GhostDB>> = { GhostDBTest, GhostDBMemory: GhostDBMemory() }
  it.effect.each(Object.entries(clients))("listens to %s", ([, client]) =>
    Effect.provide(
      Effect.flatMap(GhostDB, (db) => expectConsistent(db, db)),
      client
    )
  )

  it.effect("reads a value from its server again after a minute", () =>
    Effect.gen(function* () {
      yield* Effect.andThen(hold, TestClock.adjust("59 seconds"))
      expect(yield* counted("misses", price)).toBe(0)
      yield* TestClock.adjust("2 seconds")
      expect(yield* counted("misses", price)).toBeGreaterThan(0)
    }).pipe(Effect.provide(Test))
  )

  it.effect("counts the confirmations, of which a timeout inside together costs one for each read", () =>
    Effect.gen(function* () {
      yield* hold
      const reads = Effect.all([price, price, price])
      expect(yield* counted("confirmations", reads)).toBe(3)
      expect(yield* counted("confirmations", reads.pipe(Effect.timeout("1 second"), NearCache.together))).toBe(3)
      expect(yield* counted("confirmations", reads.pipe(NearCache.together, Effect.timeout("1 second")))).toBe(1)
    }).pipe(Effect.provide(Test))
  )

  it.effect("is the only one that needs no ttl", () =>
    Effect.gen(function* () {
      // @ts-expect-error
      const layer = NearCache.layer({ capacity: 10, consistent: false })
      const built = Effect.provide(Effect.void, Layer.provide(layer, GhostDBTest))
      expect(yield* Effect.catchDefect(built, (defect) => Effect.succeed(String(defect)))).toContain("needs a ttl")
    })
  )
})

describe("over a client that cannot confirm, it warns once and never answers", () => {
  const check = (reason: string, values: ReadonlyArray<number>, wrap = (db: GhostDBService) => db) => {
    const { layer, lines } = recorder()
    return Effect.gen(function* () {
      const near = yield* inFrontOf(wrap(yield* GhostDB))
      let loads = 0
      const read = inProcess(near.db)(
        prices.getOrElse(
          "tea",
          Effect.sync(() => ++loads)
        )
      )
      const before = yield* Effect.all([read, read, read])
      yield* Effect.ignore(prices.delete("tea"))
      expect([...before, yield* read]).toEqual(values)
      expect(yield* near.stats).toMatchObject({ hits: 0, confirmations: 0 })
      expect(lines.filter(({ text }) => text.includes("near cache"))).toMatchObject([
        { text: expect.stringContaining(reason) }
      ])
      expect(lines.some(({ text }) => text.includes("set consistent: false"))).toBe(true)
    }).pipe(Effect.scoped, Effect.provide(layer))
  }

  it.effect("GhostDBOff", () => Effect.provide(check("GhostDBOff", [1, 2, 3, 4]), GhostDBOff))

  it.effect("a service that does not spread its client", () => {
    const hiding = (db: GhostDBService) => Object.fromEntries(Object.entries(db)) as GhostDBService
    return Effect.provide(check("{ ...client, get }", [1, 1, 1, 2], hiding), GhostDBTest)
  })

  it.effect.each([
    ["a server that reports no writes", "Go servers", false],
    ["a Worker", "between requests", true]
  ] as const)("%s", ([, reason, isolatesCallers]) =>
    Effect.gen(function* () {
      const node = yield* CacheNode.make({})
      const transport = FakeTransport.layer(
        (_, command, body) => Effect.sync(() => node.unsafeHandle(command, body.includes('"Writes"') ? "{}" : body, 0)),
        { isolatesCallers }
      )
      const db = yield* Effect.provide(Client.make({ nodes: ["node"] }), transport)
      yield* inProcess(db)(check(reason, [1, 1, 1, 2]))
    })
  )
})
