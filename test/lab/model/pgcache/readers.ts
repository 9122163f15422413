/** The queries of one process, and its callers. */

import { Cause, Context, Data, Effect, Latch, Request, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB, Resolver } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import * as Requests from "../../../support/Requests.ts"
import type { Random } from "../../simulation/Random.ts"
import { allRows, type History, type Load, type Process, poison, type Read, Value } from "./History.ts"
import { orgs } from "./Program.ts"
import { items } from "./writers.ts"

type Part = Omit<Value, "load">
type Place = Pick<Read, "from" | "isInTransaction"> & { readonly namespace: string }
type Services = PgCache.PgCache | SqlClient.SqlClient

/** The read whose load is running, and where it was called. */
class Calling extends Context.Service<Calling, { read: Read; place: Place }>()("test/model/pgcache/Calling") {}

class Failed extends Data.TaggedError("Failed")<{ readonly value: Value }> {}

class PartOf extends Request.TaggedClass("PartOf")<{ readonly org: number }, Part, never> {}

const names = ["plain", "local", "late", "whole", "batched", "page", "book"] as const
type Name = (typeof names)[number]

/** An interrupted statement would be cancelled, which may hit the next one on its connection. */
const select = (some: ReadonlyArray<number>) =>
  Effect.flatMap(SqlClient.SqlClient, (sql) =>
    sql.unsafe<Value["cells"][number]>(
      `select org, writer, sum(n)::int as version from items where org in (${some}) and writer >= 0 group by 1, 2`
    )
  ).pipe(Effect.orDie, Effect.uninterruptible)

export const make = (
  by: Process,
  { chance, int, pick, weighted }: Random,
  history: History,
  sql: SqlClient.SqlClient
) => {
  const sometimesSlow = Effect.suspend(() => (chance(0.3) ? Effect.sleep(int(1, 25)) : Effect.void))
  const direct = (org: number, declared = org) =>
    Effect.map(select([org]), (cells) => ({ cells, declared: [declared] }))

  const resolver = Resolver.forCallers(
    Requests.makeBatched((batch: ReadonlyArray<PartOf>) =>
      Effect.gen(function* () {
        const declared = batch.map(({ org }) => org)
        const cells = yield* Effect.provideService(select(declared), SqlClient.SqlClient, sql)
        yield* PgCache.reads(items.where({ org: declared }))
        for (const request of batch)
          yield* Requests.succeed(request, { cells: cells.filter(({ org }) => org === request.org), declared })
      })
    )
  )
  const gathered = Latch.makeUnsafe()
  const batched = (org: number) =>
    Effect.gen(function* () {
      yield* Effect.forkDetach(Effect.delay(gathered.release, 5))
      yield* gathered.await
      return yield* Effect.request(new PartOf({ org }), resolver)
    })

  /** Reads other queries, in turn or at once. It goes on after their failures, and so depends on those rows too. */
  const nested = (place: Place, org: number, inner: ReadonlyArray<Name>) => {
    const parts = inner.map((name, at) =>
      Effect.tap(read(name, orgs[(org + at) % orgs.length]!, place), () => sometimesSlow)
    )
    return Effect.map(Effect.all(parts, { concurrency: place.isInTransaction ? 1 : pick([1, 1, 2]) }), (values) => ({
      cells: values.flatMap(({ cells }) => cells),
      declared: values.flatMap(({ declared }) => declared)
    }))
  }

  const queryOf = (
    name: Name,
    reads: (org: number) => readonly [PgCache.Rows],
    partOf: (org: number, place: Place) => Effect.Effect<Part, never, Services>
  ) => {
    const run = (org: number) =>
      Effect.gen(function* () {
        const { place, read } = yield* Calling
        const load: Load = { ...history.open(), read }
        const index = history.loads.push(load) - 1
        const end = Effect.sync(() => {
          load.ended = history.now()
        })
        const part = yield* Effect.ensuring(
          Effect.tap(partOf(org, place), () => sometimesSlow),
          end
        )
        const value: Value = { load: index, ...part }
        return chance(0.05) ? yield* Effect.fail(new Failed({ value })) : value
      })
    return PgCache.query(name, run, {
      args: Schema.Number,
      schema: Value,
      ttl: "1 hour",
      reads,
      local: name === "local"
    })
  }
  const own = (org: number) => [items.where({ org })] as const
  // `reads` must name some rows, and this organisation has none.
  const none = () => own(0)
  const queries = {
    plain: queryOf("plain", own, (org) => direct(org)),
    local: queryOf("local", own, (org) => direct(org)),
    late: queryOf("late", none, (org) =>
      direct(org).pipe(
        Effect.tap(() => sometimesSlow),
        Effect.tap(() => PgCache.reads(...own(org)))
      )
    ),
    whole: queryOf(
      "whole",
      () => [items.all],
      (org) => direct(org, allRows)
    ),
    batched: queryOf("batched", none, batched),
    page: queryOf("page", none, (org, place) => nested(place, org, ["plain", "late"])),
    book: queryOf("book", none, (org, place) => nested(place, org, ["batched", "page"]))
  }

  const read = (name: Name, org: number, place: Place): Effect.Effect<Value, never, Services> =>
    Effect.suspend(() => {
      const { from, isInTransaction, namespace } = place
      const read: Read = { ...history.open(), by, key: `${namespace}/${name}(${org})`, from, isInTransaction }
      history.reads.push(read)
      history.pace.onRead()
      return queries[name](org).pipe(
        Effect.provideService(Calling, { read, place }),
        Effect.catch(({ value }) => {
          read.hasFailed = true
          return Effect.succeed(value)
        }),
        Effect.onExit((exit) =>
          Effect.sync(() => {
            read.ended = history.now()
            if (exit._tag === "Success") read.value = exit.value
          })
        )
      )
    })

  const here = (namespace = "", isInTransaction = false): Place => ({ from: history.now(), isInTransaction, namespace })
  const any = (place: Place) => read(pick(names), pick([1, 1, 1, 2, ...orgs]), place)
  const some = (place: Place, concurrency: number) => Effect.all([any(place), any(place), any(place)], { concurrency })

  /** Writes a row that no other transaction sees, and must read it. */
  const transaction = Effect.gen(function* () {
    const [org, place] = [pick(orgs), here("", true)]
    yield* Effect.orDie(sql.unsafe(`insert into items (org, writer, n) values (${org}, 0, ${poison})`))
    const { cells } = yield* read(pick(["plain", "late", "whole"]), org, place)
    if (!cells.some(({ version }) => version >= poison)) history.surprises.push(`${by.name} has missed its own write`)
    yield* any(place)
    return yield* Effect.fail("rollback")
  })

  const requests = (
    namespace: string
  ): ReadonlyArray<readonly [number, () => Effect.Effect<unknown, never, Services>]> => [
    [12, () => any(here(namespace))],
    [2, () => some(here(namespace), 3)],
    [1, () => Effect.forEach(orgs, (org) => read("batched", org, here(namespace)), { concurrency: "unbounded" })],
    [2, () => Effect.raceFirst(any(here(namespace)), Effect.sleep(int(0, 15)))],
    [namespace === "" ? 0.5 : 0, () => Effect.ignore(sql.withTransaction(transaction))],
    [
      3,
      () => {
        const first = some(here(namespace), pick([1, 1, 3]))
        // After a wait, a group must see what has been committed meanwhile.
        const second = Effect.suspend(() => some(here(namespace), 1))
        return PgCache.together(Effect.all([first, Effect.sleep(int(1, 20)), second]))
      }
    ]
  ]

  return {
    /** Makes a random request. */
    request: Effect.suspend(() => {
      const namespace = chance(0.15) ? "tenant" : ""
      const request = Effect.suspend(weighted(requests(namespace)))
      return namespace === "" ? request : GhostDB.withNamespace(request, namespace)
    }).pipe(Effect.catchCause((cause) => Effect.sync(() => history.surprises.push(Cause.pretty(cause))))),
    /** Reads one key, and says whether that has needed no load. */
    isHit: Effect.suspend(() => {
      const loads = history.loads.length
      return Effect.map(read("plain", 1, here()), ({ load }) => load < loads)
    })
  }
}
