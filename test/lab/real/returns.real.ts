/** A server misses invalidations, because it is away, or because one client does not reach it. It has no fences either. */
import { assert } from "@effect/vitest"
import { Effect, Option } from "effect"
import { Client, GhostDB, Ring } from "effect-ghostdb"
import { backendOf } from "../../../src/core/backend/Service.ts"
import * as FakeTransport from "../../support/FakeTransport.ts"
import { shop } from "../../support/prices.ts"
import { poll } from "../../support/until.ts"
import * as RealCluster from "./RealCluster.ts"
import { clientOf, figure, isDead, scenario, timed, whenTopology } from "./support.ts"

const on = (db: GhostDB["Service"]) => Effect.provideService(GhostDB, db)

/** Three servers, of which `away` owns a price. */
const clusterOf = Effect.fnUntraced(function* (server: RealCluster.Server) {
  const nodes = yield* RealCluster.make(server, 3)
  // These servers can crash if they hold fewer than five entries.
  for (const group of server === "raft" ? [nodes] : nodes.map((node) => [node]))
    yield* Effect.flatMap(clientOf(group), (db) => Effect.forEach([..."abcde"], (key) => db.put(key, 0)))
  const db = yield* clientOf(nodes)
  const owner = Ring.owner(yield* on(db)(GhostDB.ring), "price:0")
  return { away: nodes.find(({ address }) => address === owner)!, db, nodes }
})

for (const { server } of RealCluster.servers.filter(({ server }) => server === "v1" || server === "v2")) {
  scenario(`no old value when a server of ${server} returns`, () =>
    Effect.gen(function* () {
      const { away, db: writer, nodes } = yield* clusterOf(server)
      const { fill, keptCarts, keys, oldByGet, raise, read, size } = shop(50)
      const idle = yield* clientOf(nodes)
      yield* Effect.andThen(on(writer)(fill), on(idle)(read))
      yield* away.unplug
      yield* Effect.repeat(Effect.andThen(writer.get("price:0"), on(writer)(GhostDB.ring)), {
        until: (ring) => Ring.owner(ring, "price:0") !== away.address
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

  scenario(`an old value ends if only one client loses a server of ${server}, and its flush says so`, () =>
    Effect.gen(function* () {
      const { away, db: healthy, nodes } = yield* clusterOf(server)
      const { post } = yield* backendOf(healthy).connect!({ attemptTimeout: 1000, maxReplyBytes: 2 ** 20 })
      const transport = FakeTransport.layer((node, command, body) =>
        node === away.address ? Effect.fail({ reason: "Refused", detail: "" }) : post(node, command, body, Infinity)
      )
      const cutOff = yield* Effect.provide(Client.make({ nodes: nodes.map(({ address }) => address) }), transport)
      const { raise, read } = shop(5)
      const old = Effect.map(Effect.all([on(cutOff)(read), on(healthy)(read)]), ([one, other]) => one.old + other.old)
      yield* old
      for (const [name, writer] of Object.entries({ "cut-off": cutOff, healthy })) {
        yield* on(writer)(raise)
        const { end, start } = yield* timed(poll(old, (count) => count === 0))
        yield* figure(`ms until both see the write of the ${name} client`, end - start)
      }
      assert.strictEqual(yield* cutOff.flush, "ERR_FLUSH")
    })
  )
}

for (const server of RealCluster.versions) {
  scenario(`a slow load undoes no removal on ${server}`, () =>
    Effect.gen(function* () {
      const { db, nodes } = yield* clusterOf(server)
      const [{ prices }, writer] = [shop(), yield* clientOf(nodes)]
      yield* on(db)(prices.getOrElse("0", Effect.as(Effect.orDie(on(writer)(prices.delete("0"))), 1)))
      assert.deepStrictEqual(yield* on(db)(prices.get("0")), Option.none())
      yield* on(db)(prices.getOrElse("0", Effect.succeed(2)))
      assert.deepStrictEqual(yield* on(writer)(prices.get("0")), Option.some(2))
    })
  )
}
