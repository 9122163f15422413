/** The SQL in the outbox's documents is the migration, and what removes it. */
import { readFileSync } from "node:fs"
import { assert, describe, expect, it, layer } from "@effect/vitest"
import { Effect } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../../support/postgres.ts"
import { count, isolated, ofUsers, run, serverLayer, value } from "../support.ts"

const migration = Outbox.migration([ofUsers("names")], { schema: "ghostdb" })

const sections = readFileSync(new URL("../../../examples/guide/outbox.md", import.meta.url), "utf8").split(/^## /m)

/** The statements of the SQL blocks under a heading of the outbox's page. */
const statementsOf = (heading: string) =>
  [...(sections.find((section) => section.startsWith(heading)) ?? "").matchAll(/^```sql\n(.*?)^```$/gms)]
    .flatMap(([, block = ""]) => block.split(/;$/m))
    .filter((statement) => statement.trim() !== "")

it("migration.sql is the statement of Outbox.migration", () =>
  expect(`${migration};\n`).toMatchFileSnapshot("../../../src/outbox/install/migration.sql"))

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the outbox's documents", (it) => {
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
