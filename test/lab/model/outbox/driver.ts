/** The SQL of a process that has a pool of node-postgres behind `Outbox.driver`, and no tracked SQL client. */
import type { Duplex } from "node:stream"
import { Context, Effect, Exit, Layer } from "effect"
import type * as Outbox from "effect-ghostdb/Outbox"
import pg from "pg"
import { perProcess } from "../../../../src/core/model/perProcess.ts"

/** A registry of transactions in the process, and that of the previous release if its code is loaded. */
export const registriesOf = <A extends object>(name: string, make: () => A): ReadonlyArray<A> => {
  const ofReleased: A | undefined = Reflect.get(globalThis, Symbol.for(`effect-ghostdb/Transaction/1/${name}`))
  return [perProcess(`Transaction/${name}`, make), ...(ofReleased === undefined ? [] : [ofReleased])]
}

/** The pools of a process and of its layer. Each has two connections, so that waiting writers often fill one. */
export const poolsOf = (wrap: typeof Outbox.driver, stream: () => Duplex, hasOwnPool: boolean) => {
  const open = () => new pg.Pool({ stream, user: "postgres", max: 2 })
  const pool = open().on("error", () => {})
  const ofLayer = hasOwnPool ? open() : pool
  // All processes run in one, so a writer would wait for the layers of all. It takes this pair for two names of one
  // pool.
  for (const pairs of registriesOf("proxies", () => new WeakMap())) pairs.set(pool, [pool, ofLayer])
  return { driver: wrap(pool), ofLayer }
}

/** The pool, or in a transaction its client. */
export class Driver extends Context.Service<Driver, pg.Pool | pg.PoolClient>()("model/Driver") {}

export const layer = (pool: pg.Pool) => Layer.succeed(Driver, pool)

export const send = <Row>(driver: pg.Pool | pg.PoolClient, text: string) =>
  Effect.map(
    Effect.tryPromise(() => driver.query(text)),
    ({ rows }): ReadonlyArray<Row> => rows
  )

const ignore = () => {}

/** A transaction or a savepoint, by the statements that a library sends. */
export const transaction = <A, E, R>(driver: pg.Pool | pg.PoolClient, body: Effect.Effect<A, E, R>) => {
  const between = (client: pg.PoolClient, begin: string, commit: string, rollback: string) =>
    Effect.uninterruptibleMask((restore) =>
      Effect.gen(function* () {
        yield* send(client, begin)
        const exit = yield* Effect.exit(restore(Effect.provideService(body, Driver, client)))
        yield* send(client, Exit.isSuccess(exit) ? commit : rollback)
        return yield* exit
      })
    )
  if ("release" in driver) return between(driver, "savepoint s", "release s", "rollback to s; release s")
  return Effect.acquireUseRelease(
    Effect.tryPromise(async () => (await driver.connect()).on("error", ignore)),
    (client) => between(client, "begin", "commit", "rollback"),
    (client) => Effect.sync(() => client.off("error", ignore).release())
  )
}
