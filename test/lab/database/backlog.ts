/**
 * Does the outbox keep up with large amounts of work, in bounded memory, and lose nothing? `npm run outbox`.
 *
 *   --rows N     of the table, each of which has an entry, default 100,000
 *   --backlog N  notes that piled up during a day without any process, default 864,000, which is ten a second
 *   --outage N   seconds for which the cache is cut off while the table is written, default 60
 *
 * Exits with 1 if an entry outlives its note, or if this process's heap grows by more than 32 MiB.
 */
import { parseArgs } from "node:util"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Array as Arr, Effect, Layer } from "effect"
import { SqlClient } from "effect/sql"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Redis from "effect-ghostdb/Redis"
import { connect, count, metric, ofUsers, run, users } from "../../outbox/support.ts"
import * as RedisServers from "../../redis/servers.ts"
import * as Postgres from "../../support/postgres.ts"
import * as Gates from "./Gates.ts"

const { values } = parseArgs({
  options: {
    rows: { type: "string", default: "100000" },
    backlog: { type: "string", default: "864000" },
    outage: { type: "string", default: "60" }
  }
})
const [rows, backlog, outage] = [Number(values.rows), Number(values.backlog), Number(values.outage)]
const rules = [ofUsers()]

/** The live heap in MiB. */
const heap = () => {
  globalThis.gc!()
  return process.memoryUsage().heapUsed / 2 ** 20
}

const inBatches = <A, E, R>(use: (ids: ReadonlyArray<number>) => Effect.Effect<A, E, R>) =>
  Effect.forEach(Arr.range(0, Math.ceil(rows / 1000) - 1), (batch) =>
    use(Arr.range(batch * 1000 + 1, Math.min(rows, batch * 1000 + 1000)))
  )

const fill = inBatches((ids) => Effect.asVoid(users.putMany(ids.map((id) => [id, "old"] as const))))

const entries = Effect.map(
  inBatches((ids) => Effect.map(users.getSomes(ids), ({ size }) => size)),
  (sizes) => sizes.reduce((sum, size) => sum + size)
)

/** Gives each row an entry, runs `before` without the outbox's layer and `during` with it, and waits for the last note. */
const scene = <E, R>(name: string, before: Effect.Effect<unknown, E, R>, during: Effect.Effect<unknown, E, R>) =>
  Effect.gen(function* () {
    yield* fill
    const filled = yield* entries
    yield* before
    const [start, applied] = [heap(), yield* metric("notes", "users", "applied")]
    let [growth, lag] = [0, 0]
    yield* Layer.build(Outbox.layer(rules))
    yield* Effect.gen(function* () {
      growth = Math.max(growth, heap() - start)
      lag = Math.max(lag, yield* metric("lag", "users"))
      yield* Effect.sleep(1000)
    }).pipe(Effect.forever, Effect.forkScoped)
    yield* during
    const began = performance.now()
    while ((yield* count("true", "(select from ghostdb.ghostdb_outbox limit 1) as first")) > 0) yield* Effect.sleep(50)
    const seconds = (performance.now() - began) / 1000
    const [notes, left] = [(yield* metric("notes", "users", "applied")) - applied, yield* entries]
    console.log(
      `${name}: ${notes} notes, the last after ${seconds.toFixed(1)} s; ${left} of ${filled} entries are left;`,
      `the lag was at most ${lag.toFixed(1)} s, and the heap grew by at most ${growth.toFixed(1)} MiB`
    )
    if (left > 0 || filled < rows || growth > 32) process.exitCode = 1
  }).pipe(Effect.scoped)

const timed = (name: string, statement: string) =>
  Effect.gen(function* () {
    const began = performance.now()
    yield* run(statement)
    console.log(`${name}: ${((performance.now() - began) / 1000).toFixed(2)} s`)
  })

Effect.gen(function* () {
  const sql = yield* connect(yield* Postgres.start(), "postgres")
  // Redis runs in a process of its own, so the heap is the client's alone.
  const { port } = yield* Effect.flatMap(RedisServers.freePort, (port) => RedisServers.start(port))
  const { cache, cutCache } = yield* Gates.before({ redis: `redis://127.0.0.1:${port}` })
  const client = Redis.layer({ url: Reflect.get(cache, "redis"), failOpen: true })

  const updateAll = "update users set name = name || 'x'"
  const updateInSlices = Effect.forEach(Arr.range(0, outage - 1), (slice) =>
    Effect.andThen(Effect.sleep(900), run(`${updateAll} where id % ${outage} = ${slice}`))
  )
  const ofOneDay = `insert into ghostdb.ghostdb_outbox (rule, data, noted)
    select 'users', jsonb_build_object('id', (n % ${rows} + 1)::text), now() - interval '1 day' * (1 - n / ${backlog}.0)
    from generate_series(0, ${backlog - 1}) as n`

  yield* Effect.gen(function* () {
    yield* run(`create table users as select id, '' as name from generate_series(1, ${rows}) as id`)
    yield* timed(`an update of ${rows} rows without triggers`, updateAll)
    yield* run(Outbox.migration(rules))
    yield* scene("one statement", Effect.void, timed("the same with them", updateAll))
    yield* scene("a day's backlog", run(ofOneDay), Effect.void)
    const cutOff = Effect.all([cutCache(outage * 1000), updateInSlices], { concurrency: 2 })
    yield* scene(`the cache down for ${outage} s`, Effect.void, cutOff)
  }).pipe(Effect.provideService(SqlClient.SqlClient, sql), Effect.provide(client))
}).pipe(Effect.scoped, NodeRuntime.runMain)
