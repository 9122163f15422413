/** The work of an application on Drizzle and postgres.js, without a cache or as the guide sets one up. */
import { eq, not } from "drizzle-orm"
import { boolean, integer, pgTable, text } from "drizzle-orm/pg-core"
import { drizzle, type PostgresJsDatabase } from "drizzle-orm/postgres-js"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Schema from "effect/Schema"
import { GhostDB, NearCache, Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Redis from "effect-ghostdb/Redis"
import pg from "pg"
import postgres from "postgres"
import { type Caller, withRuntime } from "../calls/loops.ts"
import { optionsOfRedis, type Place, urlOfDatabase } from "../calls/Place.ts"
import { taught } from "../service/caches/taught.ts"

/** One read, or a transaction by the kind of table that it writes. */
export type Work = "read" | "declared" | "undeclared"

type Db = Pick<PostgresJsDatabase, "select" | "update">

const users = pgTable("users", { id: integer().notNull(), name: text().notNull(), email: text().notNull() })

const listOf = (name: string) => pgTable(name, { id: integer().notNull(), is_done: boolean().notNull() })

const Users = Schema.Array(Schema.Struct({ id: Schema.Number, name: Schema.String, email: Schema.String }))

/** Tables that nobody uses. With them 16 are declared, since the layer has gauges for each. */
const unused = Array.from({ length: 14 }, (_, at) => `unused_${at}`)

/** What the shop's database lacks. `drafts` is not declared. */
const moreTables = `create table drafts (like todos including all); insert into drafts table todos; analyze drafts;
  ${unused.map((name) => `create table ${name} (id int primary key)`).join(";")}`

let loads = 0

/** How often a user has been read from the database. */
export const loadsSoFar = (): number => loads

const load = (db: Db, id: number) =>
  Effect.promise(() => {
    loads++
    return db.select().from(users).where(eq(users.id, id))
  })

/** The callers of each work, which take a row's id. */
const callersOf = <R, E>(
  runtime: ManagedRuntime.ManagedRuntime<R, E>,
  db: Db,
  read: (db: Db, id: number) => Effect.Effect<unknown, unknown, R>,
  transaction: (body: (tx: Db) => Effect.Effect<void, unknown, R>) => Effect.Effect<void, unknown, R>
): Record<Work, Caller<number>> => {
  const writing = (table: ReturnType<typeof listOf>) => {
    const body = Effect.fnUntraced(function* (tx: Db, id: number) {
      yield* read(tx, id)
      yield* read(tx, id + 1)
      yield* Effect.promise(() =>
        tx
          .update(table)
          .set({ is_done: not(table.is_done) })
          .where(eq(table.id, id))
      )
    })
    return withRuntime(runtime, (id: number) => transaction((tx) => body(tx, id)))
  }
  return {
    read: withRuntime(runtime, (id: number) => read(db, id)),
    declared: writing(listOf("todos")),
    undeclared: writing(listOf("drafts"))
  }
}

export const uncached = async (place: Place) => {
  const db = drizzle(postgres(urlOfDatabase(place)))
  await db.$client.unsafe(moreTables)
  return callersOf(ManagedRuntime.make(Layer.empty), db, load, (body) =>
    Effect.promise(() => db.transaction((tx) => Effect.runPromise(body(tx))))
  )
}

export const cached = async (place: Place) => {
  const declaredUsers = Outbox.table("users", { id: "integer" })
  const tables = [declaredUsers, ...["todos", ...unused].map((name) => Outbox.table(name, { id: "integer" }))]
  const driver = new pg.Pool({ connectionString: urlOfDatabase(place), max: 2 })
  await driver.query(moreTables)
  await driver.query(Outbox.migration(tables))
  // No entry may leave the near cache between the warm-up and the last round.
  const near = Layer.provide(NearCache.layer({ ...taught, ttl: "1 hour" }), Redis.layer(optionsOfRedis(place.redis)))
  const runtime = ManagedRuntime.make(Layer.provideMerge(Outbox.layer(tables, { driver }), near))
  await runtime.runPromise(Outbox.awaitApplied)
  const db = drizzle(Outbox.driver(postgres(urlOfDatabase(place))))
  const store = GhostDB.store("user", Users, { ttl: "1 hour", readTimeout: "10 seconds" })
  const read = (db: Db, id: number) =>
    store.getOrElse(String(id), Effect.andThen(Outbox.reads(declaredUsers.where({ id })), load(db, id)))
  return callersOf(runtime, db, read, Transactions.drizzle(db))
}
