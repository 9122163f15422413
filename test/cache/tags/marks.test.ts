/** A mark on a tag's version never undoes an expiry that another client makes at the same time. */

import { expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Logger, Option, Schema } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"
import { backendOf } from "../../../src/core/backend/Service.ts"
import { inProcess } from "../../support/clusters.ts"
import { patient } from "../../support/patient.ts"
import { afterGet, tapped } from "../../support/tapped.ts"

const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour", tags: ["prices"] })
const version = "\u0001tag:prices"

/** A tenant's expiry marks the version outside namespaces. */
const mark = GhostDB.withNamespace(GhostDB.expireTags(["prices"]), "acme")

it.live("on a server without fences, an expiry between the mark's read and its write holds", () =>
  Effect.gen(function* () {
    const [hasRead, hasExpired] = [yield* Latch.make(), yield* Latch.make()]
    let reads = 0
    // The first read only shows that a mark is needed.
    const marker = yield* tapped(
      afterGet((key) =>
        key === version && ++reads === 2 ? Effect.andThen(hasRead.open, hasExpired.await) : Effect.void
      ),
      patient
    )
    const expirer = yield* tapped(
      (command, key, send) => (command === "put" && key === version ? Effect.tap(send, hasExpired.open) : send),
      patient
    )
    yield* prices.put("a", 1)
    const marking = yield* Effect.forkChild(inProcess(marker)(mark))
    yield* Effect.raceFirst(hasRead.await, Effect.andThen(Fiber.join(marking), Effect.die("no mark was written")))
    yield* inProcess(expirer)(GhostDB.expireTags(["prices"]))
    yield* Fiber.join(marking)
    expect(yield* prices.get("a")).toEqual(Option.none())
  }).pipe(Effect.provide([TestCluster.layer({ nodes: 1, emulateQuirks: true }), Logger.layer([])]))
)

it.effect("a mark that is refused in every attempt fails, and writes nothing without a fence", () =>
  Effect.gen(function* () {
    const db = backendOf(yield* GhostDB)
    const rewrite = Effect.flatMap(db.get(version), (read) =>
      db.put([{ key: version, value: read._tag === "Hit" ? read.value : null, ttl: 3600 }])
    )
    const marker = yield* tapped(afterGet((key) => (key === version ? rewrite : Effect.void)))
    yield* prices.put("a", 1)
    const before = yield* GhostDB.get(version)
    expect(yield* Effect.flip(inProcess(marker)(mark))).toMatchObject({ _tag: "NoMoreServers" })
    expect([yield* GhostDB.get(version), yield* prices.get("a")]).toEqual([before, Option.some(1)])
  }).pipe(Effect.provide([TestCluster.layer({ nodes: 1 }), Logger.layer([])]))
)
