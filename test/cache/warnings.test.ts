/** A warning that is logged once a minute is so for each store or node, so that one does not hide another. */
import { describe, expect, it } from "@effect/vitest"
import { Array as Arr, Effect, Layer, Schema } from "effect"
import { GhostDB, GhostDBMemory, GhostDBTest } from "effect-ghostdb"
import * as Outage from "../../src/core/backend/Outage.ts"
import { backendOf } from "../../src/core/backend/Service.ts"
import { NoMoreServers } from "../../src/core/model/GhostDBError.ts"
import { recorder } from "../support/recorder.ts"
import * as TestClock from "../support/TestClock.ts"

const storeOf = (name: string) => GhostDB.store(name, Schema.Any, { ttl: "1 hour" })

type Store = ReturnType<typeof storeOf>

const unfit = (store: Store) => store.getOrElse("key", Effect.succeed(Number.NaN))

const troubles: Record<string, (store: Store) => Effect.Effect<unknown, unknown, GhostDB>> = {
  "a result is not stored": unfit,
  "it is too large": (store) => store.getOrElse("key", Effect.succeed("x".repeat(600_000))),
  "too many tags": (store) => store.getOrElse("key", Effect.as(GhostDB.dependsOn(Arr.makeBy(5001, String)), 1)),
  "a write has timed out": (store) => Effect.ignore(store.invalidating("key")(Effect.fail({ _tag: "TimeoutError" })))
}

/** The annotation `name` of each line with this text that the program logs. */
const logged = (
  text: string,
  name: string,
  program: Effect.Effect<unknown, unknown, GhostDB>,
  layer: Layer.Layer<GhostDB> = GhostDBMemory({ maxBytes: 1_000_000 })
) =>
  Effect.gen(function* () {
    const log = recorder()
    yield* Effect.provide(program, Layer.provideMerge(layer, log.layer))
    return log.lines.filter((line) => line.text.includes(text)).map(({ annotations }) => annotations[name])
  })

const twice = ["first", "second", "first", "second"]

describe("two stores with the same trouble are each named once", () => {
  it.effect.each(Object.entries(troubles))("%s", ([text, trouble]) =>
    Effect.gen(function* () {
      const program = Effect.forEach(twice.map(storeOf), trouble)
      expect(yield* logged(text, "store", program)).toEqual(["first", "second"])
    })
  )

  it.effect("a write that does not end", () =>
    Effect.gen(function* () {
      const write = (store: Store) => Effect.forkChild(store.invalidating("key")(Effect.sleep("20 seconds")))
      const program = Effect.andThen(Effect.forEach(twice.map(storeOf), write), TestClock.adjust("30 seconds"))
      expect((yield* logged("has run for ten seconds", "store", program)).sort()).toEqual(["first", "second"])
    })
  )

  it.effect("a load that does not end", () =>
    Effect.gen(function* () {
      const read = (store: Store) => Effect.forkChild(store.getOrElse("key", Effect.never))
      const round = Effect.andThen(Effect.forEach(twice.map(storeOf), read), TestClock.adjust("61 seconds"))
      const named = yield* logged("has run for a minute", "store", Effect.andThen(round, round))
      expect(new Set(named)).toEqual(new Set(["first", "second"]))
    })
  )
})

it.effect("a store for each user does not flood the log, and later ones get their turn", () =>
  Effect.gen(function* () {
    const users = Arr.makeBy(500, (at) => storeOf(`user-${at}`))
    const program = Effect.all([Effect.forEach(users, unfit), TestClock.adjust("1 minute"), unfit(storeOf("later"))])
    const named = yield* logged("a result is not stored", "store", program)
    expect([named.length, named.at(-1)]).toEqual([102, "later"])
  })
)

it.effect("the outage of one node does not hide that of another", () =>
  Effect.gen(function* () {
    const record = (node: string) =>
      Effect.flatMap(GhostDB, (db) =>
        Outage.record(backendOf(db).context, new NoMoreServers({ failures: [{ node, reason: "Refused", detail: "" }] }))
      )
    const named = yield* logged("going on without the cache", "node", Effect.forEach(twice, record), GhostDBTest)
    expect(named).toEqual(["first", "second"])
  })
)
