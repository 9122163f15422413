/** With `ignoredColumns`, every real change leaves a record, whatever its type, and no comparison fails a write. */
import { describe, expect, it, layer } from "@effect/vitest"
import { Effect } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import { notes, serverLayer } from "../../outbox/support.ts"
import * as Postgres from "../../support/postgres.ts"
import * as Drivers from "../driver/support.ts"

/** A text that PostgreSQL cannot compress, of 32 bytes for each part. */
const noise = (parts: number) => `(select string_agg(md5(n::text), '') from generate_series(1, ${parts}) as n)`

/** Each type has two values that are easily confused: they are equal, or print alike, or the type has no equality. */
const types: ReadonlyArray<readonly [type: string, one: string, other: string]> = [
  ["bool", "true", "false"],
  ["bigint", "9007199254740992", "9007199254740993"],
  ["numeric", "1.0", "1.00"],
  ["float8", "'0'", "'-0'"],
  ["float8", "0.3", "0.30000000000000004"],
  ["float4", "'NaN'", "'Infinity'"],
  ["money", "1.01", "1.02"],
  ["text", "''", "' '"],
  ["text", `${noise(1000)} || 'a'`, `${noise(1000)} || 'b'`],
  ["text", "repeat('a', 100000)", "repeat('a', 99999) || 'b'"],
  ["bpchar", "'a'", "'a '"],
  ["name", "'a'", "'A'"],
  ["bytea", "'\\x00'", "'\\x0000'"],
  ["varbit", "'10'", "'100'"],
  ["uuid", "md5('a')::uuid", "md5('b')::uuid"],
  ["json", `'{"a":1}'`, `'{"a": 1}'`],
  ["json", `'"\\u0000"'`, `'"\\u0000 "'`],
  ["jsonb", "'[1.0]'", "'[1.00]'"],
  ["jsonb", "'null'", `'"null"'`],
  ["interval", "'1 day'", "'24 hours'"],
  // In the session's zone and style, both print as 01:30 MSK.
  ["timestamptz", "'2014-10-25 21:30Z'", "'2014-10-25 22:30Z'"],
  ["timetz", "'12:00+01'", "'11:00+00'"],
  ["int[]", "'{1,2}'", "'[0:1]={1,2}'"],
  ["json[]", "array['[]'::json]", "array['[ ]'::json]"],
  ["point", "'(1,1)'", "'(1,1.0000001)'"],
  ["box", "'(0,0),(1,4)'", "'(0,0),(2,2)'"],
  ["numrange", "'[1.0,2)'", "'[1.00,2)'"],
  ["inet", "'127.0.0.1'", "'127.0.0.1/8'"],
  ["tsvector", "'a:1'", "'a:2'"],
  ["mood", "'glad'", "'sad'"],
  ["pair", "row(null, null)", "row(null, 'null')"],
  ["positive", "1.0", "1.00"]
]

/** The statements that make a table `t`. Inheritance has row triggers, and a partition's columns have other positions. */
const layouts: Readonly<Record<string, (columns: string) => string>> = {
  "a plain table": (columns) => `create table t (gone int, ${columns}); alter table t drop gone`,
  "a table with a child": (columns) => `create table t (${columns}); create table child () inherits (t)`,
  "a partitioned table": (columns) => `create table t (gone int, ${columns}) partition by list (id);
    alter table t drop gone; create table rest partition of t default; create table ninth partition of t for values in (9)`
}

/** A statement, and whether it must leave a record. One without an answer only prepares the next. */
type Step = readonly [statement: string, isNoted?: boolean]

interface Case {
  readonly columns: string
  readonly ignoredColumns: ReadonlyArray<string> | undefined
  readonly steps: ReadonlyArray<Step>
  /** The only layout that the case is for. */
  readonly layout?: string
}

const set = (assignments: string, isNoted: boolean): Step => [`update t set ${assignments} where id = 1`, isNoted]

const upsert = (column: string, value: string, isNoted: boolean): Step => [
  `insert into t (id, ${column}) values (1, ${value}) on conflict (id) do update set ${column} = excluded.${column}`,
  isNoted
]

const cases: Readonly<Record<string, Case>> = {
  "column types and kinds of update": {
    columns: types.map(([type], at) => `c${at} ${type}, i${at} ${type}`).join(),
    ignoredColumns: types.map((_, at) => `i${at}`),
    steps: types.flatMap(([, one, other], at): ReadonlyArray<Step> => {
      const [column, ignored] = [`c${at}`, `i${at}`]
      return [
        set(`${column} = null`, false),
        set(`${column} = ${one}`, true),
        set(`${column} = ${one}`, false),
        set(`${ignored} = ${one}`, false),
        set(`${column} = ${other}, ${ignored} = ${other}`, true),
        upsert(column, other, false),
        upsert(ignored, one, false),
        upsert(column, one, true),
        [`update t set ${column} = ${one}`, true],
        set(`${column} = null`, true)
      ]
    })
  },
  "no option": { columns: "n int", ignoredColumns: undefined, steps: [set("n = n", true)] },
  "an empty list": {
    columns: "n int",
    ignoredColumns: [],
    steps: [
      set("n = n", false),
      set("n = 1", true),
      ["update t set n = 2 where false", false],
      ["with one as (update t set n = n where id = 1) update t set n = 5 where id = 2", true],
      set("id = 9", true),
      ["insert into t values (3)", true],
      ["delete from t where id = 3", true],
      ["truncate t", true]
    ]
  },
  "names of the function's own, and odd ones": {
    columns: `old_row int, "new" int, pair int, list int, "it's ""100%"" \\" int, seen required default 0`,
    ignoredColumns: ["new", `it's "100%" \\`, "seen"],
    steps: [
      set(`"new" = 1, "it's ""100%"" \\" = 1, seen = 1`, false),
      ...["old_row", "pair", "list"].map((column) => set(`${column} = 1`, true))
    ]
  },
  "a stored column that is computed from an ignored one": {
    layout: "a plain table",
    columns: "seen int default 0, is_new bool generated always as (seen < 10) stored",
    ignoredColumns: ["seen"],
    steps: [set("seen = 1", false), set("seen = 10", true)]
  },
  "columns that change after the migration, in a session that has its plans": {
    columns: "n int, m int, seen int, hits int",
    ignoredColumns: ["seen", "hits"],
    steps: [
      set("seen = 1", false),
      ["alter table t add later int default 5, drop m"],
      set("later = null", true),
      ["update t set later = 5 where id = 2", false],
      ["alter table t rename seen to shown"],
      set("shown = 2", true),
      set("hits = 1", false),
      ["alter table t alter hits type bigint, alter n type text"],
      set("n = 'a'", true)
    ]
  },
  // A row trigger counts each update as a change until its session ends, or the migration has run again.
  "an ignored column that gets another type": {
    layout: "a plain table",
    columns: "n int, hits int",
    ignoredColumns: ["hits"],
    steps: [
      set("hits = 1", false),
      ["alter table t alter hits type bigint"],
      set("hits = 2", false),
      set("n = 1", true)
    ]
  },
  "wide rows": {
    columns: `seen int, body text, copy text, ${Array.from({ length: 300 }, (_, at) => `c${at} int`)}`,
    ignoredColumns: ["seen"],
    steps: [
      set(`body = ${noise(8000)}`, true),
      set("seen = 1", false),
      set("c299 = 1", true),
      set("copy = body", true),
      set("seen = 2", true)
    ]
  }
}

const firstValue = async (driver: object, query: string) =>
  Object.values((await Object(driver).query(query)).rows[0])[0]

const prepare = async (driver: object, table: string, ignoredColumns: Case["ignoredColumns"]) => {
  await Drivers.exec(
    driver,
    `create type mood as enum ('glad', 'sad'); create type pair as (a int, b json);
    create domain positive as numeric check (value > 0); create domain required as int not null;
    ${table}; insert into t (id) values (1), (2);
    set extra_float_digits = -15; set timezone = 'Europe/Moscow'; set datestyle = 'SQL'`
  )
  await Drivers.exec(driver, Outbox.migration([Outbox.table("t", { id: "integer" }, { ignoredColumns })]))
}

const meets =
  (layout: (columns: string) => string, { columns, ignoredColumns, steps }: Case) =>
  (driver: object) =>
    Drivers.promised(async () => {
      await prepare(driver, layout(`id int primary key, ${columns}`), ignoredColumns)
      const found: Array<Step> = []
      for (const [statement, isNoted] of steps) {
        await Drivers.exec(driver, `delete from ${notes}; ${statement}`)
        const hasNote = await firstValue(driver, `select exists (table ${notes})`)
        found.push(isNoted === undefined ? [statement] : [statement, hasNote === true])
      }
      expect(found).toEqual(steps)
      expect(await firstValue(driver, `select is_called from ${notes}_last_loss`)).toBe(false)
    })

const cells = Object.entries(layouts).flatMap(([kind, layout]) =>
  Object.entries(cases)
    .filter(([, one]) => (one.layout ?? kind) === kind)
    .map(([name, one]) => [`${kind}: ${name}`, meets(layout, one)] as const)
)

describe("on PGlite", () => {
  for (const [title, test] of cells) it.live(title, () => Effect.flatMap(Drivers.pglite, test))
})

describe.skipIf(!Postgres.isInstalled)("on PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })((it) => {
    const connect = Drivers.drivers["a Client of pg"]
    for (const [title, test] of cells) it.effect(title, () => Effect.scoped(Effect.flatMap(connect, test)))

    for (const [kind, layout] of Object.entries(layouts)) {
      it.effect(`${kind}: the trigger reads no page of a large value`, () =>
        Effect.flatMap(connect, (driver) =>
          Drivers.promised(async () => {
            await prepare(driver, layout("id int primary key, seen int, body text"), ["seen"])
            const pages = `select sum(pg_stat_get_xact_blocks_fetched(reltoastrelid))::int from pg_class
              where relnamespace = 'public'::regnamespace`
            await driver.query(`begin; update t set body = ${noise(100_000)} where id = 1`)
            const before = await firstValue(driver, pages)
            expect(before).toBeGreaterThan(300)
            await driver.query("update t set seen = 1 where id = 1")
            expect(await firstValue(driver, pages)).toBe(before)
          })
        ).pipe(Effect.scoped)
      )
    }
  })
)
