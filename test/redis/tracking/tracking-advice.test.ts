/** What a channel says if its client knows a master that it does not know yet, as for a moment after a failover. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Stream } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { backendOf } from "../../../src/core/backend/Service.ts"
import { register } from "../../../src/redis/tracking/InvalidationChannel.ts"
import { poll } from "../../support/until.ts"
import { isInstalled } from "../programs.ts"
import { masters } from "../servers.ts"
import { patient } from "../troubles.ts"

describe.skipIf(!isInstalled)("a channel that lacks one of the client's masters", () => {
  it.live.each([false, true])("advises to leave out the option invalidations only if that is set: %s", (isSet) =>
    Effect.gen(function* () {
      const options = { ...(yield* masters([16_383])).options, ...patient }
      const db = yield* Redis.make(options)
      yield* Effect.gen(function* () {
        const { confirm, stream } = yield* isSet ? Redis.invalidations(options) : backendOf(db).context.channel!
        register(backendOf(db).context, options, {
          masters: [{ name: "the new master" }],
          importListeners: new Set(),
          lossListeners: new Set()
        } as never)
        yield* Effect.forkScoped(Stream.runDrain(stream))
        let reason: string | undefined
        const ask = Effect.sync(() => {
          confirm!(1, (given) => {
            reason = given
          })
          return reason
        })
        yield* poll(ask, (reason) => reason !== undefined)
        expect(reason).toContain("the new master")
        expect(reason?.includes("leave out the option invalidations")).toBe(isSet)
      }).pipe(Effect.provideService(GhostDB, db))
    })
  )
})
