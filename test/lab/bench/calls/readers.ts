/** How each library caches a query, and invalidates it. A process loads only the library that it measures. */
import { setTimeout } from "node:timers/promises"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Schema from "effect/Schema"
import { type Caller, withPromises, withRuntime } from "./loops.ts"
import { host, optionsOfRedis, type Place, urlOfDatabase } from "./Place.ts"
import { fiveOffsets, type Reader, type ReadRow } from "./rows.ts"
import * as Shop from "./shop.ts"

export interface Setup {
  readonly row: ReadRow
  readonly place: Place
  /** Is called for each query. */
  readonly onLoad: () => void
  /** This package's `writeOne` does not wait for its invalidation. */
  readonly isUntracked?: boolean
}

export interface Reads {
  /** A call is an id of the shop. */
  readonly read: Caller<number>
  /** Changes a todo of each of the first organisations, and returns when their lists are invalidated. */
  readonly write: (organisations: number) => Promise<unknown>
}

/** The reads of a service with Effect SQL. */
export interface SqlReads extends Reads {
  /** Changes a todo of one organisation. */
  readonly writeOne: (organisation: number) => Promise<unknown>
}

const ttl = 3_600_000
const capacity = 10_000

const schemas = {
  user: Schema.Array(Schema.Struct({ id: Schema.Number, name: Schema.String, email: Schema.String })),
  todos: Schema.Array(Schema.Struct({ title: Schema.String, name: Schema.String, author: Schema.Number }))
}

const fiveFrom = (id: number) => fiveOffsets.map((offset) => (id + offset) % Shop.ids)

/** The call of a row, from the read of one id. Five reads give the result of the first. */
const callOf = <A, E, R>(row: ReadRow, read: (id: number) => Effect.Effect<A, E, R>) =>
  row.readsFive ? (id: number) => Effect.map(Effect.forEach(fiveFrom(id), read), ([first]) => first!) : read

const withEffectSql = async ({ onLoad, row }: Setup) => {
  const Service = await import("./service.ts")
  const query = (id: number) =>
    Effect.suspend(() => {
      onLoad()
      return Service.run(Shop.queries[row.query].text, id)
    })
  const writesOf = (run: (write: ReturnType<typeof Service.run>) => Promise<unknown>) => ({
    write: (organisations: number) => run(Service.run(Shop.write, organisations)),
    writeOne: (organisation: number) => run(Service.run(Shop.writeOne, organisation))
  })
  return { Service, query, writesOf }
}

export const noCache = async (setup: Setup): Promise<SqlReads> => {
  const { query, Service, writesOf } = await withEffectSql(setup)
  const runtime = ManagedRuntime.make(Service.plain(setup.place))
  return { read: withRuntime(runtime, callOf(setup.row, query)), ...writesOf(runtime.runPromise) }
}

export const ghostdb = async (setup: Setup): Promise<SqlReads> => {
  const { place, row } = setup
  const { query, Service, writesOf } = await withEffectSql(setup)
  const { GhostDB, NearCache } = await import("effect-ghostdb")
  const Outbox = await import("effect-ghostdb/Outbox")
  const Redis = await import("effect-ghostdb/Redis")

  const todos = Outbox.table("todos", { org_id: "integer" })
  const users = Outbox.table("users", { id: "integer" })
  const schema: Schema.Codec<unknown, unknown> = schemas[row.query]
  // A read may wait longer than by default, in case the machine is busy.
  const store = GhostDB.store(row.query, schema, {
    key: Schema.Number,
    ttl: `${ttl} millis`,
    readTimeout: "10 seconds"
  })
  const load = (id: number) =>
    Effect.gen(function* () {
      if (row.query === "user") yield* Outbox.reads(users.where({ id }))
      else if (row.namesJoinedRows) yield* Outbox.reads(todos.where({ org_id: id }))
      else yield* Outbox.reads(todos.where({ org_id: id }), users.all)
      const rows = yield* query(id)
      if (row.namesJoinedRows) yield* Outbox.reads(users.where({ id: rows.map(({ author }) => Number(author)) }))
      return rows
    })

  const options = optionsOfRedis(place.redis)
  const client = Redis.layer(options)
  const consistent = row.nearCache === "consistent"
  const cache =
    row.call === "near" || row.nearCache !== undefined
      ? Layer.provide(
          NearCache.layer({
            capacity,
            ttl: `${ttl} millis`,
            invalidations: Redis.invalidations(options),
            consistent
          }),
          client
        )
      : client
  const database = setup.isUntracked ? Service.untracked(place, [todos, users]) : Service.tracked(place, [todos, users])
  const runtime = ManagedRuntime.make(Layer.provideMerge(database, cache))
  // The migration invalidates its tables.
  await runtime.runPromise(Outbox.awaitApplied)
  const call = callOf(row, (id) => store.getOrElse(id, load(id)))
  const { write, writeOne } = writesOf(runtime.runPromise)
  return {
    read: withRuntime(runtime, consistent ? (id) => NearCache.together(call(id)) : call),
    write: async (organisations) => {
      await write(organisations)
      if (setup.isUntracked) await runtime.runPromise(Outbox.awaitApplied)
    },
    writeOne
  }
}

/** Its queries are prepared, like those of Effect's driver. */
const withPg = async ({ onLoad, place, row }: Setup) => {
  const { default: pg } = await import("pg")
  const pool = new pg.Pool({ connectionString: urlOfDatabase(place) })
  const { text } = Shop.queries[row.query]
  return {
    query: async (id: number) => {
      onLoad()
      return (await pool.query({ name: row.query, text, values: [id] })).rows
    },
    /** Gives the ids whose entries are then old. */
    write: async (organisations: number) => {
      await pool.query(Shop.write, [organisations])
      return Array.from({ length: organisations }, (_, id) => id)
    }
  }
}

/** A `GET`, and a `SET` after a miss: no tags, no schema, and no guard against a write during the load. */
const ioredis = async (setup: Setup): Promise<Reads> => {
  const { Redis } = await import("ioredis")
  const { query, write } = await withPg(setup)
  const redis = new Redis({ host, port: setup.place.redis, enableAutoPipelining: true })
  const keyOf = (id: number) => `${setup.row.query}:${id}`
  return {
    read: withPromises(async (id) => {
      const text = await redis.get(keyOf(id))
      if (text !== null) return JSON.parse(text)
      const rows = await query(id)
      await redis.set(keyOf(id), JSON.stringify(rows), "PX", ttl)
      return rows
    }),
    write: async (organisations) => redis.del((await write(organisations)).map(keyOf))
  }
}

/** Its user gives an entry one tag for each table. */
const bentocache = async (setup: Setup): Promise<Reads> => {
  const { place, row } = setup
  const { BentoCache, bentostore } = await import("bentocache")
  const { memoryDriver } = await import("bentocache/drivers/memory")
  const { redisDriver } = await import("bentocache/drivers/redis")
  const { query, write } = await withPg(setup)
  const first = row.call === "near" ? bentostore().useL1Layer(memoryDriver({ maxItems: capacity })) : bentostore()
  const store = first.useL2Layer(redisDriver({ connection: { host, port: place.redis, enableAutoPipelining: true } }))
  const cache = new BentoCache({ default: "store", stores: { store }, ttl })
  const tagsOf = (id: number) => (row.query === "user" ? [`user:${id}`] : [`todos:${id}`, "users"])
  const expire = async (tags: Array<string>) => {
    // It would make a round trip for each tag of a list.
    await Promise.all(tags.map((tag) => cache.deleteByTag({ tags: [tag] })))
    // It takes an entry of the same millisecond for an invalidated one.
    await setTimeout(5)
  }
  // Each tag has been expired, as in an application that has run for a while.
  await expire([...new Set(Array.from({ length: Shop.ids }, (_, id) => tagsOf(id)).flat())])
  const read = (id: number) => cache.getOrSet({ key: `${row.query}:${id}`, factory: () => query(id), tags: tagsOf(id) })
  return {
    read: withPromises(read),
    write: async (organisations) => expire((await write(organisations)).map((id) => `todos:${id}`))
  }
}

export const readers: Readonly<Record<Reader, (setup: Setup) => Promise<Reads>>> = {
  "effect-ghostdb": ghostdb,
  "no cache": noCache,
  ioredis,
  bentocache
}
