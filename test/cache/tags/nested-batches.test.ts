/** What nested batches cost. `nested-batches.contract.ts` has what they answer. */
import { expect, it } from "@effect/vitest"
import { Effect, Logger, Option, Schema } from "effect"
import { GhostDB, type GhostDBService, TestCluster } from "effect-ghostdb"
import { inProcess } from "../../support/clusters.ts"
import { cards, names, nested, pages } from "./nested-batches.contract.ts"

/** What has passed through a client, and the log. */
interface Traffic {
  readonly read: Array<string>
  readonly written: Map<string, string>
  readonly logged: Array<string>
}

const test = (title: string, body: (traffic: Traffic) => Generator<Effect.Effect<unknown, unknown, GhostDB>>) =>
  it.effect(title, () => {
    const traffic: Traffic = { read: [], written: new Map(), logged: [] }
    const watched = (db: GhostDBService): GhostDBService => ({
      ...db,
      get: (key) => {
        traffic.read.push(key)
        return db.get(key)
      },
      put: (key, value, ttl) => {
        traffic.written.set(key, JSON.stringify(value))
        return db.put(key, value, ttl)
      }
    })
    const logger = Logger.map(Logger.formatJson, (line) => traffic.logged.push(line))
    return Effect.flatMap(GhostDB, (db) => inProcess(watched(db))(Effect.gen(() => body(traffic)))).pipe(
      Effect.provide([TestCluster.layer({ nodes: 3 }), Logger.layer([logger])])
    )
  })

const isRecord = (key: string) => key.includes("\u0001batch:")

test("a nested batch stores bytes in proportion to its keys, and a hit reads their record once", function* (traffic) {
  const { read, state } = nested(100)
  yield* read
  expect([...traffic.written.values()].join("").length).toBeLessThan(100 * 1000)
  traffic.read.length = 0
  yield* read
  expect([state.loaded, traffic.read.filter(isRecord).length]).toEqual([100, 1])
})

test("a get from a nested batch reads its entry, the record and each inner key's version once", function* (traffic) {
  yield* nested(300).read
  traffic.read.length = 0
  expect(yield* cards.get("7")).toEqual(Option.some("Ann"))
  const read = traffic.read.filter((key) => /^(card|name):/.test(key))
  expect([read.length, new Set(read).size]).toEqual([302, 302])
})

test("a batch's reload replaces its record, and the loss of that is a miss", function* ({ written }) {
  const { read, state } = nested(20)
  yield* Effect.all([read, names.delete("7"), read])
  const records = [...written.keys()].filter(isRecord)
  expect(records).toHaveLength(1)
  yield* GhostDB.delete(records[0] ?? "")
  yield* Effect.all([read, read])
  expect(state.loaded).toBe(60)
})

test("a later record does not vouch for an entry that it has not replaced", function* ({ written }) {
  const { read } = nested(20)
  yield* read
  const old = written.get("card:7") ?? ""
  yield* Effect.all([names.delete("7"), read, GhostDB.put("card:7", JSON.parse(old), 3600)])
  expect([yield* cards.get("7"), yield* cards.get("8")]).toEqual([Option.none(), Option.some("Ann")])
})

test("a read inside a write of an inner key does not get the batch's entry", function* () {
  yield* nested(20).read
  expect(yield* names.invalidating("other")(cards.get("7"))).toEqual(Option.some("Ann"))
  expect(yield* names.invalidating("7")(cards.get("7"))).toEqual(Option.none())
})

test("a refresh ends outer entries even if a reload has stored its value before", function* () {
  const name = (row: string) => names.getOrElse("7", Effect.succeed(row), { ttl: row === "Ann" ? 0 : "1 hour" })
  yield* Effect.all([pages.getOrElse("7", name("Ann")), name("Bea"), names.refresh("7", Effect.succeed("Bea"))])
  expect(yield* pages.get("7")).toEqual(Option.none())
})

test("many loads that share one large read store nothing, read no versions, and warn once for each store", function* (traffic) {
  const timed = GhostDB.store("timed", Schema.String, { ttl: "1 hour", lock: true })
  const { keys, load } = nested(120)
  const sessions = GhostDB.store("session", Schema.String, { ttl: "1 hour", transactional: false })
  const read = timed.getOrElseMany(keys, load)
  yield* sessions.getOrElse("7", pages.getOrElse("7", Effect.as(read, "page")))
  expect(traffic.read.filter((key) => key.startsWith("name:") && key.endsWith("version:"))).toEqual([])
  const stored = [yield* timed.get("7"), yield* pages.get("7"), yield* sessions.get("7")]
  expect(stored).toEqual([Option.none(), Option.none(), Option.some("page")])
  const warning = expect.stringMatching(/too many inner keys.*inheritTags: false/)
  expect(traffic.logged.filter((line) => line.includes("inner keys"))).toEqual([warning, warning])
})
