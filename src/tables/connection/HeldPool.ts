/**
 * Wraps a pool of database connections so that it keeps one for a moment, for the cache's next query. Reserving a
 * connection costs more than a prepared query does. It is given back soon, so that the pool can replace it, or lend it
 * to somebody else.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import type { Connection, Leases, Pool } from "./Pool.ts"

/** A reservation serves the queries that begin within so many milliseconds. Nobody else uses a private pool. */
const longestHold = { shared: 10, private: 1000 }

interface Reservation {
  readonly connection: Connection
  readonly scope: Scope.Closeable
  /** True once it takes no further query. */
  isExpired: boolean
  timer?: ReturnType<typeof setTimeout>
}

/**
 * The wrapped pool holds nothing once the scope has closed. `run` runs the release of an idle connection, which a timer
 * starts outside any fiber.
 */
export const make = Effect.fnUntraced(function* (
  pool: Pool,
  run: (work: Effect.Effect<void>) => unknown
): Effect.fn.Return<Leases, never, Scope.Scope> {
  let idle: Reservation | undefined
  let isClosed = false
  const take = () => {
    const taken = idle
    idle = undefined
    return taken
  }
  const release = ({ scope, timer }: Reservation) => {
    clearTimeout(timer)
    return Scope.close(scope, Exit.void)
  }

  const reserve = Effect.suspend(() => {
    const scope = Scope.makeUnsafe()
    const reserved = Effect.onError(Scope.provide(pool, scope), (cause) => Scope.close(scope, Exit.failCause(cause)))
    return Effect.map(reserved, (given) => {
      // A query calls `abandon` if the connection does not respond, so no further query may get that connection.
      const abandon = () => {
        reservation.isExpired = true
        return given.abandon()
      }
      // `mayBeHeld` says that the pool has other connections. Otherwise this one goes back after a single query.
      const reservation: Reservation = { connection: { ...given, abandon }, scope, isExpired: given.mayBeHeld !== true }
      const end = () => {
        reservation.isExpired = true
        if (idle !== reservation) return
        idle = undefined
        run(release(reservation))
      }
      if (!reservation.isExpired)
        reservation.timer = setTimeout(end, longestHold[given.isPrivate ? "private" : "shared"])
      return reservation
    })
  })

  const putBack = (reservation: Reservation, exit: Exit.Exit<unknown, unknown>) => {
    if (reservation.isExpired || isClosed || idle !== undefined || Exit.isFailure(exit)) return release(reservation)
    idle = reservation
    return Effect.void
  }

  yield* Effect.addFinalizer(() => {
    isClosed = true
    const last = take()
    return last === undefined ? Effect.void : release(last)
  })
  return {
    use: (f) => {
      const held = take()
      return Effect.flatMapEager(held === undefined ? reserve : Effect.succeed(held), (reservation) =>
        Effect.onExit(f(reservation.connection), (exit) => putBack(reservation, exit))
      )
    }
  }
})
