/** Tells the drivers apart by their shapes, so that the package imports none, and gives each its hook once. */
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import { perProcess } from "../../../core/model/perProcess.js"
import { illegal, kindOf } from "../../../core/model/shown.js"
import { DriverError, type Pool } from "../connection/Pool.js"
import * as Callers from "./Callers.js"
import type { Hooked } from "./Lender.js"
import * as PGlite from "./PGlite.js"
import * as Pg from "./Pg.js"
import * as PostgresJs from "./PostgresJs.js"

type Method = (...parts: never) => unknown

/**
 * A `Pool` or `Client` of node-postgres, a client of postgres.js, or a PGlite.
 *
 * @category models
 * @since 0.6.0
 */
export type Driver =
  | { readonly query: Method; readonly connect: Method }
  | { readonly unsafe: Method; readonly begin: Method }
  | { readonly query: Method; readonly exec: Method; readonly transaction: Method }

const has = <A>(given: unknown, ...names: ReadonlyArray<string>): given is A =>
  names.every((name) => Predicate.hasProperty(given, name))

const make = (given: unknown): Hooked => {
  if (has<Pg.Pool>(given, "query", "connect", "totalCount")) return Pg.ofPgPool(given)
  if (has<Pg.Client>(given, "query", "connect", "escapeIdentifier")) return Pg.ofClient(given)
  if (has<PostgresJs.Client>(given, "unsafe", "begin", "reserve", "options")) return PostgresJs.ofPostgresJs(given)
  if (has<PGlite.PGlite>(given, "query", "exec", "transaction")) return PGlite.ofPGlite(given)
  const drivers = "the driver is a Pool or Client of pg, a client of postgres.js, or a PGlite"
  if (has(given, "withTransaction")) throw illegal(`${drivers}. Effect's SqlClient needs Transactions.track instead`)
  if (has(given, "transaction") || has(given, "$transaction")) {
    throw illegal(`${drivers}, not a library's object. Give the library what Outbox.driver returns`)
  }
  throw illegal(`${drivers}, not ${Predicate.isPromiseLike(given) ? "a promise: await it" : kindOf(given)}`)
}

/** The hook of each wrapped driver, under both the driver and its proxy. All copies of the package share this map. */
const known = /* @__PURE__ */ perProcess(
  "Outbox/1/drivers",
  () => new WeakMap<object, Hooked & { readonly driver: object }>()
)

const hooked = (given: object) => {
  const found = known.get(given) ?? { ...make(given), driver: given }
  known.set(found.driver, found).set(found.proxy, found)
  return found
}

export const hook = <D extends Driver>(driver: D): D => {
  Callers.enable()
  // The proxy has all the members of its driver.
  return hooked(driver).proxy as D
}

/** Gives the unwrapped driver as the id by which writers find the outbox, and a pool for the outbox's queries. */
export const databaseOf = (given: Driver): { readonly id: object; readonly pool: Pool } => {
  const { driver, lender } = hooked(given)
  const attempt = <A>(run: () => Promise<A>) =>
    Effect.tryPromise({ try: run, catch: (cause) => new DriverError({ cause }) })
  const leased = Effect.acquireRelease(
    attempt(() => lender.lease()),
    (lease) => Effect.sync(() => lease.release())
  )
  // A query is uninterruptible, because the driver would go on with it. The caller states the type of its rows.
  const asEffect =
    <Value>(query: (text: string, parameters: ReadonlyArray<Value>) => Promise<ReadonlyArray<unknown>>) =>
    <Row>(text: string, parameters: ReadonlyArray<Value> = []) =>
      Effect.uninterruptible(attempt(() => query(text, parameters) as Promise<ReadonlyArray<Row>>))
  const pool: Pool = Effect.map(leased, (lease) => ({
    run: asEffect(lease.query),
    atOnce: lease.atOnce && asEffect(lease.atOnce),
    abandon: () => {
      lease.abandon?.()
      return "leave"
    }
  }))
  return { id: driver, pool }
}
