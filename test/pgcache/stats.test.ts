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

    it.effect("name a joined table as a whole after a key lookup without an answer, until another narrows it", () =>
      Effect.gen(function* () {
        const after = yield* watching("lookups", loads["a join"])
        const unanswered = Effect.scoped(Effect.andThen(withPlanning({ wait: 0 }), after(writes.otherTeam)))
        assert.deepInclude(yield* unanswered, { loads: 2, wholeTables: ["teams"] })
        assert.deepInclude(yield* after(writes.otherTeam), { loads: 2, wholeTables: [] })
      }).pipe(isolated)
    )

    it.effect("say by which columns each table is narrowed, or why it counts as a whole", () =>
      Effect.gen(function* () {
        yield* run(
          "create table people (id int primary key, org int, login text, city text, unique (org, login))",
          "create table notes (id int primary key, author int, room int)",
          "create index on notes (room)",
          "insert into notes select n, 1, n / 2000 from generate_series(1, 2000) as n",
          "create function total() returns bigint language plpgsql stable as 'begin return (select count(*) from people); end'",
          PgCache.migration(["people", "notes"])
        )
        const inProcess = yield* start(PgCache.layer(["people", "notes"]))
        const joined = "select city from notes join people on people.id = author where"
        const cases: ReadonlyArray<readonly [text: string, people: string, notes?: string]> = [
          ["select id from people where org = 1 and login = 'a'", "by org and login"],
          [
            "select id from people where city = 'a'",
            "all rows, because its column city is neither indexed nor declared"
          ],
          [
            "select id from people where lower(login) = 'a'",
            "all rows, because no equality compares a bare integer, UUID or text column"
          ],
          ["select id from people where org = 1 or id > 5", "all rows, because a branch of an OR does not narrow it"],
          ["select total()", "all rows, because a function reads it"],
          [`${joined} room = 1`, "by id", "by room"],
          [`${joined} room = 0`, "all rows, because its join has too many rows", "by room"],
          [
            `${joined} room = 0 and login = 'a'`,
            "by id and login, but not always, because its join has too many rows",
            "by room"
          ],
          [
            "select city from notes left join people on people.id = author",
            "all rows, because it is joined to all rows of notes",
            "all rows, because no equality compares a bare integer, UUID or text column"
          ]
        ]
        for (const [at, [text, people, notes]] of cases.entries()) {
          const read = inProcess(PgCache.query(`cause ${at}`, () => withSql((sql) => sql.unsafe(text)))())
          yield* Effect.all([read, run(`insert into people values (${10 + at}, ${10 + at}, 'a')`), read])
          assert.deepStrictEqual((yield* inProcess(lastStats)).dependsOn, { people, ...(notes && { notes }) }, text)
        }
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
