/** A program that has one pool or connection for its own queries and for the outbox. */
import { deepStrictEqual, rejects, strictEqual } from "node:assert/strict"
import { PGlite } from "@electric-sql/pglite"
import { sql as drizzleSql } from "drizzle-orm"
import { drizzle } from "drizzle-orm/node-postgres"
import { Effect, Layer, Option, Schedule, Schema, type Scope } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import pg from "pg"
import postgres from "postgres"

/** A driver, and the program's ways to use it. All of them pass through `wrapped`. */
export interface Database {
  readonly plain: Outbox.Driver
  readonly wrapped: Outbox.Driver
  /** Runs a statement, and gives its rows. */
  readonly run: (text: string) => Promise<ReadonlyArray<unknown>>
  /** Runs statements in one transaction, which is rolled back if one fails. */
  readonly transaction: (texts: ReadonlyArray<string>) => Promise<unknown>
  /** True if a transaction has to end before the program sends another statement. */
  readonly takesTurns?: true
}

type Opened = Effect.Effect<Database, never, Scope.Scope>

const open = <A>(make: () => Promise<A>, close: (made: A) => Promise<unknown>) =>
  Effect.acquireRelease(Effect.promise(make), (made) => Effect.promise(() => close(made)))

const inOrder = async (texts: ReadonlyArray<string>, run: (text: string) => PromiseLike<unknown>) => {
  for (const text of texts) await run(text)
}

const transactionOn = (client: pg.ClientBase, texts: ReadonlyArray<string>) =>
  inOrder(["BEGIN", ...texts, "COMMIT"], (text) => client.query(text)).catch(async (error) => {
    await client.query("ROLLBACK")
    throw error
  })

const openPool = (url: string, max: number) =>
  open(
    async () => new pg.Pool({ connectionString: url, max }),
    (pool) => pool.end()
  )

export const pgPool = (url: string, max: number): Opened =>
  Effect.map(openPool(url, max), (plain): Database => {
    const wrapped = Outbox.driver(plain)
    return {
      plain,
      wrapped,
      run: async (text) => (await wrapped.query(text)).rows,
      transaction: async (texts) => {
        const client = await wrapped.connect()
        await transactionOn(client, texts).finally(() => client.release())
      }
    }
  })

export const drizzleOnPgPool = (url: string, max: number): Opened =>
  Effect.map(openPool(url, max), (plain): Database => {
    const wrapped = Outbox.driver(plain)
    const db = drizzle({ client: wrapped })
    return {
      plain,
      wrapped,
      run: async (text) => (await db.execute(drizzleSql.raw(text))).rows,
      transaction: (texts) => db.transaction((tx) => inOrder(texts, (text) => tx.execute(drizzleSql.raw(text))))
    }
  })

export const pgClient = (url: string): Opened =>
  Effect.gen(function* () {
    const plain = new pg.Client(url)
    yield* open(
      () => plain.connect(),
      () => plain.end()
    )
    const wrapped = Outbox.driver(plain)
    return {
      plain,
      wrapped,
      run: async (text) => (await wrapped.query(text)).rows,
      transaction: (texts) => transactionOn(wrapped, texts),
      takesTurns: true
    }
  })

export const postgresJs = (url: string, max: number): Opened =>
  Effect.gen(function* () {
    const plain = yield* open(
      async () => postgres(url, { max }),
      (sql) => sql.end()
    )
    const wrapped = Outbox.driver(plain)
    return {
      plain,
      wrapped,
      run: (text) => wrapped.unsafe(text),
      transaction: (texts) => wrapped.begin((tx) => inOrder(texts, (text) => tx.unsafe(text)))
    }
  })

export const pglite: Opened = Effect.gen(function* () {
  const plain = yield* open(
    () => PGlite.create(),
    (db) => db.close()
  )
  const wrapped = Outbox.driver(plain)
  return {
    plain,
    wrapped,
    run: async (text) => (await wrapped.query(text)).rows,
    transaction: (texts) => wrapped.transaction((tx) => inOrder(texts, (text) => tx.query(text)))
  }
})

/** The options of the layer. Without polls, only a writer's own wait can apply its records. */
export const setUps: Readonly<Record<string, (db: Database) => Outbox.DriverOptions>> = {
  "the wrapped driver": ({ wrapped }) => ({ driver: wrapped }),
  "the plain driver": ({ plain }) => ({ driver: plain }),
  "the wrapped driver and no polls": ({ wrapped }) => ({ driver: wrapped, pollInterval: "1 hour", listen: false })
}

/** How many writers run at the same time. Each has an organisation of its own. */
const writers = 12

const todos = Outbox.table("todos", { org_id: "integer" })

/** A busy machine must not look like a silent server. */
const counts = GhostDB.store("todos", Schema.Number, { key: Schema.Number, ttl: "1 hour", readTimeout: "1 minute" })

const countTodos = (db: Database, org_id: number) =>
  counts.getOrElse(
    org_id,
    Effect.gen(function* () {
      yield* Outbox.reads(todos.where({ org_id }))
      return (yield* Effect.promise(() => db.run(`select 1 from todos where org_id = ${org_id}`))).length
    })
  )

/** The writes of one organisation, each with the number of its todos afterwards. */
const writesOf = (db: Database, org_id: number): ReadonlyArray<readonly [() => Promise<unknown>, number]> => {
  const insert = `insert into todos values (${org_id})`
  return [
    [() => db.run(insert), 1],
    [() => db.transaction([insert, insert]), 3],
    [() => rejects(db.transaction([insert, "select 1 / 0"])), 3],
    [() => db.transaction([`delete from todos where org_id = ${org_id}`]), 0]
  ]
}

/** Each write finds the count in the cache, and the read right after it gets the new count. */
const writer = (db: Database, org_id: number) =>
  Effect.gen(function* () {
    // A load may leave no entry: the layer's start can outlast its build, and a record can be applied a second time.
    const cached = Effect.repeat(Effect.andThen(countTodos(db, org_id), counts.get(org_id)), {
      until: (found) => Option.isSome(found),
      schedule: Schedule.passthrough(Schedule.upTo(Schedule.spaced(10), { duration: "1 minute" }))
    })
    let count = 0
    for (const [write, next] of writesOf(db, org_id)) {
      deepStrictEqual(yield* cached, Option.some(count))
      yield* Effect.promise(write)
      count = yield* countTodos(db, org_id)
      strictEqual(count, next)
    }
  })

/** Fails if a write returns before its invalidation. The database must be empty. */
export const program = (db: Database, options: Outbox.DriverOptions): Effect.Effect<void, unknown> => {
  const Triggers = Layer.effectDiscard(
    Effect.promise(() => inOrder(["create table todos (org_id int)", Outbox.migration([todos])], db.run))
  )
  const Live = Outbox.layer([todos], options).pipe(Layer.provide(Triggers), Layer.provideMerge(GhostDBTest))
  const orgs = Array.from({ length: writers }, (_, at) => at + 1)
  const together = Effect.forEach(orgs, (org_id) => writer(db, org_id), {
    concurrency: db.takesTurns ? 1 : "unbounded",
    discard: true
  })
  // One writer goes first, since a writer among others may have its records applied by their waits.
  return Effect.provide(Effect.andThen(writer(db, 0), together), Live)
}
