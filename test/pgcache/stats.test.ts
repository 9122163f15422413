/** `PgCache.stats` says what ends a query's entries, and its list of queries is bounded. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Metric } from "effect"
import type { SqlClient } from "effect/sql"
import * as PgCache from "effect-ghostdb/PgCache"
import { inOwnProcess } from "../support/inOwnProcess.ts"
import { isInstalled } from "../support/postgres.ts"
import { withPlanning } from "../support/withLimits.ts"
import { lastStats, withSql } from "./bare.ts"
import { inLayer, ofUser } from "./queries.ts"
import { isolated, run, serverLayer, start, users } from "./support.ts"

const teams = PgCache.table("teams", { code: "text" })

/** Two ways to read the user 1 and their team. */
const loads = {
  "two statements": withSql((sql) =>
    Effect.all([sql`select name from users where id = 1`, sql`select title from teams where code = 'a'`])
  ),
  "a join": withSql((sql) => sql`select name, title from users join teams on code = team where id = 1`)
}

const writes = {
  user: "update users set name = name || '!' where id = 1",
  team: "update teams set title = title || '!' where code = 'a'",
  otherTeam: "update teams set title = title || '!' where code = 'b'"
}

/** Reads a new query. Its result reads that again after each of some writes, and gives the query's numbers. */
const watching = Effect.fnUntraced(function* (
  name: string,
  load: Effect.Effect<unknown, unknown, SqlClient.SqlClient>
) {
  yield* run(
    "create table teams (code text primary key, title text)",
    "insert into teams values ('a', 'A'), ('b', 'B')",
    PgCache.migration([teams])
  )
  const inProcess = yield* start(PgCache.layer([users, teams]))
  const read = inProcess(PgCache.query(name, () => load, { ttl: "1 hour" })())
  yield* read
  return (...statements: ReadonlyArray<string>) =>
    Effect.andThen(
      Effect.forEach(statements, (statement) => Effect.andThen(run(statement), read)),
      inProcess(lastStats)
    )
})

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("the numbers of each query", (it) => {
    for (const [way, load] of Object.entries(loads)) {
      it.effect(`name the table of ${way} that has ended the most entries, and not the first or the last`, () =>
        Effect.gen(function* () {
          const after = yield* watching(way, load)
          const { otherTeam, team, user } = writes
          assert.include(yield* after(), { loads: 1, endedBy: undefined })
          assert.include(yield* after(team), { loads: 2, endedBy: "teams" })
          assert.include(yield* after(user, user), { loads: 4, endedBy: "users" })
          assert.include(yield* after(otherTeam, otherTeam), { loads: 4, endedBy: "users" })
          assert.include(yield* after(team, team, team, user), { loads: 8, endedBy: "teams" })
        }).pipe(isolated)
      )
    }

    it.effect("name a joined table as a whole after a probe without an answer, until another narrows it", () =>
      Effect.gen(function* () {
        const after = yield* watching("probed", loads["a join"])
        const unanswered = Effect.scoped(Effect.andThen(withPlanning({ wait: 0 }), after(writes.otherTeam)))
        assert.deepInclude(yield* unanswered, { loads: 2, wholeTables: ["teams"] })
        assert.deepInclude(yield* after(writes.otherTeam), { loads: 2, wholeTables: [] })
      }).pipe(isolated)
    )

    it.effect("have 500 names, and one row for thousands of others", () =>
      inLayer(() =>
        Effect.gen(function* () {
          const reads = inOwnProcess(() =>
            Array.from({ length: 2500 }, (_, at) =>
              PgCache.query(`query ${at}`, () => Effect.succeed("Ada"), ofUser)(1)
            )
          )
          // Concurrent reads share their confirmations.
          yield* Effect.replicateEffect(Effect.all(reads, { concurrency: 250, discard: true }), 2)
          const { hits, loads, queries } = yield* PgCache.stats
          assert.deepStrictEqual([hits, loads, queries.length], [2500, 2500, 501])
          assert.include(queries.at(-1), { query: "other", hits: 2000, loads: 2000 })
        })
      ).pipe(Effect.provideService(Metric.MetricRegistry, new Map()), isolated)
    )
  })
})
