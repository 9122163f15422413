/**
 * Does a read of `PgCache` take longer with many entries and a long log? Two layers on two databases take turns: one
 * has 1,000 entries and an empty log, the other 200,000 entries and as many notes. It takes no arguments.
 */
import { Effect, Layer, Schema } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import pg from "pg"
import * as Postgres from "../../support/postgres.ts"
import { median, table } from "./report.ts"

const items = PgCache.table("items", { id: "integer" })
const itemOf = PgCache.query("item", Effect.succeed<number>, {
  args: Schema.Number,
  schema: Schema.Number,
  ttl: "1 hour",
  reads: (id) => [items.where({ id })]
})

const poolOf = (connectionString: string) =>
  Effect.acquireRelease(
    Effect.sync(() => new pg.Pool({ connectionString, max: 2 })),
    (pool) => Effect.promise(() => pool.end())
  )

const prepare = Effect.fnUntraced(function* (url: string, entries: number, notes: number) {
  const admin = yield* poolOf(url)
  yield* Effect.promise(() => admin.query(`create database of_${entries}`))
  const driver = yield* poolOf(url.replace(/postgres$/, `of_${entries}`))
  const run = (text: string) => Effect.promise(() => driver.query(text))
  yield* run("create table items (id int primary key); insert into items values (0)")
  yield* run(PgCache.migration([items]))
  yield* run(`do $$ begin for at in 1..${notes} loop insert into items values (at); end loop; end $$`)
  const context = yield* Layer.build(PgCache.layer([items], { driver, maxBytes: 1_000_000_000 }))
  const ids = Array.from({ length: entries }, (_, id) => id)
  yield* Effect.provide(PgCache.together(Effect.forEach(ids, (id) => itemOf(id), { discard: true })), context)
  let turn = 0
  const timed = (read: Effect.Effect<unknown, never, PgCache.PgCache>) =>
    Effect.suspend(() => {
      const start = performance.now()
      return Effect.map(Effect.provide(read, context), () => 1000 * (performance.now() - start))
    })
  const hit = Effect.suspend(() => itemOf(1 + ((++turn * 7919) % (entries - 1))))
  return {
    "a hit with its confirmation": timed(hit),
    "100 hits with one": timed(PgCache.together(Effect.all(Array.from({ length: 100 }, () => hit)))),
    // The cache would skip the misses of a key that has no hits.
    "a miss after a write": Effect.andThen(
      run("update items set id = 0 where id = 0"),
      Effect.tap(timed(itemOf(0)), timed(itemOf(0)))
    )
  }
})

const program = Effect.gen(function* () {
  const { url } = yield* Postgres.start()
  const [small, large] = [yield* prepare(url, 1000, 0), yield* prepare(url, 200_000, 200_000)]
  const lines = [["median µs", "small", "large", "ratio"]]
  for (const name of Object.keys(small) as Array<keyof typeof small>) {
    const pairs = yield* Effect.replicateEffect(Effect.all([small[name], large[name]]), 2000)
    const [few, many] = [median(pairs.map(([time]) => time)), median(pairs.map(([, time]) => time))]
    lines.push([name, few.toFixed(0), many.toFixed(0), (many / few).toFixed(2)])
  }
  console.log(table(lines))
})

await Effect.runPromise(Effect.scoped(program))
