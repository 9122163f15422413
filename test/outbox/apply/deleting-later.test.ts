/** A writer returns when the cache has confirmed its records, which are deleted behind it. */

import { describe, expect, it, layer } from "@effect/vitest"
import { PGlite } from "@electric-sql/pglite"
import { Effect, Fiber, Latch, Layer } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDBTest, Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { pgPool, promised, startIdle as startOnDriver } from "../../tables/driver/support.ts"
import {
  cached,
  count,
  drained,
  fill,
  inTransaction,
  intercepted,
  isolated,
  noPolls,
  notes,
  ofUsers,
  pollingOnce,
  run,
  Server,
  serverLayer,
  session,
  start,
  startIdle,
  track,
  users,
  value,
  withSingleWrites
} from "../support.ts"
import { setLimits } from "../timeLimits.ts"

/**
 * Starts an idle layer on a pool of its own. Its deletes wait for `mayDelete`, and its first removal from the cache for
 * `firstRemoval`. `steps` has the names of its answered queries, and "cache" for each removal that has begun.
 */
const startLayer = (firstRemoval: Effect.Effect<unknown> = Effect.void) =>
  Effect.gen(function* () {
    const { sql } = yield* session(undefined, { maxConnections: 2 })
    const [mayDelete, steps] = [yield* Latch.make(), [] as Array<string>]
    const reserve = Effect.map(sql.reserve, (connection) => ({
      executeUnprepared: (text: string, parameters: ReadonlyArray<unknown>) => {
        const name = /'(\w+)'::text\) as answer/.exec(text)?.[1] ?? text
        return (name === "remove" ? mayDelete.await : Effect.void).pipe(
          Effect.andThen(connection.executeUnprepared(text, parameters, undefined)),
          Effect.tap(() => Effect.sync(() => steps.push(name)))
        )
      }
    }))
    const times = (name: string) => steps.filter((step) => step === name).length
    const onRemoval = Effect.suspend(() => {
      steps.push("cache")
      return times("cache") === 1 ? firstRemoval : Effect.void
    })
    const client = { ...sql, reserve, withoutTransforms: () => sql } as never
    yield* Effect.provideService(
      startIdle([ofUsers("users", yield* intercepted(onRemoval))]),
      SqlClient.SqlClient,
      client
    )
    yield* Effect.addFinalizer(() => mayDelete.open)
    steps.length = 0
    return {
      mayDelete,
      steps,
      times,
      has: (name: string, least: number) => until(Effect.sync(() => times(name) >= least))
    }
  })

const insert = (id: number) => `insert into users values (${id})`

const single = (id: number) => withSingleWrites(run(insert(id)))

const tracked = (id: number) => Effect.andThen(track, inTransaction(run(insert(id))))

const pool = Effect.gen(function* () {
  return yield* pgPool((yield* Server).url.replace(/postgres$/, yield* value("current_database()")))
})

const onDriver = (id: number) => Effect.flatMap(pool, (pool) => promised(() => Outbox.driver(pool).query(insert(id))))

/** The ways to wait, each with the round trips that follow its commit. */
const ways = {
  singleWrites: [single, ["wait", "cache"]],
  "a wrapped driver": [onDriver, ["wait", "cache"]],
  "a library's transaction": [(id: number) => Transactions.around(run(insert(id))), ["wait", "cache"]],
  "a tracked transaction": [tracked, ["cache"]],
  "a tracked transaction with singleWrites": [
    (id: number) => withSingleWrites(inTransaction(run(insert(id)))),
    ["cache"]
  ]
} as const

/** Gives the fiber of a writer whose peek has met its record while another applies it. It ends with its cached keys. */
const meeting = Effect.gen(function* () {
  const mayAnswer = yield* Latch.make()
  const outbox = yield* startLayer(mayAnswer.await)
  yield* Effect.addFinalizer(() => mayAnswer.open)
  yield* fill(users, [1])
  const hasWritten = yield* Latch.make()
  const write = Transactions.around(Effect.all([run(insert(1)), hasWritten.open, outbox.has("cache", 1)]))
  const writer = yield* Effect.forkChild(Effect.andThen(write, cached(users, [1])))
  yield* Effect.all([hasWritten.await, Effect.forkChild(Transactions.around(Effect.void)), outbox.has("wait", 2)])
  return { ...outbox, mayAnswer, writer }
})

it.live("on PGlite a writer leaves no delete, which could commit the transaction that it begins next", () =>
  Effect.gen(function* () {
    const driver = yield* Effect.acquireRelease(
      Effect.promise(() => PGlite.create()),
      (own) => Effect.promise(() => own.close())
    )
    const exec = (text: string) => promised(() => driver.query(text))
    yield* Effect.all([exec("create table users (id int)"), exec(Outbox.migration([ofUsers()]))])
    yield* pollingOnce(Layer.build(Outbox.layer([ofUsers()], { ...noPolls, driver })))
    yield* Transactions.around(exec(insert(1)))
    expect((yield* exec(`table ${notes}`)).rows).toEqual([])
  }).pipe(Effect.provide(GhostDBTest))
)

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a writer", (it) => {
    for (const [way, [write, trips]] of Object.entries(ways)) {
      it.effect(`by ${way} waits for ${trips.length} of the layer's round trips, and for no delete`, () =>
        Effect.gen(function* () {
          const { mayDelete, steps } = yield* startLayer()
          const ids = [1, 2, 3]
          yield* fill(users, ids)
          for (const id of ids) {
            yield* write(id)
            expect([steps.splice(0), yield* cached(users, [id]), yield* count()]).toEqual([trips, [], id])
          }
          yield* Effect.andThen(mayDelete.open, drained)
          expect(steps.length).toBeLessThan(ids.length)
        }).pipe(isolated())
      )
    }

    it.effect("needs one more peek for hundreds of records, and does not go through the lanes", () =>
      Effect.gen(function* () {
        const { steps } = yield* startLayer()
        yield* fill(users, [1, 500])
        yield* Transactions.around(run("do 'begin for n in 1..500 loop insert into users values (n); end loop; end'"))
        expect([steps, yield* cached(users, [1, 500])]).toEqual([
          ["wait", expect.any(String), ...Array(500).fill("cache")],
          []
        ])
      }).pipe(isolated())
    )

    it.effect("is not held up by the poll of a slow database, which leases only large records", () =>
      Effect.gen(function* () {
        yield* setLimits({ leasingPoll: 0 })
        const [other, leases] = [yield* session(), new Set<number>()]
        const countLeases = Effect.map(Effect.orDie(other(count("due > '-infinity'"))), (notes) => leases.add(notes))
        yield* Effect.all([start([ofUsers("users", yield* intercepted(countLeases))]), Outbox.awaitApplied])
        // The layer's first poll goes through the lanes.
        yield* Effect.all([run(insert(0)), drained, Effect.sync(() => leases.clear()), run(insert(1)), drained])
        yield* Effect.all([run("insert into users select generate_series(2, 102)"), drained])
        expect([...leases]).toEqual([0, 1])
      }).pipe(isolated())
    )

    it.effect(
      "in a tracked transaction applies its records for a layer that starts meanwhile, beside a sharing one",
      () =>
        Effect.gen(function* () {
          const sharing = Outbox.rule({ name: "sharing", table: "users", tags: () => [] })
          yield* Effect.all([track, startIdle([sharing]), fill(users, [1])])
          const [hasBegun, mayWrite] = [yield* Latch.make(), yield* Latch.make()]
          const writer = yield* Effect.forkChild(
            inTransaction(Effect.all([hasBegun.open, mayWrite.await, run(insert(1))]))
          )
          yield* Effect.all([hasBegun.await, startLayer(), mayWrite.open, Fiber.join(writer)])
          expect(yield* cached(users, [1])).toEqual([])
        }).pipe(isolated())
    )

    it.effect("without a cache in its context also waits for a layer on a driver", () =>
      Effect.gen(function* () {
        const other = Outbox.rule({ name: "other", table: "users", tags: () => [] })
        yield* (yield* session())(startIdle([other]))
        yield* run(Outbox.migration([ofUsers()]))
        yield* Effect.all([startOnDriver({ driver: yield* pool }, [ofUsers()]), fill(users, [1])])
        const write = Effect.provideService(single(1), SqlClient.SqlClient, yield* SqlClient.SqlClient)
        yield* Effect.promise(() => Effect.runPromise(write))
        expect(yield* cached(users, [1])).toEqual([])
      }).pipe(isolated())
    )

    it.effect("keeps the record that it commits between a poll and that poll's take", () =>
      Effect.gen(function* () {
        const [sql, other] = [yield* SqlClient.SqlClient, yield* session()]
        let [writes, leased] = [0, undefined as string | undefined]
        const reserve = Effect.map(sql.reserve, (connection) => ({
          executeUnprepared: (text: string, parameters: ReadonlyArray<unknown>) => {
            const query = connection.executeUnprepared(text, parameters, undefined)
            if (!text.includes("'lease'") || leased !== undefined) return query
            return Effect.gen(function* () {
              const id = ++writes
              const rows = yield* Effect.andThen(other(run(insert(id))), query)
              // A take finds nothing if the records of its poll have been deleted since. The next one then counts.
              const isOwn = `select bool_or(data::text like '%"${id}"%') from ${notes} where due > '-infinity'`
              leased ??= (yield* other(value(isOwn))) ?? undefined
              return rows
            })
          }
        }))
        const client = { ...sql, reserve, withoutTransforms: () => sql } as never
        yield* Effect.provideService(start([ofUsers()]), SqlClient.SqlClient, client)
        while (leased === undefined && writes < 100) yield* Effect.andThen(run(insert(++writes)), drained)
        expect(leased).toBe("false")
      }).pipe(isolated())
    )

    it.effect("by awaitApplied also waits for the delete", () =>
      Effect.gen(function* () {
        const { mayDelete, steps } = yield* startLayer()
        yield* Effect.all([mayDelete.open, run(insert(1)), Outbox.awaitApplied])
        expect(steps).toEqual(["wait", "cache", "remove"])
      }).pipe(isolated())
    )

    it.effect("does not apply the undeleted records of its process again", () =>
      Effect.gen(function* () {
        const { steps } = yield* startLayer()
        const [hasBegun, mayEnd] = [yield* Latch.make(), yield* Latch.make()]
        const long = yield* Effect.forkChild(Transactions.around(Effect.andThen(hasBegun.open, mayEnd.await)))
        yield* Effect.all([hasBegun.await, tracked(1), single(2), mayEnd.open, Fiber.join(long)])
        expect(steps).toEqual(["cache", "wait", "cache", "wait"])
      }).pipe(isolated())
    )

    it.effect("whose record another is applying waits for the cache's answer", () =>
      Effect.gen(function* () {
        const { mayAnswer, times, writer } = yield* meeting
        // A later writer needs neither of them, and gives the first the time to return too early.
        yield* Effect.all([single(2), mayAnswer.open])
        expect([yield* Fiber.join(writer), times("cache")]).toEqual([[], 2])
      }).pipe(isolated())
    )

    it.effect("applies that record itself if the other hangs", () =>
      Effect.gen(function* () {
        yield* setLimits({ localLease: 20 })
        expect(yield* Fiber.join((yield* meeting).writer)).toEqual([])
      }).pipe(isolated())
    )

    it.effect("leaves no record when its layer closes", () =>
      Effect.gen(function* () {
        yield* Effect.scoped(Effect.all([startLayer(), single(1), single(2), tracked(3)]))
        expect(yield* count()).toBe(0)
      }).pipe(isolated())
    )
  })
)
