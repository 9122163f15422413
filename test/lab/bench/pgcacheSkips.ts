/**
 * What does a query cost that does not hit? Each figure is the process's CPU time for its calls under `PgCache.layer`,
 * divided by that under `layerOff`. The two take turns. Writes are outside the measured time.
 */
import { PgClient } from "@effect/sql-pg"
import { Context, Effect, Layer, Logger, Redacted } from "effect"
import { SqlClient } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"
import pg from "pg"
import * as Postgres from "../../support/postgres.ts"
import { table } from "./report.ts"

/** A round reads each of so many rows once. The first rounds only warm up. */
const [rows, warmUp, rounds] = [100, 20, 60]

const byId = "select id, name from items where id = $1"

let requests = 0

/** The second argument only makes a key new. */
const cases = {
  "a refused query": { text: "select id, name, now()::text from items where id = $1", writes: false, keyOf: () => 0 },
  "rows that change between all reads": { text: byId, writes: true, keyOf: () => 0 },
  "keys that never repeat": { text: byId, writes: false, keyOf: () => ++requests }
}

const cpuTime = () => {
  const { system, user } = process.cpuUsage()
  return system + user
}

const program = Effect.gen(function* () {
  const { url } = yield* Postgres.start({ autovacuum: "off" })
  const sql = Context.get(yield* Layer.build(PgClient.layer({ url: Redacted.make(url) })), SqlClient.SqlClient)
  const run = (text: string) => sql.unsafe(text).unprepared
  yield* run("create table items (id int primary key, name text)")
  yield* run(`insert into items select id, '' from generate_series(1, ${rows}) as id`)
  yield* run(PgCache.migration(["items"]))
  const wrappedPool = Effect.acquireRelease(
    Effect.sync(() => PgCache.driver(new pg.Pool({ connectionString: url }))),
    (pool) => Effect.promise(() => pool.end())
  )

  const measure = Effect.fnUntraced(function* (
    layer: Layer.Layer<PgCache.PgCache>,
    select: (text: string, id: number) => Effect.Effect<unknown, unknown>
  ) {
    const figures: Array<string> = []
    for (const [name, { keyOf, text, writes }] of Object.entries(cases)) {
      const query = PgCache.query(name, (id: number, _key: number) => select(text, id))
      const ways = [yield* Layer.build(PgCache.layerOff), yield* Layer.build(Layer.fresh(layer))]
      const ids = Array.from({ length: rows }, (_, at) => at + 1)
      const pass = Effect.forEach(ids, (id) => query(id, keyOf()), { discard: true })
      const times = ways.map(() => 0)
      for (let round = -warmUp; round < rounds; round++) {
        // A statement for each row makes as many notes as single writes would.
        const updates = ids.map((id) => `update items set name = '${round}' where id = ${id};`)
        if (writes) yield* run(`do $$ begin ${updates.join("")} end $$`)
        for (const at of round % 2 === 0 ? [0, 1] : [1, 0]) {
          const began = cpuTime()
          yield* Effect.provide(pass, ways[at]!)
          if (round >= 0) times[at]! += cpuTime() - began
        }
      }
      const [off = 0, on = 0] = times
      figures.push(`${(on / off).toFixed(2)} of ${(off / rows / rounds).toFixed(0)} µs`)
    }
    return figures
  }, Effect.scoped)

  const onEffect = Layer.provide(PgCache.layer(["items"]), Layer.succeed(SqlClient.SqlClient, sql))
  const ofEffect = yield* measure(onEffect, (text, id) => sql.unsafe(text, [id]))
  // A wrapped driver changes each later load of the process.
  const pool = yield* wrappedPool
  const ofPg = yield* measure(PgCache.layer(["items"], { driver: pool }), (text, id) =>
    Effect.promise(async () => (await pool.query(text, [id])).rows)
  )
  const lines = Object.keys(cases).map((name, at) => [name, ofEffect[at]!, ofPg[at]!])
  console.log(table([["÷ `layerOff`", "Effect SQL", "wrapped pg"], ...lines]))
})

await Effect.runPromise(Effect.provide(Effect.scoped(program), Logger.layer([])))
