/**
 * A migration installs a function for the layer's queries, whose name has a hash of its definition. Each release must
 * call its own, keep that through another's migration, and work without it.
 */
import { assert, describe, layer } from "@effect/vitest"
import { Effect } from "effect"
import { isolated, notes, run, serverLayer, value } from "../outbox/support.ts"
import * as Postgres from "../support/postgres.ts"
import { migration, schemas, startNode, startProcess } from "./declaredTables.ts"
import { codeSince, recorded, sources } from "./releases.ts"

const records = (await codeSince("0.8.0-c0bb0de")).map((one) => ({ ...one, sql: recorded(one.name, "tables.sql") }))

const current = { name: "the sources", release: sources, sql: migration(sources) }

const functionName = /ghostdb_queries_[0-9a-f]{8}/

const functionIn = (sql: string) => functionName.exec(sql)?.[0]

/** These statements keep the text of each query that deletes a note. */
const logDeletes = [
  "create table deletes (query text)",
  `create function log_delete() returns trigger language plpgsql
    as 'begin insert into public.deletes values (current_query()); return null; end'`,
  `create trigger log_delete after delete on ${notes} for each row execute function log_delete()`
]

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the function for the layer's queries", (it) => {
    describe.each(records)("of $name", (earlier) => {
      for (const migrated of [[earlier], [earlier, current], [current], [current, earlier]]) {
        const order = migrated.map(({ name }) => name).join(" and then ")
        it.effect(`each process calls its own or none, after the migration of ${order}`, () =>
          Effect.gen(function* () {
            yield* run(...schemas.plain, ...migrated.map(({ sql }) => sql), ...logDeletes)
            const installed = migrated.map(({ sql }) => functionIn(sql))
            assert.notInclude(installed, undefined)
            const { address } = yield* startNode
            for (const { name, release, sql } of [earlier, current]) {
              const process = yield* startProcess(release, address)
              yield* process.fill("reader")
              yield* run("delete from deletes", "insert into orgs values (1)")
              yield* process.applyNotes
              assert.deepStrictEqual(yield* process.missingIn("reader"), ["orgs"], name)
              const own = functionIn(sql)
              const called = functionIn(yield* value("select query from deletes"))
              assert.strictEqual(called, installed.includes(own) ? own : undefined, name)
            }
          }).pipe(isolated())
        )
      }
    })
  })
)
