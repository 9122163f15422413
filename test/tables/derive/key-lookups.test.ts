/** A key lookup reads hardly more rows than its statement, and a page mostly needs none. */
import { assert } from "@effect/vitest"
import { Effect } from "effect"
import { SqlClient } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"
import * as KeyLookup from "../../../src/tables/derive/KeyLookup.ts"
import { pool } from "../../pgcache/log/world.ts"
import { connect, Server, start } from "../../pgcache/support.ts"
import { changing } from "../../support/withLimits.ts"
import { open, rename, suite } from "./support.ts"

/** The rooms 1 to 3 have 1,500, 900 and 50 messages, all by the user 1. */
const schema = `create table messages (sent int primary key, room int, author int, kind int, code int, body text);
  create index on messages (room, sent); create index on messages (code, kind); create index on users (name);
  insert into messages select n, 1 + (n > 1500)::int + (n > 2400)::int, 1, n, 1, 'Hi' from generate_series(1, 2450) as n; analyze;`

const tables = ["users", "messages"]

const world = Effect.gen(function* () {
  const t = yield* open(schema, tables)
  const lookups = () => t.calls.filter(([, statement]) => statement === "{}")
  /** How many messages PostgreSQL reads for the last key lookup. */
  const rowsRead = Effect.promise(async () => {
    const client = await t.app.connect()
    const count = async () =>
      (
        await client.query(
          "select (seq_tup_read + idx_tup_fetch)::int as n from pg_stat_xact_user_tables where relname = 'messages'"
        )
      ).rows[0].n
    await client.query("begin; set local enable_seqscan = off")
    const before = await count()
    await client.query(JSON.parse(lookups().at(-1)?.[2] ?? "")[0])
    const rows: number = (await count()) - before
    await client.query("rollback").finally(() => client.release())
    return rows
  })
  return { ...t, lookups, rowsRead }
})

const joined = "from messages join users on users.id = author"

const page = (columns: string) => `select ${columns} ${joined} where room = $1 order by sent desc limit 20`

suite("a key lookup", (test) => {
  test("that has overflowed is not repeated for its values until a pause has passed", function* () {
    const t = yield* world
    const count = `select count(name), max(name) ${joined} where room = $1`
    for (const defers of [true, false, true]) {
      const read = yield* t.read(count, [1], { defers })
      yield* t.sql(rename(1))
      assert.isFalse(yield* read.isKept)
    }
    yield* t.read(`select min(name) ${joined} where room = $1`, [1])
    assert.lengthOf(t.lookups(), 1)
    yield* t.check(count, [2], rename(2), rename(1))

    yield* changing(KeyLookup.limits, { pause: 0 })
    yield* t.sql("update messages set room = 4 where room = 1")
    assert.deepStrictEqual((yield* t.read(count, [4])).whole, ['"users"'])
    yield* t.sql("delete from messages where sent <= 1000")
    yield* t.check(count, [4], rename(2), rename(1))
  })

  test("uses all columns of an index", function* () {
    const t = yield* world
    yield* t.check(`select name ${joined} where code = $1 and kind = $2`, [1, 7], rename(2), rename(1))
    assert.isBelow(yield* t.rowsRead, 5)
  })

  test("reads no more than its limit by a weak index, and filters only those rows", function* () {
    const t = yield* world
    const text = `select name ${joined} where room = $1 and kind = $2`
    assert.deepStrictEqual((yield* t.check(text, [1, 1400], undefined, rename(1))).whole, ['"users"'])
    assert.isBelow(yield* t.rowsRead, 1010)
    yield* t.sql("update messages set author = 2 where sent = 2402")
    yield* t.check(text, [3, 2401], rename(2), rename(1))
  })

  test("does not go on from a step that has overflowed", function* () {
    const t = yield* world
    yield* t.sql(
      "update messages set author = 2 where sent = 1400; update messages set code = 2, author = 3 where sent = 2450"
    )
    const text = `select name from messages m join messages other on other.code = m.author join users on users.id = other.author
      where m.room = $1 and m.author > 1`
    yield* t.sql("update messages set author = 9 where room = 1 and author = 1")
    yield* t.check(text, [1], undefined, rename(3))
  })

  test("reads only a few pages of the rows that an index gives in order", function* () {
    const t = yield* world
    yield* t.check(page("body, name"), [2], undefined, rename(1))
    assert.isBelow(yield* t.rowsRead, 210)
    yield* t.check(page("body, name"), [3], rename(2), rename(1))
    // This statement reads all rows of its room itself.
    yield* t.check(page("body, name").replace("by sent", "by body, sent"), [2], rename(2), rename(1))
  })
})

suite("a page", (test) => {
  test("with an inner join depends on the columns that it only shows in its own rows alone", function* () {
    const t = yield* world
    for (const columns of ["author, name", "users.id, name"])
      yield* t.check(page(columns), [1], rename(2), rename(1), { defers: true })
    assert.isEmpty(t.lookups())
    yield* t.sql("update messages set author = 9 where sent = 1500; update messages set author = 2 where sent = 1499")
    yield* t.check(page("author, name"), [1], rename(3), "insert into users values (9, 'Di')", { defers: true })
    const filtered = page("author, name").replace("where", "where name not like 'Bob%' and")
    yield* t.check(filtered, [1], undefined, "update users set name = 'Ed' where id = 2", { defers: true })
  })

  test("names its own rows by their key, if they are joined by a column that many share", function* () {
    const t = yield* open(
      `create table notes (code int unique, author int, rank int, body text); create index on notes (author);
      insert into notes values (1, 1, 1, ''), (null, 1, 2, ''), (3, 1, 3, '')`,
      ["users", "todos", "notes"]
    )
    const edit = (rank: number) => `update notes set body = body || '!' where rank = ${rank}`
    const text = `select code, notes.author, body from notes join todos on todos.author = notes.author
      where org = $1 order by rank limit 2`
    for (const rank of [1, 2]) yield* t.check(text, [3], edit(3), edit(rank), { defers: true })
  })

  test("needs no key lookup if its sort column is not selected, unless two of its columns have one name", function* () {
    const t = yield* open(schema, tables)
    const client = Effect.provideService(SqlClient.SqlClient, yield* connect(yield* Server, t.database))
    const app = PgCache.driver(yield* pool(t.port, t.database))
    const inside = yield* client(start(PgCache.layer(tables)))
    const ways = {
      "Effect SQL": (text: string) => SqlClient.SqlClient.use((sql) => sql.unsafe(text)),
      pg: (text: string) => Effect.promise(async () => (await app.query(text)).rows),
      arrays: (text: string) => Effect.promise(async () => (await app.query({ text, rowMode: "array" })).rows)
    }
    const rest = "from messages left join users on users.id = author where room = 1 order by sent desc, kind limit 20"
    for (const [way, select] of Object.entries(ways)) {
      const query = PgCache.query(
        way,
        (columns: string): Effect.Effect<unknown, unknown, SqlClient.SqlClient> => select(`select ${columns} ${rest}`)
      )
      const read = (columns: string) => client(inside(query(columns)))
      const loads = inside(Effect.map(PgCache.stats, ({ loads }) => loads))
      yield* read("body, author, name")
      const before = yield* loads
      yield* Effect.andThen(t.sql(rename(2)), read("body, author, name"))
      assert.strictEqual(yield* loads, before, way)
      for (const columns of ["body, author, name", "body as a, room as a, author, sent, name, kind"]) {
        const old = yield* read(columns)
        assert.notDeepEqual(yield* Effect.andThen(t.sql(rename(1)), read(columns)), old, `${way}: ${columns}`)
      }
    }
  })
})
