/** What a load leaves in the cache when it cannot simply store its value, so that nobody has to load in vain. */
import { describe, expect } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as PendingRemovals from "../../../src/cache/flight/PendingRemovals.ts"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import { backendOf } from "../../../src/core/backend/Service.ts"
import { inProcess } from "../../support/clusters.ts"
import { pass, test } from "../../support/logged.ts"
import { busy, tapped } from "../../support/tapped.ts"
import { elsewhere, heldUp, start } from "../table-driven/scenes.ts"

const names = GhostDB.store("name", Schema.String, { ttl: "1 day", tags: ["tag"] })
const read = (load: Effect.Effect<string>) => names.getOrElse("key", load)
const version = ReservedKeys.tag("tag")

describe("a process stores no invalid entry, which might replace one that is valid for the others", () => {
  test("if a removal of its tag has begun to wait for a retry during the load", () =>
    Effect.gen(function* () {
      const hidden = PendingRemovals.of(backendOf(yield* GhostDB).context)
      const plain = GhostDB.store("name", Schema.String, { ttl: "1 day" })
      const hide = Effect.sync(() => hidden.add(version, PendingRemovals.withoutRetries()))
      yield* plain.getOrElse("key", Effect.as(Effect.andThen(hide, GhostDB.dependsOn(["tag"])), "in doubt"))
      expect(yield* elsewhere(GhostDB.get("name:key"))).toEqual(Option.none())
    }))

  test("if it cannot read the version of its tag", () =>
    Effect.gen(function* () {
      const db = yield* tapped((_, key, send) => (key === version ? busy : send))
      yield* names.put("key", "valid")
      expect(yield* inProcess(db)(GhostDB.failOpen(read(Effect.succeed("own"))))).toBe("own")
      expect(yield* names.get("key")).toEqual(Option.some("valid"))
    }))
})

test("an entry keeps its tag's version if its put has arrived, although the reply was lost", () =>
  Effect.gen(function* () {
    const db = yield* tapped((command, key, send) =>
      command === "put" && key === "name:key" ? Effect.andThen(send, busy) : send
    )
    yield* Effect.all([inProcess(db)(read(Effect.succeed("new"))), pass(3_600_000)])
    expect(yield* names.get("key")).toEqual(Option.some("new"))
  }))

test("a shared load whose value names an expired tag still tells the next load of that tag", () =>
  Effect.gen(function* () {
    const byValue = GhostDB.store("name", Schema.String, { ttl: "1 day", tags: (name) => [name] })
    const { finish } = yield* heldUp((load) => byValue.getOrElse("key", load))
    yield* start(byValue.getOrElse("key", Effect.never))
    yield* Effect.all([elsewhere(GhostDB.expireTags(["old"])), finish])
    expect(Option.isSome(yield* GhostDB.get("name:key"))).toBe(true)
  }))
