/** Plans and key lookups work where a session is not the application's own. */

import { assert, it } from "@effect/vitest"
import { PGlite } from "@electric-sql/pglite"
import { Effect } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import * as ReadGroups from "../../../src/core/backend/ReadGroups.ts"
import type { Source } from "../../../src/tables/derive/Derive.ts"
import { pool } from "../../pgcache/log/world.ts"
import { Server, start } from "../../pgcache/support.ts"
import * as PgBouncer from "../../support/pgBouncer.ts"
import { base, open, processOn, rename, suite, wholeOf } from "./support.ts"

const text = "select name from todos join users on users.id = author where org = $1"

it.live("PGlite plans, and looks keys up", () =>
  Effect.gen(function* () {
    const db = yield* Effect.acquireRelease(
      Effect.promise(() => PGlite.create()),
      (db) => Effect.promise(() => db.close())
    )
    yield* Effect.promise(() => db.exec(base + PgCache.migration(["users", "todos"])))
    const inside = yield* start(PgCache.layer(["users", "todos"], { driver: db }))
    const { log } = (yield* inside(Effect.service(PgCache.PgCache))).cache
    assert(log !== undefined && (yield* log.confirmations.after(ReadGroups.tick())))
    const source: Source = {
      typeOf: () => 0,
      run: (text, values) =>
        Effect.promise(async () => (await db.query<{ answer: string }>(text, [...values])).rows[0]!.answer)
    }
    const derived = yield* log.deriver.begin()([{ source, text, parameters: [3], settings: [] }])
    assert.deepStrictEqual(
      [derived.refusal, wholeOf(derived), derived.rows.map(({ table }) => table).sort()],
      [undefined, [], ['"todos"', '"users"']]
    )
  })
)

suite("behind PgBouncer in transaction mode", (test) =>
  test(
    "plans leave nothing on the server's connections",
    function* () {
      const t = yield* open()
      const { port } = yield* PgBouncer.before(yield* Server)
      const process = yield* processOn(t, ["users", "todos"], yield* pool(port, t.database, { max: 6 }))
      const read = (at: number) => process.read(`${text} and ${at} > 0`, [3])
      const reads = yield* Effect.forEach([1, 2, 3, 4, 5, 6], read, { concurrency: "unbounded" })
      const kept = Effect.forEach(reads, ({ isKept }) => isKept)
      assert.notInclude(yield* Effect.andThen(t.sql(rename(2)), kept), false)
      assert.notInclude(yield* Effect.andThen(t.sql(rename(1)), kept), true)
      const state = process.fresh(
        "select count(*)::int, current_setting('enable_hashjoin') from pg_prepared_statements"
      )
      for (const rows of yield* Effect.replicateEffect(state, 6, { concurrency: 6 }))
        assert.deepStrictEqual(rows, [[0, "on"]])
    },
    PgBouncer.isInstalled
  ))
