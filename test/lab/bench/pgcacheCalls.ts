/**
 * What does each call of `PgCache` cost a lone caller, beside the query that it caches? The ways take turns, and each
 * figure is a median, divided by that of the plain query.
 */
import { PgClient } from "@effect/sql-pg"
import { Effect, Layer, Redacted, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDBTest } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import pg from "pg"
import * as Postgres from "../../support/postgres.ts"
import { table } from "./report.ts"

const items = PgCache.table("items", { list: "integer" })

/** The list of each size has that size as its number. */
const sizes = [
  { rows: 1, rounds: 12, calls: 150 },
  { rows: 10_000, rounds: 4, calls: 3 }
]

const schema = Schema.Array(Schema.Struct({ id: Schema.Number, name: Schema.String, at: Schema.Date }))

/** The second argument only makes a key new. */
const find = (list: number, _key: number) =>
  Effect.flatMap(
    SqlClient.SqlClient,
    (sql) => sql<(typeof schema.Type)[number]>`select id, name, at from items where list = ${list}`
  )

const options = {
  args: Schema.Tuple([Schema.Number, Schema.Number]),
  schema,
  ttl: "1 hour",
  reads: (list: number) => [items.where({ list })] as const
} as const

type Read = (list: number, key: number) => Effect.Effect<unknown, unknown, SqlClient.SqlClient | PgCache.PgCache>

const plain = PgCache.query("plain", find, options)
const inner = PgCache.query("inner", find, options)
const late = (list: number, key: number) => Effect.tap(find(list, key), () => PgCache.reads(items.where({ list })))

const median = (times: ReadonlyArray<number>) => times.toSorted((one, other) => one - other)[times.length >> 1]!

const program = Effect.gen(function* () {
  const { url } = yield* Postgres.start({ autovacuum: "off" })
  const client = (maxConnections: number) => PgClient.layer({ url: Redacted.make(url), maxConnections })
  const application = yield* Layer.build(client(4))
  const run = (text: string) =>
    Effect.provide(
      SqlClient.SqlClient.use((sql) => sql.unsafe(text).unprepared),
      application
    )
  yield* run(`create table items as select id, list, md5(id::text) as name, now() as at
    from unnest(array[${sizes.map(({ rows }) => rows)}]) as list, generate_series(1, list) as id`)
  yield* Effect.forEach(["create index on items (list, id)", "analyze items", PgCache.migration([items])], run)
  const driver = yield* Effect.acquireRelease(
    Effect.sync(() => new pg.Pool({ connectionString: url, max: 2 })),
    (pool) => Effect.promise(() => pool.end())
  )
  const own = () => Layer.provide(PgCache.layer([items]), client(2))
  const shared = Layer.provide(PgCache.layerShared([items], { release: "1" }), [client(2), GhostDBTest])
  const of = (read: Read) => Effect.succeed(read)
  const ways = yield* Effect.forEach(
    [
      ["no cache", PgCache.layerOff, of(find)],
      ["`query`", own(), of(plain)],
      ["`bound`", own(), plain.bound],
      ["in `together`", own(), of((list, key) => PgCache.together(plain(list, key)))],
      ["with `PgCache.reads`", own(), of(PgCache.query("late", late, options))],
      ["around another query", own(), of(PgCache.query("outer", inner, options))],
      ["on a `driver` of pg", PgCache.layer([items], { driver }), of(plain)],
      ["under `layerShared`", shared, of(plain)],
      ["under `layerOff`", PgCache.layerOff, of(plain)]
    ] as const,
    Effect.fnUntraced(function* ([name, layer, made]) {
      const inside = Effect.provide(yield* Layer.build(Layer.merge(layer, Layer.succeedContext(application))))
      return { name, inside, read: (yield* inside(made as Effect.Effect<Read, never, PgCache.PgCache>)) as Read }
    })
  )

  let keys = 0
  const cases = {
    "a hit": { keyOf: () => 0, writes: false },
    "a new key": { keyOf: () => ++keys, writes: false },
    "after a write": { keyOf: () => 0, writes: true }
  }
  const lines = [["÷ the query", ...ways.map(({ name }) => name)]]
  for (const { calls, rounds, rows } of sizes) {
    for (const [label, { keyOf, writes }] of Object.entries(cases)) {
      const times = ways.map((): Array<number> => [])
      for (let round = 0; round < rounds; round++) {
        for (const [at, { inside, read }] of ways.entries()) {
          const call = Effect.gen(function* () {
            // The cache would skip the misses of a key that has no hits.
            if (writes) yield* read(rows, keyOf())
            if (writes) yield* run(`update items set name = md5(name) where list = ${rows} and id = 1`)
            const began = performance.now()
            yield* read(rows, keyOf())
            // The first rounds warm up.
            if (round >= rounds / 4) times[at]!.push(performance.now() - began)
          })
          yield* inside(Effect.replicateEffect(call, calls, { discard: true }))
        }
      }
      const [base = 0, ...others] = times.map(median)
      lines.push([`${label}, ${rows} rows`, `${base.toFixed(3)} ms`, ...others.map((time) => (time / base).toFixed(2))])
    }
  }
  console.log(table(lines[0]!.map((_, column) => lines.map((line) => line[column]!))))
})

await Effect.runPromise(Effect.scoped(program))
