/** GhostDB's Go servers have no fences, and another process writes a key during its load. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Option, Schema } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"
import { anotherProcess, inProcess } from "../../support/clusters.ts"
import { type Tap, tapped } from "../../support/tapped.ts"

const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })

type Call<A> = Effect.Effect<A, unknown, GhostDB>

const reads: Record<string, (load: Effect.Effect<number>) => Call<number | undefined>> = {
  getOrElse: (load) => prices.getOrElse("a", load),
  "getOrElse with a lock": (load) => prices.getOrElse("a", load, { lock: true }),
  getOrElseMany: (load) =>
    prices
      .getOrElseMany(["a", "b"], (keys) => Effect.map(load, (price) => keys.map((key) => [key, price] as const)))
      .pipe(Effect.map((all) => all.get("a"))),
  "a wrapper": (load) => Effect.updateService(prices.getOrElse("a", load), GhostDB, anotherProcess)
}

/** Each write, and what the key holds afterwards. */
const writes: Record<string, readonly [Call<unknown>, number | undefined]> = {
  delete: [prices.delete("a"), undefined],
  invalidating: [prices.invalidating("a")(Effect.void), undefined],
  put: [prices.put("a", 2), 2],
  flush: [GhostDB.flush, undefined]
}

const held = Effect.map(prices.get("a"), Option.getOrUndefined)

for (const dialect of ["v1", "v2", "raft"] as const) {
  const layer = TestCluster.layer({ dialect, emulateQuirks: true })

  describe(`on ${dialect}`, () => {
    for (const [way, read] of Object.entries(reads)) {
      it.effect.each(Object.entries(writes))(`${way} undoes no %s`, ([, [write, expected]]) =>
        Effect.gen(function* () {
          const other = inProcess(yield* (yield* TestCluster).client())
          const [begun, gate] = [yield* Latch.make(), yield* Latch.make()]
          const slow = yield* Effect.forkChild(read(Effect.andThen(begun.open, gate.whenOpen(Effect.succeed(1)))))
          yield* Effect.all([begun.await, other(write), gate.open, Fiber.join(slow)])
          expect([yield* held, yield* other(held)]).toEqual([expected, expected])
          const [next, last] = [yield* read(Effect.succeed(2)), yield* read(Effect.die("a needless load"))]
          expect([next, last]).toEqual([2, 2])
        }).pipe(Effect.provide(layer))
      )
    }
  })
}

it.effect("a value that is stored just after the removal is a miss, and the rest of its batch stays", () =>
  Effect.gen(function* () {
    const db = yield* GhostDB
    const tap: Tap = (command, key, send) =>
      command === "put" && key === "price:a"
        ? Effect.andThen(Effect.orDie(inProcess(db)(prices.delete("a"))), send)
        : send
    yield* inProcess(yield* tapped(tap))(reads.getOrElseMany!(Effect.succeed(1)))
    expect([yield* held, yield* prices.get("b")]).toEqual([undefined, Option.some(1)])
  }).pipe(Effect.provide(TestCluster.layer({ emulateQuirks: true })))
)

it.effect("a hit reads its key's version in the same round trip, unless the value lives only in the cache", () =>
  Effect.gen(function* () {
    const tokens = GhostDB.store("token", Schema.Number, { ttl: "1 hour", transactional: false })
    const events: Array<string> = []
    const note = (event: string) => Effect.sync(() => events.push(event))
    const here = inProcess(
      yield* tapped((command, _, send) =>
        Effect.tap(Effect.all([note(command), Effect.yieldNow]).pipe(Effect.andThen(send)), note("reply"))
      )
    )
    const hitOf = (store: typeof prices) =>
      Effect.gen(function* () {
        const read = here(store.getOrElse("a", Effect.succeed(1)))
        yield* read
        events.length = 0
        yield* read
        return events.join(" ")
      })
    expect([yield* hitOf(prices), yield* hitOf(tokens)]).toEqual(["get get reply reply", "get reply"])
  }).pipe(Effect.provide(TestCluster.layer({ nodes: 1, emulateQuirks: true })))
)
