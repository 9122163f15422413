/** What the command tells of stores and their entries. */
import { assert } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { GhostDB, Stats } from "effect-ghostdb"
import { runHere } from "../../cli/support.ts"
import * as RealCluster from "./RealCluster.ts"
import { clientOf, scenario } from "./support.ts"

const users = GhostDB.forSchema(Schema.Number, { prefix: "user:", expiry: "exact", ttl: "1h", tags: ["a"] })

for (const { server } of RealCluster.servers) {
  scenario(`get --explain and stores on ${server}`, () =>
    Effect.gen(function* () {
      const nodes = yield* RealCluster.make(server, 1)
      const ghostdb = (...words: ReadonlyArray<string>) => runHere(words, { nodes: `${nodes[0]?.address}:7991` })
      yield* Effect.gen(function* () {
        yield* Effect.replicateEffect(users.getOrElse("1", Effect.succeed(1)), 3)
        yield* GhostDB.expireTags(["a"])
        assert.match((yield* ghostdb("get", "user:1", "--explain")).stdout, /^ended by +the tag "a"/m)
        yield* Effect.repeat(ghostdb("stores"), { until: ({ stdout }) => /^user +66\.7% +2 +1 +1 /m.test(stdout) })
      }).pipe(
        Effect.provide(Stats.layer({ interval: "200ms" })),
        Effect.provideService(GhostDB, yield* clientOf(nodes))
      )
    })
  )
}
