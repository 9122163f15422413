/** The contract of a store in the other dialects, behind a near cache, and on Redis. */
import { describe } from "@effect/vitest"
import { Layer } from "effect"
import { GhostDBMemory, GhostDBTest, NearCache, TestCluster } from "effect-ghostdb"
import { onRedis } from "../../redis/observed.ts"
import { isInstalled } from "../../redis/programs.ts"
import { storeContract } from "./store.contract.ts"

for (const dialect of ["v1", "v2", "raft"] as const) {
  if (dialect !== "v2") storeContract(`${dialect} nodes`, TestCluster.layer({ dialect }), ["forSchema"])
  storeContract(`${dialect} nodes like the published ones`, TestCluster.layer({ dialect, emulateQuirks: true }), [
    "forSchema",
    "GhostDB.store"
  ])
}
storeContract("GhostDBMemory", GhostDBMemory(), ["GhostDB.store", "GhostDB.store in a namespace"])
storeContract(
  "a near cache",
  NearCache.layer({ capacity: 100, ttl: 60, consistent: false }).pipe(Layer.provide(GhostDBTest))
)
describe.skipIf(!isInstalled)("real servers", () => {
  for (const [name, layer] of onRedis) storeContract(name, layer)
})
