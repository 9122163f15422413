/** Reads in plain transactions on a wrapped pool of pg, for each runtime. It takes a database's URL, and prints its findings. */
import { AsyncResource } from "node:async_hooks"
import process from "node:process"
import { Effect, ManagedRuntime } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import pg from "pg"

const tables = ["accounts", "rates"]
const poolOf = () => new pg.Pool({ connectionString: process.argv.at(-1), max: 3 })
const [own, pool] = [poolOf(), PgCache.driver(poolOf())]
await own.query("drop schema if exists ghostdb_log, public cascade; create schema public")
for (const table of tables) await own.query(`create table ${table} as select 100 as amount`)
await own.query(PgCache.migration(tables))
const runtime = ManagedRuntime.make(PgCache.layer(tables, { driver: own }))

let [loads, through]: [number, pg.Pool | pg.PoolClient] = [0, pool]
const amountOf = PgCache.query("amount", (table: string) =>
  Effect.promise(async () => {
    loads++
    return (await through.query<{ amount: number }>(`select amount from ${table}`)).rows[0]?.amount
  })
)
const read = (on: typeof through, table: string) => {
  through = on
  return runtime.runPromise(amountOf(table))
}

/** Whether a request outside all transactions soon gets the committed amount without a load. */
const hits = async (table: string) => {
  for (let attempt = 0; attempt < 100; attempt++) {
    const before = loads
    if ((await read(pool, table)) === 100 && loads === before) return true
  }
  return false
}

type Body = (client: pg.PoolClient) => Promise<unknown>

const inTransaction = async (connect: () => Promise<pg.PoolClient>, body: Body) => {
  const client = await connect()
  await client.query("begin")
  await body(client).finally(() => client.query("rollback").finally(() => client.release()))
}

const connect = () => pool.connect()

/** Each way to run a transaction, and a table whose hits others keep while it writes the accounts. */
const ways: Record<string, readonly [(body: Body) => Promise<unknown>, string]> = {
  promises: [(body) => inTransaction(connect, body), "accounts"],
  "Effect's steps": [
    (body) =>
      runtime.runPromise(
        Effect.acquireUseRelease(
          Effect.promise(connect),
          (client) =>
            Effect.all([
              Effect.yieldNow,
              Effect.promise(() => client.query("begin")),
              Effect.sleep(1),
              Effect.promise(() => body(client))
            ]),
          (client) => Effect.promise(() => client.query("rollback").finally(() => client.release()))
        )
      ),
    "accounts"
  ],
  "a connection that is taken late, as by Prisma": [
    (body) => inTransaction(() => Promise.resolve().then(connect), body),
    "rates"
  ]
}

const findings: Record<"wrong" | "uncached", Array<string>> = { wrong: [], uncached: [] }
for (const [name, [transaction, kept]] of Object.entries(ways)) {
  for (const table of tables) if (!(await hits(table))) findings.uncached.push(`${table} before ${name}`)
  const [written, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  const body: Body = async (client) => {
    await client.query("update accounts set amount = 70")
    written.resolve()
    await resumed.promise
    if ((await read(client, "accounts")) !== 70) findings.wrong.push(`inside ${name}`)
  }
  const ended = new AsyncResource("request").runInAsyncScope(() => transaction(body))
  await Promise.race([written.promise, ended])
  if (!(await hits(kept))) findings.uncached.push(`beside ${name}`)
  resumed.resolve()
  await ended
  if ((await read(pool, "accounts")) !== 100) findings.wrong.push(`after ${name}`)
}
console.log(JSON.stringify(findings))
await runtime.dispose()
await Promise.all([own.end(), pool.end()])
