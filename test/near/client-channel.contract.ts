/** What a consistent near cache without `invalidations` does in front of any client that can confirm. */
import { expect } from "@effect/vitest"
import { Context, Effect, Layer, Option, Schema } from "effect"
import { GhostDB, type GhostDBService, NearCache } from "effect-ghostdb"
import { inProcess } from "../support/clusters.ts"
import { until } from "../support/until.ts"
import { ofTenant } from "../support/wrappers.ts"

/** This is the layer that the README shows. */
export const Near = NearCache.layer({ capacity: 10_000, consistent: true, shareValues: true })

export const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour", tags: ["prices"] })
export const price = Effect.map(prices.get("tea"), Option.getOrNull)

export const inFrontOf = (db: GhostDBService) =>
  Effect.map(inProcess(db)(Layer.build(Layer.fresh(Near))), (context) => ({
    db: Context.get(context, GhostDB),
    stats: Context.get(context, NearCache).stats
  }))

type Wrap = (db: GhostDBService) => GhostDBService

const same: Wrap = (db) => db
const renamed: Wrap = (db) => ofTenant(db, "acme")

/** What stands beneath the near cache, and what above it. */
const stacks: ReadonlyArray<readonly [Wrap, Wrap]> = [
  [same, same],
  [renamed, same],
  [same, renamed],
  [(db) => renamed(renamed(db)), same]
]

/** Expects that memory answers the reader, and that each write ends that at once, also with wrappers that rename keys. */
export const expectConsistent = (reader: GhostDBService, writer: GhostDBService) =>
  Effect.forEach(stacks, ([beneath, above]) =>
    Effect.gen(function* () {
      const { db, stats } = yield* inFrontOf(beneath(reader))
      const [read, write] = [inProcess(above(db))(price), inProcess(above(beneath(writer)))]
      const isFromMemory = Effect.map(
        Effect.all([stats, read, stats]),
        ([before, , after]) => after.misses === before.misses
      )
      const held = until("a read from memory", isFromMemory)

      yield* Effect.andThen(write(prices.put("tea", 1)), held)
      expect(yield* Effect.andThen(write(prices.put("tea", 2)), read)).toBe(2)
      yield* held
      expect(yield* Effect.andThen(write(prices.expireTags("prices")), read)).toBe(null)
      expect((yield* stats).hits).toBeGreaterThan(0)
    }).pipe(Effect.scoped)
  )
