/** The SQL in the outbox's documents is what the migration installs, and what removes it. */
import { readFileSync } from "node:fs"
import { assert, describe, expect, it, layer } from "@effect/vitest"
import { Effect } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../support/postgres.ts"
import { count, isolated, ofUsers, run, serverLayer, value } from "./support.ts"

const migration = Outbox.migration([ofUsers("names")], { schema: "ghostdb" })

const sections = readFileSync(new URL("../../examples/guide/outbox-administration.md", import.meta.url), "utf8").split(
  /^## /m
)

/** The statements of the SQL blocks under a heading of the page for administrators. */
const statementsOf = (heading: string) =>
  [...(sections.find((section) => section.startsWith(heading)) ?? "").matchAll(/^```sql\n(.*?)^```$/gms)]
    .flatMap(([, block = ""]) => block.split(/;$/m))
    .filter((statement) => statement.trim() !== "")

const catalog = Effect.map(
  run(`with own as (select * from pg_class where relnamespace = 'ghostdb'::regnamespace)
    select concat_ws(' ', relname, relkind, reloptions, relacl, pg_get_indexdef(oid)) as line from own
    union all select concat_ws(' ', attnum, attname, atttypid::regtype, attnotnull, attidentity, attstorage, pg_get_expr(adbin, adrelid))
      from own join pg_attribute on attrelid = own.oid and relkind = 'r' left join pg_attrdef on (adrelid, adnum) = (attrelid, attnum)
    union all select concat_ws(' ', pg_get_triggerdef(oid), tgenabled) from pg_trigger
    order by 1`),
  (rows) => rows.map((row) => Reflect.get(row, "line"))
)

it("migration.sql is the statement of Outbox.migration", () =>
  expect(`${migration};\n`).toMatchFileSnapshot("../../src/outbox/install/migration.sql"))

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the outbox's documents", (it) => {
    it.effect("show the table and the triggers that the migration leaves", () =>
      Effect.gen(function* () {
        const installed = yield* Effect.andThen(run(migration), catalog)
        yield* run(
          "drop schema ghostdb cascade",
          "create schema ghostdb",
          "create function ghostdb.ghostdb_note_names() returns trigger language plpgsql as 'begin end'",
          ...statementsOf("The SQL")
        )
        assert.deepStrictEqual(yield* catalog, installed)
      }).pipe(isolated())
    )

    // A removal that an earlier release has printed leaves the function for the layer's queries.
    it.effect.each([Outbox.removal("names"), "drop function ghostdb.ghostdb_note_names cascade"])(
      "remove all of it (%#)",
      (removal) =>
        Effect.gen(function* () {
          yield* run(migration, "insert into users values (1)", removal)
          yield* run(...statementsOf("Remove the outbox"), "insert into users values (2)")
          assert.deepStrictEqual(
            [yield* value("to_regnamespace('ghostdb')"), yield* count("true", "pg_trigger")],
            [null, 0]
          )
        }).pipe(isolated())
    )
  })
)
