/** The drivers' other ways to send a statement, and what must stay as it is without the hook. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.
import { once } from "node:events"
import { writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { Readable } from "node:stream"
import { text as textOf } from "node:stream/consumers"
import { pipeline } from "node:stream/promises"
import { assert, describe, layer, vi } from "@effect/vitest"
import { Effect } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import pg from "pg"
import { from as copyFrom, to as copyTo } from "pg-copy-streams"
import Cursor from "pg-cursor"
import postgres from "postgres"
import { serverLayer } from "../../outbox/support.ts"
import * as Postgres from "../../support/postgres.ts"
import {
  database,
  drivers,
  exec,
  fill,
  isCached,
  migrate,
  pgPool,
  postgresJs,
  promised,
  startIdle,
  unawaited,
  withCache
} from "./support.ts"

const rename = (id: number) => `update items set name = 'new' where id = ${id}`

type Forms = Readonly<Record<string, (driver, id: number) => PromiseLike<unknown>>>

const start = (connect) =>
  Effect.gen(function* () {
    const raw = yield* connect
    yield* migrate(raw)
    yield* startIdle({ driver: raw })
    return { raw, driver: Outbox.driver(raw) }
  })

/** Each form changes its item, and must have invalidated it when it returns. */
const allWait = (connect, forms: Forms) =>
  withCache((log) =>
    Effect.gen(function* () {
      const { driver } = yield* start(connect)
      for (const [at, [name, write]] of Object.entries(forms).entries()) {
        yield* fill(at + 1)
        yield* promised(() => write(driver, at + 1))
        assert.isFalse(yield* isCached(at + 1), name)
      }
      assert.isEmpty(unawaited(log))
    })
  )

const withClient = (use: (client, id: number) => Promise<unknown>) => async (pool, id: number) => {
  const client = await pool.connect()
  await use(client, id).finally(() => client.release())
}

const inOrder = (...texts: ReadonlyArray<(id: number) => string>) =>
  withClient(async (client, id) => {
    for (const text of texts) await client.query(text(id))
  })

const committing = (use: (client, id: number) => Promise<unknown>) =>
  withClient(async (client, id) => {
    await client.query("begin")
    await use(client, id)
    await client.query("commit")
  })

const copyOf = (id: number) => Readable.from([`${id}\tcopied\t1\n`])

const ofPg: Forms = {
  "options with a name": (pool, id) =>
    pool.query({ name: "rename", text: "update items set name = $2 where id = $1", values: [id, "new"] }),
  "values and a callback": (pool, id) =>
    new Promise((done) => pool.query("update items set name = 'new' where id = $1", [id], done)),
  "a callback in the options": withClient(
    (client, id) => new Promise((callback) => client.query({ text: rename(id), callback }))
  ),
  "a whole transaction in one text": (pool, id) => pool.query(`begin; select ';commit'; ${rename(id)}; commit;`),
  "comments before each statement": inOrder(
    () => "/* a */ start transaction",
    (id) => `-- b\n${rename(id)}`,
    () => "/* c */ END"
  ),
  "a block that has the word begin": inOrder(() => "do $a$ begin perform 1; begin perform 2; end; end $a$", rename),
  "a begin that fails": withClient(async (client, id) => {
    await client.query("begin isolation level none").catch(() => {})
    await client.query(rename(id))
  }),
  "statements that are not awaited one by one": withClient((client, id) =>
    Promise.all(["begin", rename(id), "commit"].map((text) => client.query(text)))
  ),
  "a transaction that has begun without the hook": withClient(async (client, id) => {
    await pg.Client.prototype.query.call(client, `begin; ${rename(id)}`)
    await client.query("commit")
  }),
  "a commit after a nested comment": inOrder(
    () => "begin",
    rename,
    () => "/* a /* b */ c */ commit"
  ),
  "a write before the BEGIN of its text": inOrder(
    (id) => `${rename(id)}; begin`,
    () => "commit"
  ),
  "a cursor in a transaction": committing(async (client, id) => {
    const cursor = new Cursor(`${rename(id)} returning id`)
    assert.strictEqual(client.query(cursor), cursor)
    assert.deepStrictEqual(await cursor.read(10), [{ id }])
  }),
  "COPY in a transaction": committing(async (client, id) => {
    await client.query(`delete from items where id = ${id}`)
    await pipeline(copyOf(id), client.query(copyFrom("copy items from stdin")))
    const copied = client.query(copyTo(`copy (select name from items where id = ${id}) to stdout`))
    assert.strictEqual(await textOf(copied), "copied\n")
  }),
  "a spy": async (pool, id) => {
    const spy = vi.spyOn(pool, "query")
    await pool.query(rename(id))
    assert.strictEqual(spy.mock.calls.length, 1)
    spy.mockRestore()
  },
  "a method that the program has replaced": withClient(async (client, id) => {
    const { query } = client
    client.query = (...parts) => query.apply(client, parts)
    await client.query(rename(id))
    client.query = query
  })
}

const ofPostgresJs: Forms = {
  helpers: (sql, id) => sql`update ${sql("items")} set ${sql({ name: "new" })} where id in ${sql([id])}`,
  "a write in a fragment": (sql, id) =>
    sql`with done as (${sql`delete from items where id = ${id} returning 1`}) select`,
  "a list of fragments": (sql, id) => sql`with done as (${[sql`delete from items`, sql`where id = ${id}`]}) select`,
  "a function in a helper's fragment": async (sql, id) => {
    await sql.unsafe(
      `create function gone(int) returns int language sql as 'delete from items where id = $1 returning 1'`
    )
    await sql`select * from (values ${sql([[sql`gone(${id})`]])}) as a`
  },
  "a function by its identifier, where there are such": (sql, id) =>
    sql`select ${sql.identifier?.("public", "gone") ?? sql("gone")}(${id})`,
  values: (sql, id) => sql`update items set name = 'new' where id = ${id} returning id`.values(),
  execute: (sql, id) => sql.unsafe(rename(id)).execute(),
  catch: (sql, id) => sql.unsafe(rename(id)).catch(assert.fail),
  finally: (sql, id) => sql.unsafe(rename(id)).finally(() => {}),
  forEach: async (sql, id) => {
    const rows: Array<unknown> = []
    await sql.unsafe(`${rename(id)} returning id`).forEach((row) => void rows.push(row))
    assert.deepStrictEqual(rows, [{ id }])
  },
  "a cursor with a callback": (sql, id) => sql.unsafe(`${rename(id)} returning id`).cursor(() => {}),
  "a cursor in a transaction": (sql, id) =>
    sql.begin(async (tx) => {
      const all: Array<unknown> = []
      for await (const rows of tx.unsafe(`${rename(id)} returning id`).cursor()) all.push(...rows)
      assert.deepEqual(all, [{ id }])
    }),
  "COPY in a transaction": (sql, id) =>
    sql.begin(async (tx) => {
      await tx`delete from items where id = ${id}`
      await pipeline(copyOf(id), await tx`copy items from stdin`.writable())
    }),
  "a pipelined transaction": (sql, id) => sql.begin("read write", (tx) => [tx`select 1`, tx.unsafe(rename(id))]),
  "a savepoint as a template": (sql, id) => sql.begin((tx) => tx.savepoint`delete from items where id = ${id}`),
  "a file": (sql, id) => {
    const file = join(tmpdir(), `rename-${process.pid}.sql`)
    writeFileSync(file, rename(id))
    return sql.file(file)
  },
  "a reserved connection": async (sql, id) => {
    const reserved = await sql.reserve()
    await reserved.unsafe(rename(id))
    reserved.release()
  },
  "a batch, where there is one": (sql, id) =>
    sql.batch?.([sql`select 1`, sql`delete from items where id = ${id}`]) ?? sql.unsafe(rename(id))
}

describe.skipIf(!Postgres.isInstalled)("Outbox.driver", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    it.effect("each form of node-postgres waits, on a pool of one connection", () =>
      allWait(
        Effect.flatMap(database, (url) => pgPool(url, { max: 1 })),
        ofPg
      )
    )

    it.effect("a commit that chains waits too, for which the pool needs a second connection", () =>
      allWait(drivers["a Pool of pg"], {
        chain: inOrder(
          () => "begin",
          rename,
          () => "commit and chain",
          () => "rollback"
        )
      })
    )

    for (const [name, transform] of Object.entries({ "no transform": undefined, "camel case": postgres.camel })) {
      it.effect(`each form of postgres.js waits, on one connection with ${name}`, () =>
        allWait(
          Effect.flatMap(database, (url) => postgresJs(url, { max: 1, transform })),
          ofPostgresJs
        )
      )
    }

    it.effect("a pool keeps its type, its members, its events and the identity of its clients", () =>
      withCache(() =>
        Effect.gen(function* () {
          const { driver, raw } = yield* start(Effect.flatMap(database, (url) => pgPool(url, { max: 1 })))
          assert.instanceOf(driver, pg.Pool)
          assert.deepStrictEqual(
            [Outbox.driver(raw), Outbox.driver(driver)].map((one) => one === driver),
            [true, true]
          )
          assert.isTrue(driver.on("remove", () => {}) === driver)
          assert.deepStrictEqual([driver.options.max, driver.totalCount], [1, raw.totalCount])
          yield* promised(async () => {
            const first = await driver.connect()
            assert.instanceOf(first, pg.Client)
            const notified = once(first, "notification")
            await first.query("listen news; notify news, 'hello'")
            assert.strictEqual((await notified)[0].payload, "hello")
            assert.throws(() => first.query(null), TypeError)
            first.release()
            assert.throws(() => first.release(), /already been released/)
            await withClient(async (second) => assert.isTrue(second === first))(driver, 0)
          })
        })
      )
    )

    it.effect(
      "a template of postgres.js is sent only when it is awaited, and its fragments cost a reader no wait",
      () =>
        withCache(() =>
          Effect.gen(function* () {
            const { driver: sql, raw } = yield* start(drivers["postgres.js"])
            yield* fill(1)
            yield* promised(async () => {
              await exec(raw, rename(1))
              const unsent = sql`delete from items`
              assert.isTrue(unsent instanceof Promise)
              const read = (tx) => tx`select ${tx("name")} from items ${tx`where id in ${tx([1, 2])}`} order by id`
              assert.deepStrictEqual([...(await sql.begin(read))], [{ name: "new" }, { name: "old" }])
              await sql`select 1 where ${sql` and `.join?.([sql`true`, null, sql`1 = ${1}`]) ?? sql`true`}`
              assert.strictEqual(await textOf(await sql`copy owners to stdout`.readable()), "1\n")
              assert.instanceOf(await sql`select nothing`.catch((error) => error), sql.PostgresError)
            })
            assert.isTrue(yield* isCached(1))
          })
        )
    )
  })
})
