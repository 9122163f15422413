/** The triggers and the log do no harm to programs that do not use the cache: their connections, and their dumps. */
import { assert } from "@effect/vitest"
import { Effect } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import * as Postgres from "../../support/postgres.ts"
import { bare, log, suite, world } from "../log/world.ts"

const names = Array.from({ length: 6 }, (_, at) => `things_${at}`)

const declarations = {
  "by name": names,
  declared: names.map((name) => PgCache.table(name, { id: "integer", org: "integer" }))
}

suite("the log as a guest", (test) => {
  for (const [how, tables] of Object.entries(declarations))
    test(`keeps under half a megabyte in a connection for each written table: ${how}`, function* () {
      const { session, sql } = yield* bare
      // PostgreSQL shows its memory from version 14 on.
      const total = (yield* sql.value("to_regclass('pg_backend_memory_contexts')"))
        ? "select sum(total_bytes)::int from pg_backend_memory_contexts where name <> 'CacheMemoryContext'"
        : "0"
      for (const name of names)
        yield* sql(`create table ${name} (id int primary key, org int, owner int, slug text unique, n int);
          create index on ${name} (org, owner)`)
      const growth = Effect.gen(function* () {
        const [writer, sizes] = [yield* session(), [] as Array<number>]
        for (const name of names) {
          // The sixth run of a statement keeps its plan.
          const writes = `insert into ${name} values (1, 1, 1, 'a', 0); update ${name} set n = 1; delete from ${name};`
          yield* Effect.replicateEffect(writer(writes), 7)
          sizes.push(yield* writer.value(total))
        }
        return (sizes.at(-1)! - sizes[0]!) / (names.length - 1)
      })
      const without = yield* growth
      yield* sql(PgCache.migration(tables))
      assert.isAtMost((yield* growth) - without, 500_000)
    })

  test("is dumped by a role that may read all tables, or has the guide's grant, and read by no other", function* () {
    const { database, port, role, session, sql } = yield* bare
    const [backup, everywhere, other] = [yield* role("backup"), yield* role("everywhere"), yield* role("other")]
    yield* sql(`grant select on all tables in schema public to ${backup}, ${everywhere}, ${other};
      grant select on all sequences in schema public to ${backup}, ${everywhere};
      alter default privileges grant select on tables to ${everywhere}; alter default privileges grant select on sequences to ${everywhere}`)
    yield* Effect.andThen(sql(PgCache.migration(["items"])), sql.bump(1))
    yield* sql(`grant select on all tables in schema ghostdb_log to ${backup};
      grant select on all sequences in schema ghostdb_log to ${backup}`)
    const readers = [backup, everywhere]
    if (yield* sql.value("to_regrole('pg_read_all_data')")) {
      readers.push(yield* role("all"))
      yield* sql(`grant pg_read_all_data to ${readers.at(-1)}`)
    }
    for (const user of readers)
      assert.include(
        yield* Postgres.client("pg_dump", `postgres://${user}@127.0.0.1:${port}/${database}`),
        "ghostdb_log_write"
      )
    const outsider = yield* session(other)
    for (const text of [`table ${log}`, `select ${log}_write('any', null, null, '{}', '{null}', null)`])
      assert.strictEqual((yield* Effect.flip(outsider(text))).code, "42501", text)
  })

  test("uses no type of a writer that has called the shared functions first", function* () {
    const { role, session, sql } = yield* world
    const user = yield* role("writer")
    yield* sql(`grant all on items to ${user}; create index on items (id)`)
    yield* Effect.andThen(sql(PgCache.migration(["items"])), sql(`delete from ${log}`))
    const writer = yield* session(user)
    for (const type of ["text", "jsonb", "bool", "int4"])
      yield* writer(`create domain pg_temp.${type} as pg_catalog.${type} check (false)`)
    const calls = [
      `write('', null, null, '{}', '{}', null)`,
      "compare('', row(array[array[row(1)]], array[array[row(1)]]))"
    ]
    for (const call of calls) yield* Effect.ignore(writer(`select ${log}_${call}`))
    yield* writer.bump(1)
    assert.deepStrictEqual([yield* sql.count(`${log} where data ? ''`), writer.notices], [1, []])
  })
})
