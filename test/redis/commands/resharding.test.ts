/** Slots move to a new shard. The tests mostly wait for their servers, so they run at once. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option } from "effect"
import { slotOf } from "../../../src/redis/servers/ClusterRoute.ts"
import { recorder } from "../../support/recorder.ts"
import { poll } from "../../support/until.ts"
import { isInstalled } from "../programs.ts"
import { call, idOf, kill, masters, meet, type Server } from "../servers.ts"
import { nearProcessOf, processOf } from "../troubles.ts"

const slot = slotOf("ghostdb:price")

/** A Cluster whose second master has no slot yet, and has got the entry "price" of the slot that it is importing. */
const growing = Effect.gen(function* () {
  const { options, servers } = yield* masters([16_383, 16_383])
  const [source, target] = servers as [Server, Server]
  yield* meet(target, [source])
  yield* call(source, "mset", "ghostdb:price", 100, "{ghostdb:price}:here", 1)
  yield* call(target, "cluster", "SETSLOT", slot, "IMPORTING", yield* idOf(source))
  yield* call(source, "cluster", "SETSLOT", slot, "MIGRATING", yield* idOf(target))
  yield* call(source, "migrate", "127.0.0.1", target.port, "ghostdb:price", 0, 60_000)
  return { options, source, target }
})

describe.skipIf(!isInstalled)("while the first slot moves to a new shard", { concurrent: true }, () => {
  it.live("a near cache hears of the writes there", () =>
    Effect.gen(function* () {
      const { options } = yield* growing
      const [{ db }, near] = [yield* processOf(options), yield* nearProcessOf(options)]
      yield* near.holds("price", 100)
      yield* db.put("price", 120)
      yield* near.holds("price", 120)
    })
  )

  it.live("a flush removes the entries there", () =>
    Effect.gen(function* () {
      const { options } = yield* growing
      const { db } = yield* processOf(options)
      expect(yield* db.flush).toBe("FLUSHED")
      expect(yield* db.get("price")).toEqual(Option.none())
    })
  )

  it.live("a flush does not lease success if that shard is away", () =>
    Effect.gen(function* () {
      const { options, target } = yield* growing
      yield* kill(target)
      const { db } = yield* processOf({ ...options, attemptTimeout: "300 millis" })
      yield* poll(Effect.isSuccess(db.ping), (isConnected) => isConnected)
      expect(yield* db.flush).toBe("ERR_FLUSH")
    })
  )

  it.live("a user without +cluster|nodes empties the other shards, and is told why that is not all", () =>
    Effect.gen(function* () {
      const { options, source } = yield* growing
      yield* call(source, "set", "ghostdb:other", 1)
      yield* call(source, "acl", "SETUSER", "default", "-cluster|nodes")
      const [{ db }, { layer, lines }] = [yield* processOf(options), recorder()]
      expect([yield* Effect.provide(db.flush, layer), yield* db.get("other")]).toEqual(["ERR_FLUSH", Option.none()])
      expect(lines).toMatchObject([{ text: expect.stringContaining("needs +cluster|nodes") }])
    })
  )

  it.live("writes leave no key on both shards, which would stop the migration", () =>
    Effect.gen(function* () {
      const { options, source, target } = yield* growing
      const { db } = yield* processOf({ ...options, prefix: "{ghostdb:price}:" })
      yield* Effect.all([db.put("here", 2), db.put("there", 2), db.put("here", 3)])
      const [here, there] = yield* Effect.forEach([source, target], ({ client }) =>
        Effect.promise(() => client.keys("*"))
      )
      expect([here, there?.sort()]).toEqual([["{ghostdb:price}:here"], ["ghostdb:price", "{ghostdb:price}:there"]])
    })
  )
})
