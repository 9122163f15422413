/** What local queries do on each server that confirms. */
import { expect, it } from "@effect/vitest"
import { Effect, Fiber, Option, Schema, type Scope } from "effect"
import { GhostDB, type GhostDBService } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { all, settle } from "../../support/cache.ts"
import type { inProcess } from "../../support/clusters.ts"
import { until } from "../../support/until.ts"
import type { nearCacheOn } from "../processes.ts"
import { counted, options, tagOf, todos, watch, write } from "./todos.ts"

export interface Processes {
  readonly near: Effect.Success<ReturnType<typeof nearCacheOn>>
  readonly writer: ReturnType<typeof inProcess>
}

export const withQuery = <P extends { readonly near: { readonly db: GhostDBService } }, E>(
  processes: Effect.Effect<P, E, Scope.Scope>,
  own?: object
) =>
  Effect.gen(function* () {
    const made = yield* processes
    yield* watch(made.near.db)
    return { ...made, ...(yield* counted(made.near.db, own)) }
  })

export const localContract = <E>(processes: Effect.Effect<Processes, E, Scope.Scope>) => {
  const setUp = withQuery(processes)

  /** Starts the first load of the row 1, which waits at the gate. `join` starts a late caller. */
  const loading = Effect.gen(function* () {
    const made = yield* setUp
    const { near, read, source } = made
    yield* source.close
    const first = yield* Effect.forkChild(read(1))
    yield* until(() => source.state.runs === 1)
    const misses = Effect.map(near.run(GhostDB.storeStats), ([stats]) => stats?.misses)
    const join = Effect.tap(Effect.forkChild(read(1)), () => until(Effect.map(misses, (count) => count === 2)))
    return { ...made, first, join }
  })

  it.effect("loads once for all callers, and leaves no entry on the server", () =>
    Effect.gen(function* () {
      const { near, read, writer } = yield* setUp
      expect(new Set(yield* Effect.all(Effect.replicate(read(1), 50), all))).toEqual(new Set([1]))
      expect(yield* read(1)).toBe(1)
      expect(yield* writer(GhostDB.get("todos:1"))).toEqual(Option.none())
      expect((yield* near.stats).hits).toBeGreaterThan(0)
    })
  )

  const ends = {
    "a write of its row": write(1),
    "a write of a row that it has named late": write(101),
    "a change of unknown rows": GhostDB.expireTags(["outbox-table:todos/"]),
    "an expiry with keepStale": GhostDB.expireTags([tagOf(1)], { keepStale: true }),
    "a flush": Effect.asVoid(GhostDB.flush)
  }
  for (const [name, end] of Object.entries(ends)) {
    it.effect(`loads once after ${name}, in any process`, () =>
      Effect.gen(function* () {
        const { near, read, writer } = yield* setUp
        yield* read(1)
        for (const by of [writer, near.run, writer]) {
          const before = yield* read(1)
          yield* by(end)
          expect(yield* Effect.all([read(1), read(1)])).toEqual([before + 1, before + 1])
        }
      })
    )

    it.effect(`gives no late caller, and keeps for nobody, a load that ${name} has overtaken`, () =>
      Effect.gen(function* () {
        const { first, join, read, source, writer } = yield* loading
        yield* writer(end)
        const late = yield* join
        yield* source.open
        expect(yield* Effect.all([Fiber.join(first), Fiber.join(late)])).toEqual([1, 2])
        expect(yield* read(1)).toBe(2)
      })
    )
  }

  it.effect("shares and keeps a load beside the write of another row", () =>
    Effect.gen(function* () {
      const { join, read, source, writer } = yield* loading
      yield* writer(write(2))
      const late = yield* join
      yield* source.open
      expect(yield* Effect.all([Fiber.join(late), read(1)])).toEqual([1, 1])
    })
  )

  it.effect("lets nobody wait for a load that its own process has overtaken", () =>
    Effect.gen(function* () {
      const { first, join, near, read, source } = yield* loading
      yield* near.run(write(1))
      const late = yield* join
      yield* until(() => source.state.runs === 2)
      yield* source.open
      expect(yield* Effect.all([Fiber.join(first), Fiber.join(late), read(1)])).toEqual([1, 2, 2])
    })
  )

  it.effect("lets a waiting caller take an interrupted load over", () =>
    Effect.gen(function* () {
      const { first, join, read, source } = yield* loading
      const late = yield* join
      yield* Effect.all([settle, Effect.andThen(Fiber.interrupt(first), Fiber.await(first)), source.open])
      expect(yield* Effect.all([Fiber.join(late), read(1)])).toEqual([2, 2])
    })
  )

  it.effect("keeps tenants apart, and ends one's values by its expiry, or its clear or delete in an inner store", () =>
    Effect.gen(function* () {
      const { near, source, writer } = yield* setUp
      const inner = GhostDB.store("inner", Schema.Number, { ttl: "1 hour", clearable: true })
      const warm = inner.getOrElse("one", Effect.succeed(0))
      const query = Outbox.query("outer", () => Effect.andThen(warm, source.effect), options)
      const forBoth = <A>(read: Effect.Effect<A, never, GhostDB>) =>
        near.run(Effect.forEach(["a", "b"], (tenant) => GhostDB.withNamespace(read, tenant)))
      yield* forBoth(warm)
      expect(yield* forBoth(query(1))).toEqual([1, 2])
      yield* writer(GhostDB.withNamespace(write(1), "a"))
      expect(yield* forBoth(query(1))).toEqual([3, 2])
      yield* writer(GhostDB.withNamespace(inner.clear, "b"))
      expect(yield* forBoth(query(1))).toEqual([3, 4])
      yield* writer(GhostDB.withNamespace(inner.delete("one"), "a"))
      expect(yield* forBoth(query(1))).toEqual([5, 4])
    })
  )

  it.effect("outside any namespace, ends by each of a tenant's expiries", () =>
    Effect.gen(function* () {
      const { near, source, writer } = yield* setUp
      const query = Outbox.query("outer", () => Effect.andThen(GhostDB.dependsOn(["plan"]), source.effect), options)
      const read = near.run(GhostDB.withoutNamespace(query(1)))
      for (const loads of [1, 2, 3]) {
        expect(yield* Effect.all([read, read])).toEqual([loads, loads])
        yield* writer(GhostDB.withNamespace(GhostDB.expireTags(["plan"]), "a"))
      }
    })
  )

  it.effect("takes the shared path inside another load, which inherits its rows", () =>
    Effect.gen(function* () {
      const { near, query, read, writer } = yield* setUp
      const outer = near.run(GhostDB.store("outer", Schema.Number, { ttl: "1 hour" }).getOrElse("one", query(1)))
      expect(yield* Effect.all([read(1), outer, outer])).toEqual([1, 2, 2])
      expect(Option.isSome(yield* writer(GhostDB.get("todos:1")))).toBe(true)
      yield* writer(write(101))
      expect(yield* outer).toBe(3)
    })
  )

  it.effect("misses a value whose rows do not cover a corrected declaration", () =>
    Effect.gen(function* () {
      const { near, read, source } = yield* setUp
      const whole = Outbox.query("todos", () => source.effect, { ...options, reads: () => [todos.all] })
      expect(yield* Effect.all([read(1), near.run(whole(1)), read(1)])).toEqual([1, 2, 2])
    })
  )
}
