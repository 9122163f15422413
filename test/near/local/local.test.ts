/** Local queries on a node whose long polls never return, so that only confirmations report writes. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Exit, Fiber, Option, Schema } from "effect"
import { GhostDB, NearCache } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { vi } from "vitest"
import * as DriverTransactions from "../../../src/cache/context/DriverTransactions.ts"
import * as PendingRemovals from "../../../src/cache/flight/PendingRemovals.ts"
import * as LocalPath from "../../../src/cache/load/LocalPath.ts"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import * as Service from "../../../src/core/backend/Service.ts"
import { heldUp, start, within } from "../../cache/table-driven/scenes.ts"
import { all, settle } from "../../support/cache.ts"
import * as TestClock from "../../support/TestClock.ts"
import { consistent, onConfirmations, twoProcesses } from "../confirming.ts"
import { type NearOptions, noAnswer } from "../processes.ts"
import { localContract, withQuery } from "./local.contract.ts"
import { options, tagOf, todos, write } from "./todos.ts"

const processes = (near: NearOptions = {}) => twoProcesses({ ...consistent, ...near }, { keyspaceSize: 100 })
const setUp = (own?: object, near?: NearOptions) => withQuery(processes(near), own)

describe("a local query", () => {
  localContract(processes())

  it.effect("sends one confirmation for a miss, and one for the hits of a request", () =>
    Effect.gen(function* () {
      const { query, requestsOf } = yield* setUp()
      for (const reads of [query(1), query(2), NearCache.together(Effect.all([query(1), query(2)]))])
        expect(yield* requestsOf(reads)).toEqual({ confirmations: 1, gets: 0 })
    })
  )

  it.effect("lives for its own TTL and staleFor, and says why it loads", () =>
    Effect.gen(function* () {
      const { read, reader, writer } = yield* setUp({ ttl: "10 seconds", staleFor: "10 seconds" }, { ttl: "1 second" })
      const after = (seconds: number) =>
        Effect.andThen(
          TestClock.adjust(1000 * seconds),
          Effect.tap(read(1), () => settle)
        )
      expect(yield* Effect.forEach([0, 9, 2, 0, 21], after)).toEqual([1, 1, 1, 2, 3])
      yield* writer(write(1))
      expect(yield* read(1)).toBe(4)
      const [stats] = yield* reader(GhostDB.storeStats)
      expect(stats).toMatchObject({ hits: 3, misses: 3, missReasons: { absent: 1, expired: 1, invalidated: 1 } })
    })
  )

  it.effect("gives no value to another version of itself", () =>
    Effect.gen(function* () {
      const { reader, source } = yield* setUp()
      const read = (version: string) => reader(Outbox.query("rows", () => source.effect, { ...options, version })(1))
      expect(yield* Effect.forEach(["a", "b", "a", "b"], read)).toEqual([1, 2, 1, 2])
    })
  )

  it.effect("caches a failure until its row is written, if it is told to", () =>
    Effect.gen(function* () {
      const { reader, source, writer } = yield* setUp()
      const failure = { schema: Schema.Number, ttl: "1 minute" } as const
      const query = Outbox.query("failing", () => Effect.flip(source.effect), { ...options, failure })
      const read = reader(Effect.flip(query(1)))
      expect(yield* Effect.all([read, read, Effect.andThen(writer(write(1)), read)])).toEqual([1, 1, 2])
    })
  )

  it.effect("lets the callers of a hung load start another after a minute", () =>
    Effect.gen(function* () {
      const { reader } = yield* setUp()
      const loads = [Effect.never, Effect.succeed(2)]
      const read = reader(Outbox.query("hung", () => loads.shift() ?? Effect.succeed(3), options)(1))
      const [, waiting] = [yield* start(read), yield* start(Effect.all([read, read], all))]
      yield* TestClock.adjust("61 seconds")
      expect([...(yield* Fiber.join(waiting)), yield* read]).toEqual([2, 2, 2])
    })
  )

  it.effect("lets the callers of a slow load go when another load has kept a value", () =>
    Effect.gen(function* () {
      const { reader } = yield* setUp()
      const loads = [Effect.never, Effect.succeed(2)]
      const read = reader(Outbox.query("slow", () => loads.shift() ?? Effect.succeed(3), options)(1))
      const [, waiting] = [yield* start(read), yield* start(read)]
      yield* Effect.all([TestClock.adjust("5 seconds"), reader(write(1)), read])
      expect(yield* within(1, Fiber.join(waiting))).toBe(2)
    })
  )

  it.effect("gives no late caller the failure of a load whose row another process has written", () =>
    Effect.gen(function* () {
      const { reader, writer } = yield* setUp()
      const ask = (load: Effect.Effect<string>) =>
        reader(Effect.flip(Outbox.query("failing", () => Effect.flip(load), options)(1)))
      for (const [row, expected] of [
        [1, "new"],
        [2, "old"]
      ] as const) {
        const { finish } = yield* heldUp(ask)
        yield* writer(write(row))
        const late = yield* start(ask(Effect.succeed("new")))
        expect([yield* finish, yield* Fiber.join(late)]).toEqual(["old", expected])
      }
    })
  )

  it.effect("lets nobody wait for a load after its own process has expired a tag of the options", () =>
    Effect.gen(function* () {
      const { read, reader, source } = yield* setUp({ tags: ["listed"] })
      yield* Effect.all([source.close, start(read(1)), reader(GhostDB.expireTags(["listed"])), start(read(1))])
      expect(source.state.runs).toBe(2)
    })
  )

  it.effect("leaves no watch of a load behind, also after its value has awaited a commit", () =>
    Effect.gen(function* () {
      const { near, read, reader, writer } = yield* setUp()
      const watches = vi.spyOn(LocalPath.of(Service.backendOf(near.db))!, "watch")
      const committed = {
        isTracked: false,
        isIdle: true,
        isOfAll: false,
        hasCaller: false,
        mayHaveChanged: () => true,
        loadStatements: 0,
        mayLoseWrites: false,
        isCommitted: false,
        outcome: Effect.succeed(true)
      }
      yield* Effect.acquireUseRelease(
        Effect.sync(() => DriverTransactions.open.add(committed)),
        () => Effect.andThen(read(1), reader(GhostDB.awaitIdle)),
        (open) => Effect.sync(() => open.delete(committed))
      )
      yield* Effect.andThen(writer(write(1)), read(2))
      // A watch that has ended hears of no write, and one that ran on would collect all tags for ever.
      const [first] = watches.mock.results
      expect(first?.value.isUnwritten([ReservedKeys.tag(tagOf(1))])).toBe(true)
    })
  )

  it.effect("keeps a value that its loader cannot change afterwards", () =>
    Effect.gen(function* () {
      const { reader } = yield* setUp()
      const rows = [1]
      // This schema encodes a value as itself.
      const schema = Schema.Any as Schema.Codec<ReadonlyArray<number>>
      const read = reader(Outbox.query("any", () => Effect.succeed(rows), { ...options, schema })(1))
      yield* read
      Reflect.set(rows, 0, 2)
      expect([Object.isFrozen(rows), yield* read]).toEqual([false, [1]])
    })
  )

  it.effect("keeps no value of a slow reload that a later load has replaced", () =>
    Effect.gen(function* () {
      const { reader, source } = yield* setUp()
      const loads = [Effect.succeed(0), source.effect, Effect.succeed(2)]
      const times = { ttl: "5 seconds", staleFor: "5 seconds" } as const
      const read = reader(Outbox.query("slow", () => loads.shift() ?? Effect.succeed(3), { ...options, ...times })(1))
      const later = Effect.all([read, settle, TestClock.adjust("6 seconds")])
      yield* Effect.all([source.close, later, later, read, source.open, settle])
      expect(yield* read).toBe(2)
    })
  )

  it.effect("serves and keeps nothing of a hidden table, also from before it was shown again", () =>
    Effect.gen(function* () {
      const { near, read, reader, source } = yield* setUp()
      const hidden = PendingRemovals.of(Service.backendOf(near.db).context)
      const [key, sender] = [ReservedKeys.tag("outbox-table:todos/"), PendingRemovals.withoutRetries()]
      yield* read(1)
      hidden.add(key, sender)
      expect(yield* Effect.all([read(1), read(1)])).toEqual([2, 3])
      expect((yield* reader(GhostDB.storeStats))[0]?.missReasons?.unapplied).toBe(2)
      yield* source.close
      const running = yield* start(read(1))
      hidden.delete(key, sender)
      yield* source.open
      expect(yield* Effect.all([Fiber.join(running), read(1), read(1)])).toEqual([4, 5, 5])
    })
  )

  it.effect("shares its loads and values through the server while it gets no confirmation", () =>
    Effect.gen(function* () {
      const { network, read, writer } = yield* setUp()
      yield* Effect.all([read(1), writer(write(1)), TestClock.adjust(5)])
      const crowd = Effect.all(Effect.replicate(read(1), 20), all)
      const unconfirmed = onConfirmations(() => noAnswer)
      expect(new Set((yield* network.during(unconfirmed, Effect.all([crowd, crowd]))).flat())).toEqual(new Set([2]))
    })
  )

  it.effect("takes the shared path behind a near cache that is not consistent", () =>
    Effect.gen(function* () {
      const { read, writer } = yield* setUp({}, { consistent: false })
      yield* read(1)
      expect(Option.isSome(yield* writer(GhostDB.get("todos:1")))).toBe(true)
    })
  )

  it.effect.each([false, true])("gives callers one value only with shareValues: %s", (shareValues) =>
    Effect.gen(function* () {
      const { reader } = yield* setUp({}, { shareValues })
      const rows = [1]
      const schema = Schema.Array(Schema.Number)
      const read = reader(Outbox.query("rows", () => Effect.succeed(rows), { ...options, schema })(1))
      yield* read
      rows.push(2)
      const [one, other] = yield* Effect.all([read, read])
      expect([one, one === other, Object.isFrozen(one)]).toEqual([[1], shareValues, shareValues])
    })
  )

  it.effect("counts towards the near cache's limits with its tags, and leaves after its TTL", () =>
    Effect.gen(function* () {
      const { near, read, reader, source } = yield* setUp({}, { capacity: 5, maxBytes: 50_000 })
      for (let id = 0; id < 10; id++) yield* read(id)
      expect((yield* near.stats).size).toBe(5)
      const reads = (length: number) => [todos.where({ id: Array.from({ length }, (_, at) => at) })] as const
      const list = Outbox.query("list", () => source.effect, { ...options, reads })
      expect(yield* reader(Effect.forEach([200, 200, 201, 200, 500, 500], list))).toEqual([11, 11, 12, 13, 14, 15])
      yield* TestClock.adjust("62 minutes")
      expect(yield* near.bytes).toBe(0)
    })
  )

  it.effect("has its hits audited, and loses a value that is outdated", () =>
    Effect.gen(function* () {
      const { reader } = yield* setUp()
      let row = 1
      const read = Outbox.query("row", () => Effect.sync(() => row), options)(1)
      expect(yield* reader(GhostDB.auditAll(Effect.all([read, read])))).toEqual([1, 1])
      row = 2
      expect(Exit.isFailure(yield* Effect.exit(reader(GhostDB.auditAll(read))))).toBe(true)
      expect(yield* reader(read)).toBe(2)
    })
  )
})
