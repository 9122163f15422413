/** Transactions that a caller begins by itself on a wrapped pool, and that no fiber knows of. */
import { AsyncResource } from "node:async_hooks"
import { Effect, Fiber } from "effect"
import type pg from "pg"
import * as Fibers from "../../../../src/core/runtime/Fibers.ts"

/** The connection of the caller's plain transaction. Its name keeps it out of the keys. */
export const client = Fibers.inherited<pg.PoolClient | undefined>("effect-ghostdb/test/model/client", undefined)

/** Runs an effect in a transaction that rolls back. Unless it `isMarked`, it takes its connection as Prisma does. */
export const rolledBack = <A, E, R>(pool: pg.Pool, isMarked: boolean, body: Effect.Effect<A, E, R>) =>
  Effect.flatMap(Effect.context<R>(), (context) => {
    const begin = async () => {
      if (!isMarked) await undefined
      const own = await pool.connect()
      await own.query("begin")
      return own
    }
    const transaction = async () => {
      const own = await begin()
      const exit = await Effect.runPromise(
        Fiber.await(Effect.runForkWith(context)(client.locallyWith(body, () => own)))
      )
      await own.query("rollback").finally(() => own.release())
      return exit
    }
    return Effect.flatten(Effect.promise(() => new AsyncResource("request").runInAsyncScope(transaction)))
  }).pipe(Effect.uninterruptible)
