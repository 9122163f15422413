/** The ways of `PgCache` as the README sets it up, beside the same statements without it. */
import { PgClient } from "@effect/sql-pg"
import { Context, Effect, Layer, Redacted } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import pg from "pg"
import { keys, loaded, type Size, type Way } from "./values.ts"

export const make = Effect.fnUntraced(function* (url: string) {
  const client = () => Layer.build(Layer.fresh(PgClient.layer({ url: Redacted.make(url), maxConnections: 8 })))
  const [ofCached, ofPlain] = [yield* client(), yield* client()]
  const [sql, plain] = [Context.get(ofCached, PgClient.PgClient), Context.get(ofPlain, PgClient.PgClient)]
  const pool = new pg.Pool({ connectionString: url })
  const create = (table: string) => `
    create table ${table} as select id, list * 1000 + size as list, md5(id::text) as name, now() as at
    from unnest(array[1, 200]) as size, generate_series(0, ${keys}) as list, generate_series(1, size) as id;
    alter table ${table} add primary key (list, id); analyze ${table};`
  yield* Effect.promise(() => pool.query(create("cached") + create("plain") + PgCache.migration(["cached"])))
  const cache = yield* Layer.build(Layer.provide(PgCache.layer(["cached"]), Layer.succeedContext(ofCached)))
  const wrapped = PgCache.driver(new pg.Pool({ connectionString: url }))

  const waysOf = (name: string, { rows }: Size): Record<string, Way> => {
    const listOf = (at: number) => (at % keys) * 1000 + rows
    const select = (table: string) => `select id, name, at from ${table} where list = $1`
    const update = (table: string) => `update ${table} set name = md5(name) where list = $1 and id = 1`
    const run = (text: string, at: number) => plain.unsafe(text, [listOf(at)])
    const find = PgCache.query(name, (list: number) =>
      Effect.suspend(() => loaded(sql.unsafe(select("cached"), [list])))
    )
    const findOnPg = PgCache.query(`${name}-pg`, (list: number) =>
      Effect.promise(async () => loaded((await wrapped.query(select("cached"), [list])).rows))
    )
    const read = (at: number) => find(listOf(at))
    const readOnPg = (at: number) => findOnPg(listOf(at))
    const write = (at: number) => sql.unsafe(update("cached"), [listOf(at)])
    const bareOnPg = (at: number) => pool.query(select("plain"), [listOf(at)])
    const bareRead = (at: number) => run(select("plain"), at)
    return {
      "a query's hit": { own: read, fill: read, bare: bareRead },
      "on pg": { own: readOnPg, fill: readOnPg, bare: bareOnPg },
      "a write, a miss and a hit": {
        own: (at) => Effect.all([write(at), read(at), read(at)]),
        bare: (at) => Effect.all([run(update("plain"), at), bareRead(at), bareRead(at)])
      },
      "a read outside queries": { own: (at) => sql.unsafe(select("cached"), [listOf(at)]), bare: bareRead },
      "the same on pg": {
        own: (at) => Effect.promise(() => wrapped.query(select("cached"), [listOf(at)])),
        bare: bareOnPg
      },
      "a write": { own: write, bare: (at) => run(update("plain"), at) }
    }
  }
  return { context: Context.merge(ofCached, cache), waysOf }
})
