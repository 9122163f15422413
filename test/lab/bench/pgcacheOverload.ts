/**
 * Do fewer callers fail with `PgCache` than without, and does an overloaded database get no more queries? Callers come
 * twice as fast as the pool can answer. Half of them allow less than one load's time, and half twice that time. An
 * argument may name the module `PgCache` of another release, which is then run too.
 */
import { AsyncLocalStorage } from "node:async_hooks"
import { pathToFileURL } from "node:url"
import { type Context, Effect, Exit, Fiber, Schema, Semaphore } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import pg from "pg"
import * as Postgres from "../../support/postgres.ts"
import { table } from "./report.ts"

/** The times are milliseconds. The pool answers ten queries a second. */
const [loadTime, connections, keys, callers, interval] = [1000, 10, 2, 160, 50]
const timeouts = { hasty: 0.8 * loadTime, patient: 2 * loadTime }

const requests = new AsyncLocalStorage<object>()

/** Runs a call with a store of its own, as tracers and loggers give one to each request. */
const inRequest = <A, E, R>(call: Effect.Effect<A, E, R>) =>
  Effect.contextWith((context: Context.Context<R>) =>
    Fiber.join(requests.run({}, () => Effect.runForkWith(context)(call)))
  )

const cases = {
  "no writes": { isWritten: false, hasOwnStore: false },
  "steady writes": { isWritten: true, hasOwnStore: false },
  "no writes, a store for each caller": { isWritten: false, hasOwnStore: true },
  "steady writes, a store for each caller": { isWritten: true, hasOwnStore: true }
}

let tables = 0

const measure = Effect.fnUntraced(function* (
  url: string,
  Cache: typeof PgCache,
  isCached: boolean,
  { hasOwnStore, isWritten }: (typeof cases)[keyof typeof cases]
) {
  const driver = yield* Effect.acquireRelease(
    Effect.sync(() => new pg.Pool({ connectionString: url, max: 3 })),
    (pool) => Effect.promise(() => pool.end())
  )
  const [name, run] = [`items_${tables++}`, (text: string) => Effect.promise(() => driver.query(text))]
  const items = Cache.table(name, { id: "integer" })
  yield* run(`create table ${name} as select generate_series(0, ${keys}) as id, 0 as n`)
  yield* run(Cache.migration([items]))
  const [pool, counts] = [yield* Semaphore.make(connections), { queries: 0, hasty: 0, patient: 0 }]
  // A query runs on in the database after its caller has left, but one that still waits for a connection does not.
  const load = Effect.fnUntraced(function* (id: number) {
    yield* pool.take(1)
    counts.queries++
    yield* Fiber.join(yield* Effect.forkDetach(Effect.andThen(Effect.sleep(loadTime), pool.release(1))))
    return id
  })
  const itemOf = Cache.query(name, load, {
    args: Schema.Number,
    schema: Schema.Number,
    ttl: "1 hour",
    reads: (id) => [items.where({ id })]
  })
  const call = Effect.fnUntraced(function* (at: number) {
    yield* Effect.sleep(at * interval)
    if (isWritten && at % 4 === 0) yield* run(`update ${name} set n = n + 1`)
    const [read, kind] = [itemOf(at % keys), Math.floor(at / keys) % 2 === 0 ? "hasty" : "patient"] as const
    const timed = Effect.exit(Effect.timeout(read, timeouts[kind]))
    if (Exit.isFailure(yield* hasOwnStore ? inRequest(timed) : timed)) counts[kind]++
  })
  const all = Effect.all(
    Array.from({ length: callers }, (_, at) => call(at)),
    { concurrency: "unbounded" }
  )
  // The first read shows the layer how long a load takes.
  yield* Effect.provide(Effect.andThen(itemOf(keys), all), isCached ? Cache.layer([items], { driver }) : Cache.layerOff)
  return [counts.queries - 1, counts.hasty, counts.patient].map(String)
}, Effect.scoped)

const [file] = process.argv.slice(2)
const other: typeof PgCache | undefined = file === undefined ? undefined : await import(pathToFileURL(file).href)

const program = Effect.gen(function* () {
  const { url } = yield* Postgres.start()
  const lines = [[`${callers} callers`, "cache", "queries", "hasty ones failed", "patient ones failed"]]
  lines.push(["any", "none", ...(yield* measure(url, PgCache, false, cases["no writes"]))])
  for (const [name, setting] of Object.entries(cases)) {
    lines.push([name, "PgCache", ...(yield* measure(url, PgCache, true, setting))])
    if (other !== undefined) lines.push([name, "other release", ...(yield* measure(url, other, true, setting))])
  }
  console.log(table(lines))
})

await Effect.runPromise(Effect.scoped(program))
