/**
 * Chooses the connections for the queries by which `PgCache.layer` asks what has changed. On the application's pool,
 * each hit would queue behind the application's queries. So the layer copies that pool, and closes the copy when it
 * ends. A **wrapped** driver is one that the program has passed through `PgCache.driver`, so that the cache sees its
 * statements. That shows that the application uses it.
 *
 * | the layer gets                       | it uses                                           |
 * | ------------------------------------ | ------------------------------------------------- |
 * | a `PgClient`, or a wrapped driver    | a copy                                            |
 * | a driver that is not wrapped         | that one, which the program has made for the layer |
 * | a PGlite, also behind a socket       | its only session                                  |
 * | a client that cannot be copied       | that one, with a warning                          |
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import * as SqlClient from "effect/sql/SqlClient"
import * as Pool from "../../tables/connection/Pool.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import { timeLimits } from "../../tables/connection/TimeLimits.ts"
import { type Database, isWrapped } from "../../tables/driver/Driver.ts"
import * as EffectSql from "../../tables/observe/EffectSql.ts"
import type { PoolCopy } from "./Copy.ts"
import * as DriverCopies from "./DriverCopies.ts"
import * as EffectSqlCopy from "./EffectSqlCopy.ts"

/** `sharesConnections` says whether the layer's queries may run between the application's on one connection. */
export type Connections = Pick<Database, "pool" | "sharesConnections">

/** The client or driver that the layer was given. */
interface Original extends Connections {
  readonly isOfApplication: () => boolean
  readonly isPGlite: boolean
  readonly copy: (size: number) => Effect.Effect<PoolCopy | undefined>
}

const ofDriver = (driver: Database): Original => {
  // `driver.id` is the driver's own, unwrapped object.
  driver.onLayer()
  const copy = (size: number) => DriverCopies.of(driver.id, size)
  return { ...driver, isOfApplication: () => isWrapped(driver.id), isPGlite: "exec" in driver.id, copy }
}

/** A client of Effect is always copied. One that was made just for the layer stays unused, and opens no connection. */
const ofClient = (sql: SqlClient.SqlClient): Effect.Effect<Original> =>
  Effect.as(EffectSql.follow(sql), {
    pool: Pool.ofClient(sql),
    sharesConnections: () => false,
    isOfApplication: () => true,
    isPGlite: Object.keys(sql).some((key) => key.startsWith("~@effect/sql-pglite/")),
    copy: (size) => EffectSqlCopy.of(sql, size)
  })

/** For how many milliseconds a query waits to learn whether the server is a PGlite. */
const pgliteCheckTimeout = 250

/**
 * Says whether a pool of one connection leads to a PGlite, whose socket may refuse a second connection. It asks the
 * server once, and says no for as long as the application keeps that connection too busy for an answer.
 */
const leadsToPGlite = (pool: Pool.Pool): Effect.Effect<boolean> => {
  let known: boolean | undefined
  let waiting: Fiber.Fiber<unknown> | undefined
  const ask = Effect.flatMap(pool, ({ run }) => run<{ version: string }>("select version()")).pipe(
    Effect.scoped,
    Effect.uninterruptible,
    Effect.match({
      onFailure: () => (waiting = undefined),
      onSuccess: ([row]) => (known = /emscripten|wasm|pglite/i.test(row?.version ?? ""))
    })
  )
  const wait = Effect.flatMap(Effect.forkDetach(ask), (asking) => RealTime.joinWithin(asking, pgliteCheckTimeout))
  return Effect.gen(function* () {
    if (known !== undefined) return known
    waiting ??= yield* Effect.forkDetach(wait)
    yield* Fiber.await(waiting)
    return known === true
  })
}

const notCopied =
  "GhostDB PgCache: the layer shares your connections, so hits wait behind your queries, because it cannot copy this client. It copies a PgClient of @effect/sql-pg, a client of postgres.js, and a Pool of pg whose connect is not replaced. For any other, give it a second client with two connections, whose lifetime is limited to a minute"

/** Takes the `driver`, or else the SQL client of the context. A copy has at most `size` connections. */
export const make = Effect.fnUntraced(function* (
  driver: Database | undefined,
  size: number
): Effect.fn.Return<Connections, never, Scope.Scope | SqlClient.SqlClient> {
  const original = driver === undefined ? yield* ofClient(yield* SqlClient.SqlClient) : ofDriver(driver)
  if (original.isPGlite) return original
  const copy = yield* original.copy(size)
  if (copy === undefined)
    return yield* Effect.as(original.isOfApplication() ? Effect.logWarning(notCopied) : Effect.void, original)
  // A server that does not answer must not hold up the program's end.
  yield* Effect.addFinalizer(() =>
    Effect.flatMap(Effect.forkDetach(copy.close), (closing) => RealTime.joinWithin(closing, timeLimits.startup))
  )
  let isShared = false
  const copied: Pool.Pool = Effect.map(copy.pool, (connection) => ({ ...connection, isPrivate: true }))
  // If the original has a single connection, it may lead to a PGlite, and is then used in place of the copy.
  const own = !copy.isOriginalSingle
    ? copied
    : Effect.flatMap(leadsToPGlite(original.pool), (isPGlite) => {
        isShared = isPGlite
        return isPGlite ? original.pool : copied
      })
  return {
    // A program may wrap its driver after the layer has started.
    pool: Effect.suspend(() => (original.isOfApplication() ? own : original.pool)),
    sharesConnections: () => (isShared || !original.isOfApplication()) && original.sharesConnections()
  }
})
