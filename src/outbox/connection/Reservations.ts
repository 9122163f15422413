/**
 * Gets the queries of `Outbox.layer` through the queue of a pool that it shares with the application. While the records
 * that triggers write for changed rows are stuck (their cache entries are not invalidated yet), all reads of their
 * tables miss, and those loads can fill that queue. The layer's queries would time out behind them, so each write would
 * leave further stuck records, and the misses would never end.
 *
 * So the layer reserves connections ahead of need, at a steady pace, and a query takes whichever reservation is served
 * next. A connection that no query waits for goes back at once. Keeping one would shrink a pool that is too small
 * already.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { InFlight } from "../../tables/connection/InFlight.ts"
import type { Connection, Failure, Pool } from "../../tables/connection/Pool.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"

/** A pool that lets a query wait for so many milliseconds is congested. */
const longWait = 200

/** The pause between two reservations, in milliseconds. */
const interval = 50

/** The most reservations that are made ahead. A pool that hangs serves none. */
const maxPending = 10_000

interface Waiter {
  readonly connection: Deferred.Deferred<Connection, Failure>
  readonly hasSucceeded: Deferred.Deferred<boolean>
}

export interface Reservations {
  readonly pool: Pool
  /** Starts to reserve ahead if the pool is congested, until its queue is gone. Call it before each urgent query. */
  readonly request: Effect.Effect<unknown>
}

/** Wraps a shared pool. No reservation is made ahead once the scope has closed. */
export const make = Effect.fnUntraced(function* (shared: Pool): Effect.fn.Return<Reservations, never, Scope.Scope> {
  const isRequested = yield* Latch.make(false)
  const pending = new InFlight()
  const waiters = new Set<Waiter>()
  let isCongested = false

  /** Counts a reservation until it is served or fails. It must not be interrupted, which would leak the connection. */
  const reserve = (): Pool => {
    const end = pending.begin()
    return Effect.flatMap(Effect.exit(shared), (exit) => {
      end()
      return exit
    })
  }

  /** Lends a connection to the waiting queries in turn. It stops after a query that fails, which may have broken it. */
  const lend = Effect.fnUntraced(function* (connection: Connection, first: Waiter | undefined) {
    for (const waiter of [first, ...waiters]) {
      if (waiter === undefined || !waiters.delete(waiter)) continue
      yield* Deferred.succeed(waiter.connection, connection)
      if (!(yield* Deferred.await(waiter.hasSucceeded))) return
    }
  })

  /**
   * Makes a reservation, whose connection or failure goes to `own` if that still waits. Nothing interrupts it, since
   * an interrupted wait for the pool would leak the connection.
   */
  const reserveFor = (own?: Waiter) =>
    Effect.flatMap(Effect.suspend(reserve), (connection) => lend(connection, own)).pipe(
      Effect.scoped,
      Effect.catchCause((cause) =>
        own !== undefined && waiters.delete(own) ? Deferred.failCause(own.connection, cause) : Effect.void
      ),
      Effect.forkDetach
    )

  const nextServed: Pool = Effect.gen(function* () {
    const waiter: Waiter = {
      connection: yield* Deferred.make<Connection, Failure>(),
      hasSucceeded: yield* Deferred.make<boolean>()
    }
    yield* Effect.addFinalizer((exit) => Deferred.succeed(waiter.hasSucceeded, Exit.isSuccess(exit)))
    waiters.add(waiter)
    yield* reserveFor(waiter)
    return yield* Deferred.await(waiter.connection)
  })

  yield* Effect.gen(function* () {
    yield* Effect.andThen(isRequested.await, isRequested.close)
    // This pause lets the urgent query reach the pool.
    yield* RealTime.sleep(interval)
    const isStillWaiting = pending.watchEarlier()
    yield* RealTime.sleep(longWait)
    isCongested = isStillWaiting()
    while (isCongested) {
      if (pending.size < maxPending) yield* reserveFor()
      yield* RealTime.sleep(interval)
      isCongested = pending.size > 0
    }
  }).pipe(Effect.forever, Effect.withTracerEnabled(false), Fibers.forkScoped)

  return { pool: Effect.suspend(() => (isCongested ? nextServed : reserve())), request: isRequested.open }
})
