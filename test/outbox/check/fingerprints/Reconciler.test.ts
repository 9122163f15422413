/** The fingerprints of declared tables, without a database: what has changed, when a process finds it, and which step the cache refuses. */
import { describe, expect, it } from "@effect/vitest"
import { Context, Effect, Exit, Fiber, Latch, Layer, Logger, Option, Schema, Scope } from "effect"
import { GhostDB, type GhostDBService, NearCache, TestCluster } from "effect-ghostdb"
import * as FailOpen from "../../../../src/core/backend/FailOpen.ts"
import * as ReservedKeys from "../../../../src/core/backend/ReservedKeys.ts"
import * as Service from "../../../../src/core/backend/Service.ts"
import * as Reconciler from "../../../../src/outbox/check/fingerprints/Reconciler.ts"
import * as Health from "../../../../src/outbox/check/Health.ts"
import { all, settle } from "../../../support/cache.ts"
import * as TestClock from "../../../support/TestClock.ts"
import { until } from "../../../support/until.ts"

/** Two tables with two fingerprints each. Only the first ever changes. */
const findingsOf = (values: string, isReliable = true): ReadonlyArray<Reconciler.TableState> =>
  Object.entries({ first: values, second: "aa" }).map(([table, values]) => ({
    tags: [ReservedKeys.tag(table)],
    fingerprints: [...values].map((value, at) => ({ key: ReservedKeys.ofOutbox(`${table} ${at}`), value })),
    isReliable: isReliable || table === "second"
  }))

const before = findingsOf("aa")

const changes = {
  nothing: before,
  "the first mark": findingsOf("ba"),
  "the second mark": findingsOf("ab"),
  "its reliability": findingsOf("aa", false)
}

const steps = ["compare", "invalidate", "record"] as const

type Step = (typeof steps)[number]

const store = GhostDB.store("entry", Schema.String, { ttl: "365 days", tags: (_, key) => [key] })

/** A client of the cluster. `hits` names the tables whose entries it serves. */
const readerOn = (client: GhostDBService) => {
  const run = <A, E>(effect: Effect.Effect<A, E, GhostDB>) =>
    Effect.orDie(Effect.provideService(effect, GhostDB, client))
  const tables = ["first", "second"]
  return {
    backend: FailOpen.strict(Service.backendOf(client)),
    fill: run(Effect.forEach(tables, (table) => store.put(table, "value"))),
    hits: run(Effect.filter(tables, (table) => Effect.map(store.get(table), Option.isSome))).pipe(Effect.map(String))
  }
}

const newClient = Effect.flatMap(TestCluster, (cluster) => cluster.client())
const reader = Effect.map(newClient, readerOn)

/** A client with a near cache that hears of no write. */
const deafReader = Effect.gen(function* () {
  const client = Service.make({ ...Service.backendOf(yield* newClient), connect: undefined })
  const near = Layer.provide(
    NearCache.layer({ capacity: 100, ttl: "1 hour", consistent: false }),
    Layer.succeed(GhostDB, client)
  )
  return readerOn(Context.get(yield* Layer.build(near), GhostDB))
})

/** A process whose fingerprints work until `close`. Each of their requests first runs the effect that `ahead` has for its step. */
const layerOf = (tableStates: ReadonlyArray<Reconciler.TableState>, client = reader) =>
  Effect.gen(function* () {
    const { backend, hits } = yield* client
    const ahead = new Map<Step, Effect.Effect<void>>()
    const done: Array<Step> = []
    const as = <A, E>(step: Step, request: Effect.Effect<A, E>) =>
      Effect.suspend(() => ahead.get(step) ?? Effect.void).pipe(
        Effect.andThen(request),
        Effect.tap(Effect.sync(() => done.push(step)))
      )
    const isFingerprint = (key = "") => !ReservedKeys.isTagVersion(key)
    const watched: typeof backend = {
      ...backend,
      getMany: (keys, options) =>
        isFingerprint(keys[0]) ? as("compare", backend.getMany(keys, options)) : backend.getMany(keys, options),
      put: (entries, options) =>
        as(isFingerprint(entries[0]?.key) ? "record" : "invalidate", backend.put(entries, options))
    }
    const scope = yield* Effect.acquireRelease(Scope.make(), Scope.close)
    const health = yield* Health.make([], 200)
    const fingerprints = yield* Scope.provide(Reconciler.make({ backend: watched, health, tableStates }), scope)
    return { ...fingerprints, ahead, done, hits, close: Scope.close(scope, Exit.void) }
  })

/** Starts a process, and stores the entries. */
const running = Effect.gen(function* () {
  const [first, other] = [yield* layerOf(before), yield* reader]
  yield* Effect.andThen(first.start(Effect.void), other.fill)
  first.done.length = 0
  return { first, other }
})

/** The entries that are left after a process has started with these findings. */
const leftBy = (findings: ReadonlyArray<Reconciler.TableState>) =>
  Effect.flatMap(layerOf(findings), ({ close, hits, start }) =>
    Effect.andThen(Effect.andThen(start(Effect.void), close), hits)
  )

const inCluster = <A, E>(test: Effect.Effect<A, E, TestCluster | Scope.Scope>) =>
  Effect.scoped(test).pipe(Effect.provide(TestCluster.layer({ nodes: 1 })), Effect.provide(Logger.layer([])))

/** Runs a test once without a fault, and once for each step that the cache refuses. They wait for their retries together. */
const whateverFails = (test: (refused: Step | "none") => Effect.Effect<void, never, TestCluster | Scope.Scope>) =>
  Effect.forEach(["none", ...steps] as const, (refused) => inCluster(test(refused)), all)

const fingerprintKeys = before.flatMap(({ fingerprints }) => fingerprints.map(({ key }) => key))

const minute = Effect.all([settle, TestClock.adjust("1 minute"), settle])

const refusal = Effect.die(new Error("refused"))

describe.each(Object.entries(changes))("if a table has changed in %s", (name, findings) => {
  const left = name === "nothing" ? "first,second" : "second"
  const leftLater = name === "its reliability" ? "second" : "first,second"

  it.effect("a process that starts serves nothing before its comparison and its backlog, and then what is right", () =>
    whateverFails((refused) =>
      Effect.gen(function* () {
        const { first, other } = yield* running
        yield* first.close
        const next = yield* layerOf(findings)
        if (refused !== "none") next.ahead.set(refused, refusal)
        const seen = [yield* next.hits]
        const backlog = Effect.map(Effect.all([next.hits, other.hits]), (hits) => seen.push(...hits))
        const started = yield* Effect.forkChild(next.start(backlog))
        yield* settle
        // A fingerprint that cannot be stored only costs the next process a miss.
        if (refused !== "record") next.ahead.clear()
        yield* Fiber.join(started)
        expect([refused, ...seen, yield* next.hits]).toEqual([refused, "", "", left, left])

        next.ahead.clear()
        yield* until(Effect.sync(() => next.done.includes("record")))
        yield* other.fill
        expect([refused, yield* next.hits, yield* leftBy(findings)]).toEqual([refused, leftLater, leftLater])
        yield* Effect.andThen(next.close, other.fill)
        expect([refused, yield* next.hits]).toEqual([refused, "first,second"])
      })
    )
  )

  it.effect("a process that runs misses at once, and others do when the cache is back", () =>
    whateverFails((refused) =>
      Effect.gen(function* () {
        const { first, other } = yield* running
        if (refused !== "none") first.ahead.set(refused, refusal)
        yield* first.update(findings)
        const atOnce = refused === "invalidate" ? "first,second" : left
        expect([refused, yield* first.hits, yield* other.hits]).toEqual([refused, left, atOnce])

        first.ahead.clear()
        if (name === "nothing") expect(first.done).toEqual([])
        else yield* until(Effect.sync(() => first.done.includes("record")))
        expect([refused, yield* other.hits]).toEqual([refused, left])
        yield* Effect.andThen(other.fill, first.update(findings))
        expect([refused, yield* other.hits, yield* leftBy(findings)]).toEqual([refused, leftLater, leftLater])
      })
    )
  )
})

/** For each change of the database and of a table: the steps that follow, and the entries that stay valid. */
const updates: ReadonlyArray<readonly [Reconciler.Change, keyof typeof changes, ReadonlyArray<Step>, valid: string]> = [
  ["in place", "nothing", [], "first,second"],
  ["in place", "the first mark", steps, "second"],
  ["in place", "its reliability", ["invalidate", "record"], "second"],
  ["moved", "nothing", [], "first,second"],
  ["moved", "the first mark", ["invalidate", "record"], "second"],
  ["moved", "its reliability", ["invalidate", "record"], "second"],
  ["rewound", "nothing", ["invalidate", "record"], ""],
  ["rewound", "the first mark", ["invalidate", "record"], ""],
  ["rewound", "its reliability", ["invalidate", "record"], ""]
]

for (const [change, name, taken, valid] of updates) {
  it.effect(`a database that is ${change}, with a change in ${name}: no old entry is served during any step`, () =>
    Effect.gen(function* () {
      const { first, other } = yield* running
      const served: Array<readonly [Step, string]> = []
      for (const step of steps)
        first.ahead.set(
          step,
          Effect.map(first.hits, (hits) => void served.push([step, hits]))
        )
      yield* first.update(changes[name], change)
      expect(served).toEqual(taken.map((step) => [step, valid]))
      expect([yield* first.hits, yield* other.hits]).toEqual([valid, valid])
    }).pipe(inCluster)
  )
}

for (const [change, left] of [
  ["in place", "first,second"],
  ["moved", "second"],
  ["rewound", ""]
] as const) {
  it.effect(`a database that is ${change}, after another process has stored its fingerprints, leaves "${left}"`, () =>
    Effect.gen(function* () {
      const { first, other } = yield* running
      yield* Effect.all([leftBy(findingsOf("ba")), other.fill, first.update(findingsOf("ba"), change)])
      expect([yield* first.hits, yield* other.hits]).toEqual([left, left])
    }).pipe(inCluster)
  )
}

it.effect.each(steps)("a change that is found while the step %s is under way is invalidated too", (step) =>
  Effect.gen(function* () {
    const { first, other } = yield* running
    yield* first.close
    const next = yield* layerOf(step === "compare" ? before : findingsOf("ba"))
    const [reached, released] = [yield* Latch.make(), yield* Latch.make()]
    next.ahead.set(step, Effect.andThen(reached.open, released.await))
    const started = yield* Effect.forkChild(next.start(Effect.void))
    yield* reached.await
    const updated = yield* Effect.forkChild(next.update(findingsOf("bb")))
    yield* Effect.all([settle, released.open, Fiber.join(started), Fiber.join(updated)])
    expect(next.done.filter((one) => one === "invalidate")).toHaveLength(step === "compare" ? 1 : 2)
    expect(yield* Effect.andThen(other.fill, leftBy(findingsOf("bb")))).toBe("first,second")
  }).pipe(inCluster)
)

it.effect(
  "a process puts its fingerprints back if they are lost, also after a failure, but leaves those of another process",
  () =>
    Effect.gen(function* () {
      const { first, other } = yield* running
      const lose = other.backend.delete(fingerprintKeys)
      first.ahead.set("compare", refusal)
      yield* Effect.all([lose, minute, Effect.sync(() => first.ahead.clear()), minute])
      expect(yield* leftBy(before)).toBe("first,second")

      yield* Effect.all([leftBy(findingsOf("ba")), other.fill, minute])
      expect(yield* leftBy(findingsOf("ba"))).toBe("first,second")

      yield* Effect.all([first.close, TestClock.adjust("29 days")])
      expect(yield* leftBy(findingsOf("ba"))).toBe("first,second")
    }).pipe(inCluster)
)

it.effect("a process does not put a lost fingerprint back while the invalidation for it is still due", () =>
  Effect.gen(function* () {
    const { first, other } = yield* running
    const changed = findingsOf("ba")
    first.ahead.set("invalidate", refusal)
    yield* Effect.all([first.update(changed), other.backend.delete(fingerprintKeys), minute])
    yield* until(Effect.sync(() => first.done.includes("record")))
    expect(yield* Effect.andThen(first.close, leftBy(changed))).toBe("second")
  }).pipe(inCluster)
)

it.effect("an invalidation that is due stays due, although another process has stored the next fingerprints", () =>
  Effect.gen(function* () {
    const { first, other } = yield* running
    yield* Effect.andThen(leftBy(findingsOf("bb")), other.fill)
    first.ahead.set("invalidate", refusal)
    yield* first.update(findingsOf("ba"), "moved")
    first.ahead.clear()
    yield* first.update(findingsOf("bb"), "in place")
    expect(yield* other.hits).toBe("second")
  }).pipe(inCluster)
)

it.effect("it also stays due after a change that keeps the entries, as a new column does", () =>
  Effect.gen(function* () {
    const { first, other } = yield* running
    const harmless = findingsOf("bb").map((one) => ({
      ...one,
      fingerprints: one.fingerprints.map((fingerprint) => ({ ...fingerprint, accepts: () => true }))
    }))
    first.ahead.set("invalidate", refusal)
    yield* first.update(findingsOf("ba"))
    first.ahead.clear()
    yield* first.update(harmless)
    expect(yield* other.hits).toBe("second")
  }).pipe(inCluster)
)

it.effect("a start that ends after its layer has closed hides nothing from the client", () =>
  Effect.gen(function* () {
    const { first, other } = yield* running
    yield* first.close
    const next = yield* layerOf(changes["its reliability"])
    yield* Effect.andThen(next.start(next.close), other.fill)
    expect(yield* next.hits).toBe("first,second")
  }).pipe(inCluster)
)

it.effect("a near cache does not keep the entries that another process has invalidated for the new fingerprints", () =>
  Effect.gen(function* () {
    yield* running
    const near = yield* layerOf(before, deafReader)
    yield* near.start(Effect.void)
    expect([yield* near.hits, yield* leftBy(findingsOf("ba")), yield* near.hits]).toEqual([
      "first,second",
      "second",
      "first,second"
    ])
    yield* near.update(findingsOf("ba"), "in place")
    expect(yield* near.hits).toBe("second")
  }).pipe(inCluster)
)
