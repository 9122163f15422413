/** A server returns with values that were invalidated while it was away. */
import { assert } from "@effect/vitest"
import { Effect } from "effect"
import { GhostDB, Ring } from "effect-ghostdb"
import { shop } from "../../support/prices.ts"
import * as RealCluster from "./RealCluster.ts"
import { clientOf, figure, isDead, scenario, whenTopology } from "./support.ts"

for (const { server } of RealCluster.servers.filter(({ server }) => server === "v1" || server === "v2")) {
  scenario(`no old value when a server of ${server} returns`, () =>
    Effect.gen(function* () {
      const nodes = yield* RealCluster.make(server, 3)
      const { fill, keptCarts, keys, oldByGet, raise, read, size } = shop(50)
      const [writer, idle] = [yield* clientOf(nodes), yield* clientOf(nodes)]
      const on = (db: typeof writer) => Effect.provideService(GhostDB, db)
      const owner = Ring.owner(yield* on(writer)(GhostDB.ring), "price:0")
      const away = nodes.find(({ address }) => address === owner)!
      // These servers can crash if they hold fewer than five entries.
      for (const node of nodes)
        yield* Effect.flatMap(clientOf([node]), (db) => Effect.forEach(keys.slice(0, 5), (key) => db.put(key, 0)))
      yield* Effect.andThen(on(writer)(fill), on(idle)(read))
      yield* away.unplug
      yield* Effect.repeat(Effect.andThen(writer.get("price:0"), on(writer)(GhostDB.ring)), {
        until: (ring) => Ring.owner(ring, "price:0") !== owner
      })
      yield* Effect.andThen(on(writer)(raise), away.plug)
      yield* whenTopology(writer, (topology) => !isDead(away)(topology))

      const later = yield* clientOf(nodes)
      for (const db of [idle, later, writer]) assert.strictEqual(yield* on(db)(oldByGet), 0)
      assert.deepStrictEqual(yield* on(later)(keptCarts), keys)
      assert.deepStrictEqual(yield* on(later)(read), { old: 0, loads: size })
      yield* figure("loads of the next process", (yield* on(idle)(read)).loads)
    })
  )
}
