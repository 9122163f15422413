/** A write during a load counts even if it stores the very text that was there before. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { ownPrefix } from "../observed.ts"
import { isInstalled } from "../programs.ts"
import { shared } from "../shared.ts"

for (const kind of ["server", "cluster"] as const) {
  describe.skipIf(!isInstalled)(`a flag that goes off, on and off during a refresh, on a ${kind}`, () => {
    for (const expiry of ["server", "exact"] as const) {
      // The test's clock stands still, so entries with times repeat as well.
      const flags = GhostDB.forSchema(Schema.String, { prefix: "flag:", ttl: 3600, expiry })
      const off = Effect.succeed("off")
      const writes: Record<string, Effect.Effect<unknown, unknown, GhostDB>> = {
        put: flags.put("it", "off"),
        refresh: flags.refresh("it", off),
        "delete and load": Effect.andThen(flags.delete("it"), flags.getOrElse("it", off)),
        "put and a refresh that fails": Effect.andThen(
          flags.put("it", "off"),
          Effect.ignore(flags.refresh("it", Effect.fail("down")))
        )
      }
      it.effect(`is not left on, with ${expiry} expiry`, () =>
        Effect.gen(function* () {
          const url = (yield* shared(kind)).map((port) => `redis://127.0.0.1:${port}`)
          const connect = Redis.make({ url, cluster: kind === "cluster", prefix: ownPrefix() })
          const [one, other] = [yield* connect, yield* connect]
          for (const [name, write] of Object.entries(writes)) {
            const slow = Effect.as(Effect.provideService(write, GhostDB, other), "on")
            const found = yield* Effect.all([flags.put("it", "off"), flags.refresh("it", slow), flags.get("it")]).pipe(
              Effect.provideService(GhostDB, one)
            )
            expect([name, Option.getOrElse(found[2], () => "off")]).toEqual([name, "off"])
          }
        })
      )
    }
  })
}
