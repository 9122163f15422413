/** An `add` takes the place of an entry that is a miss, and of nothing that has come after that entry. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { TestClock } from "effect/testing"
import { GhostDB, GhostDBMemory, GhostDBTest, TestCluster } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { isInstalled } from "../../redis/programs.ts"
import { freePort, start } from "../../redis/servers.ts"
import { patient } from "../../support/patient.ts"
import { afterGet, tapped } from "../../support/tapped.ts"

const locks = GhostDB.store("lock", Schema.String, {
  ttl: "1 minute",
  staleFor: "1 hour",
  tags: ["locks"],
  readTimeout: "1 minute"
})
const old = locks.put("k", "old")

type Act = Effect.Effect<unknown, unknown, GhostDB>

describe.each<[string, Act]>([
  ["an expired entry", Effect.andThen(old, TestClock.adjust("2 minutes"))],
  ["an entry whose tag is expired", Effect.andThen(old, GhostDB.expireTags(["locks"]))],
  ["what a repeated removal leaves", GhostDB.put("lock:k", { failure: null, expiresAt: 0 })]
])("over %s", (_, prepare) => {
  describe.each([1, 2])("after its read number %d", (nth) => {
    it.effect.each(["add", "put"] as const)("an add does not overwrite another client's %s", (command) =>
      Effect.gen(function* () {
        yield* prepare
        const rival = (yield* locks.bound)[command]("k", "theirs")
        const answers: Array<string> = []
        let reads = 0
        const race = Effect.map(rival, (answer) => answers.push(answer))
        const client = yield* tapped(afterGet((key) => (key === "lock:k" && ++reads === nth ? race : Effect.void)))
        answers.push(yield* Effect.provideService(locks.add("k", "mine"), GhostDB, client))
        expect([answers, yield* locks.get("k")]).toEqual([["STORED", "NOT_STORED"], Option.some("theirs")])
      }).pipe(Effect.scoped, Effect.provide(TestCluster.layer({ nodes: 1 })))
    )
  })
})

/** Lets these clients take turns in making eight calls at once. */
const onlyOneWins = Effect.fnUntraced(function* (clients: ReadonlyArray<GhostDB["Service"]>) {
  yield* Effect.andThen(old, GhostDB.expireTags(["locks"]))
  const adds = Array.from({ length: 8 }, (_, at) =>
    Effect.provideService(locks.add("k", `${at}`), GhostDB, clients[at % clients.length]!)
  )
  const answers = yield* Effect.all(adds, { concurrency: "unbounded" })
  expect(answers.filter((answer) => answer === "STORED")).toHaveLength(1)
  expect(yield* locks.get("k")).toEqual(Option.some(`${answers.indexOf("STORED")}`))
})

describe("of many adds at once, one stores its value", () => {
  it.effect.each([
    ["on nodes", GhostDBTest],
    ["in memory", GhostDBMemory()]
  ] as const)("%s", ([, layer]) =>
    Effect.provide(
      GhostDB.use((client) => onlyOneWins([client])),
      layer
    )
  )

  it.live.skipIf(!isInstalled)("on Redis, by two clients", () =>
    Effect.gen(function* () {
      const { port } = yield* start(yield* freePort)
      const connect = Redis.make({ url: `redis://127.0.0.1:${port}`, ...patient })
      const clients = [yield* connect, yield* connect] as const
      yield* Effect.provideService(onlyOneWins(clients), GhostDB, clients[0])
    })
  )
})
