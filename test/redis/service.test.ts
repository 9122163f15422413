import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { GhostDB, Ring } from "effect-ghostdb"
import { contract } from "../client/service.contract.ts"
import { onRedis } from "./observed.ts"
import { isInstalled } from "./programs.ts"

describe.skipIf(!isInstalled)("real servers", () => {
  for (const [name, layer] of onRedis) {
    contract(name, { dialect: "v2", size: name === "a Redis cluster" ? 3 : 1, servers: "real", layer })

    it.effect(`the ring is empty on ${name}`, () =>
      Effect.gen(function* () {
        yield* GhostDB.put("a", 1)
        expect(Ring.nodes(yield* GhostDB.ring)).toEqual([])
      }).pipe(Effect.provide(layer))
    )
  }
})
