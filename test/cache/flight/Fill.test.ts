/** The steps of a fill, with a write between them. */
import { expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Option, Result, type Scope } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"
import * as Fill from "../../../src/cache/flight/Fill.ts"
import * as FlightState from "../../../src/cache/flight/FlightState.ts"
import * as SingleFlight from "../../../src/cache/flight/SingleFlight.ts"
import type { Backend } from "../../../src/core/backend/Backend.ts"
import { backendOf } from "../../../src/core/backend/Service.ts"
import { NoMoreServers } from "../../../src/core/model/GhostDBError.ts"
import { settle } from "../../support/cache.ts"
import { start } from "../table-driven/scenes.ts"

/** A test on a node without fences, where only the fill can notice a write. */
const test = (title: string, body: (backend: Backend) => Effect.Effect<void, unknown, GhostDB | Scope.Scope>) =>
  it.effect(title, () =>
    Effect.provide(
      Effect.flatMap(GhostDB, (db) => body(backendOf(db))),
      TestCluster.layer({ nodes: 1, emulateQuirks: true })
    )
  )

const keys = ["a", "b", "c"]

const filling = <A, E, R>(backend: Backend, compute: (fill: Fill.Fill) => Effect.Effect<A, E, R>) =>
  Fill.run(
    backend,
    keys.map((key) => ({ key })),
    { kind: "load", isExact: false },
    compute
  )

const store = (fill: Fill.Fill) => fill.store(keys.map((key) => ({ key, value: "old", ttl: 60 })))

const cached = Effect.forEach(keys, (key) => Effect.map(GhostDB.get(key), Option.getOrNull))

test("a write waits for a fill's removal, which would otherwise take the new value", (backend) =>
  Effect.gen(function* () {
    const gate = yield* Latch.make()
    const slow: Backend = { ...backend, delete: (keys, options) => gate.whenOpen(backend.delete(keys, options)) }
    yield* start(filling(slow, (fill) => fill.remove(["a"])))
    const write = yield* start(GhostDB.put("a", "new"))
    yield* Effect.all([gate.open, Fiber.join(write), settle])
    expect(yield* cached).toEqual(["new", null, null])
  }))

test("a refresh ends loads and expiries of its key, and an expiry with keepStale spares only other expiries", (backend) =>
  Effect.gen(function* () {
    const flights = SingleFlight.of(backend.context)
    const sparedBy = (options: { readonly isExpiry?: true }) => {
      const running = [flights.watch({ key: "a" }, "load"), flights.watch({ key: "a" }, "expiry")]
      const spared = Effect.sync(() =>
        running.filter(({ state }) => FlightState.isWanted(state)).map(({ kind }) => kind)
      )
      return Fill.replace(backend, "a", { ...options, isExact: true }, () => spared)
    }
    expect([yield* sparedBy({}), yield* sparedBy({ isExpiry: true })]).toEqual([[], ["expiry"]])
  }))

test("a value whose put was refused or has failed is for no late caller", (backend) =>
  Effect.gen(function* () {
    const failure = Result.fail(new NoMoreServers({ failures: [] }))
    const answers = [Result.succeed("STORED" as const), Result.succeed("REFUSED" as const), failure]
    const wanted = yield* filling({ ...backend, put: () => Effect.succeed(answers) }, (fill) =>
      Effect.map(store(fill), () => keys.filter((key) => fill.isWanted(key)))
    )
    expect(wanted).toEqual(["a"])
  }))

test("a fill that stores in the background undoes no write from before or after it has left its caller", (backend) =>
  Effect.gen(function* () {
    const gate = yield* Latch.make()
    const later = (fill: Fill.Fill) => gate.whenOpen(store(fill))
    yield* filling(backend, (fill) => Effect.andThen(GhostDB.put("a", "new"), fill.inBackground(later)))
    yield* Effect.all([GhostDB.put("b", "new"), gate.open, GhostDB.awaitIdle])
    expect(yield* cached).toEqual(["new", "new", "old"])
    expect(keys.filter((key) => !SingleFlight.of(backend.context).isFree(key))).toEqual([])
  }))

it.effect("a fill gives back no fence of a value that it stores, since Redis would then refuse its put", () =>
  Effect.gen(function* () {
    const released: Array<string> = []
    const release: Backend["release"] = (fenced) =>
      Effect.sync(() => void released.push(...fenced.map(({ key }) => key)))
    const backend = { ...backendOf(yield* GhostDB), release }
    yield* Effect.all([
      filling(backend, (fill) => fill.inBackground(store)),
      GhostDB.awaitIdle,
      filling(backend, store)
    ])
    expect(released).toEqual([])
    yield* filling(backend, () => Effect.void)
    expect(released).toEqual(keys)
  }).pipe(Effect.provide(TestCluster.layer()))
)
