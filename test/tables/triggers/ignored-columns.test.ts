/** The option `ignoredColumns` in running layers. `ignored-types.test.ts` has the comparison, and `wheres.ts` more audits. */
import { assert, describe, expect, it, layer } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { GhostDB, Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { expectMisses, logOf, missedAfter, readersOf } from "../../outbox/readers.ts"
import {
  count,
  hasLost,
  inTransaction,
  isolated,
  leaveOpen,
  messagesOf,
  ofUsers,
  run,
  serverLayer,
  startIdle,
  track,
  value,
  withSingleWrites
} from "../../outbox/support.ts"
import { findingOf, load } from "../../outbox/whereAudits.ts"
import * as Postgres from "../../support/postgres.ts"

const ignoring = (ignoredColumns: unknown) => Outbox.table("users", { id: "integer" }, { ignoredColumns } as never)

const table = ignoring(["team"])

const readers = readersOf({ all: table.all, first: table.where({ id: 1 }), second: table.where({ id: 2 }) })

const prepare = (...rules: ReadonlyArray<Outbox.Rule>) =>
  Effect.andThen(run("insert into users values (1), (2)"), startIdle([table, ...rules]))

const rename = "update users set name = 'Ann' where id = 1"

const refusalOf = (rule: Outbox.Rule) => Effect.map(Effect.flip(run(Outbox.migration([rule]))), messagesOf)

describe("ignoredColumns", () => {
  it("refuses a column of where, and what is no list of names", () => {
    expect(() => ignoring(["team", "id"])).toThrow(/"id" is declared for where/)
    for (const list of ["team", null, new Set(["team"])]) expect(() => ignoring(list)).toThrow(/is an array of names/)
    for (const name of ["", 1, undefined, "x".repeat(64)])
      expect(() => ignoring([name])).toThrow(/an ignored column is a name/)
  })

  it("has triggers of its own for each set of columns", () => {
    const names = [undefined, [], ["a"], ["a", "b"]].map((list) => ignoring(list).name)
    expect(new Set(names).size).toBe(4)
    expect([Outbox.table("users", { id: "integer" }).name, ignoring(["b", "a", "b"]).name]).toEqual([
      names[0],
      names[3]
    ])
  })
})

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a table with ignored columns", (it) => {
    it.effect("keeps its entries after bookkeeping, and only then", () =>
      Effect.andThen(
        prepare(),
        expectMisses(readers, {
          "update users set team = 'a' where id = 1": "",
          "update users set name = name where id = 1": "",
          "update users set name = 'Bea', team = 'b' where id = 1": "all first",
          "update users set team = 'c'": "all first second"
        })
      ).pipe(withSingleWrites, isolated())
    )

    it.effect("fails the migration for a column that does not exist, or that a virtual one is computed from", () =>
      Effect.gen(function* () {
        expect(yield* refusalOf(ignoring(["Team"]))).toMatch(/the column "Team", which the table "users" lacks.*"team"/)
        // Earlier versions have no virtual columns.
        if (Number(yield* value("current_setting('server_version_num')")) < 180_000) return
        yield* run("alter table users add loud text generated always as (upper(team)) virtual")
        expect(yield* refusalOf(table)).toMatch(/the virtual column "loud"/)
        yield* run(Outbox.migration([ignoring(["team", "loud"]), ignoring(["name"])]))
      }).pipe(isolated())
    )

    it.effect("warns once of a column that has gone, and goes on", () =>
      Effect.gen(function* () {
        const drop = run("alter table users drop team", "drop table if exists absent")
        const ofRunning = yield* logOf(Effect.andThen(prepare(), drop))
        const ofStart = yield* logOf(Effect.scoped(Layer.build(Outbox.layer([table]))))
        for (const log of [ofRunning, ofStart]) expect(log.match(/"users" has no column "team"/g)).toHaveLength(1)
        yield* expectMisses(readers, { [rename]: "all first", "update users set name = name where id = 1": "" })
        assert.isFalse(yield* hasLost)
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("is audited in each place of a join, and for each column of a where", () =>
      Effect.gen(function* () {
        const teams = Outbox.table("teams", { id: "integer" }, { ignoredColumns: ["seen", "visits"] })
        const posts = Outbox.table("posts", { id: "integer" }, { ignoredColumns: ["views"] })
        const postsByAuthor = Outbox.table("posts", { author: "integer" }, { ignoredColumns: ["likes"] })
        yield* Layer.build(GhostDB.audited(Layer.succeed(GhostDB, yield* GhostDB)))
        yield* run(
          "create table teams (id int, seen int, visits int)",
          "create table posts (id int, author int, views int, likes int)"
        )
        yield* Effect.andThen(track, prepare(teams, posts, postsByAuthor))
        const declare = Outbox.reads(table.all, teams.all, posts.where({ id: 1 }), postsByAuthor.where({ author: 1 }))
        const findings = {
          name: "",
          team: "users: ignored team",
          visits: "teams: ignored visits",
          "views, likes": "posts: ignored views"
        }
        for (const [columns, finding] of Object.entries(findings)) {
          const join = run(`select ${columns} from users join teams using (id) join posts using (id)`)
          expect(yield* findingOf(load(declare, join))).toBe(finding)
        }
      }).pipe(isolated())
    )

    const ways = {
      "a single write": withSingleWrites(run(rename)),
      "a tracked transaction": withSingleWrites(inTransaction(run(rename))),
      "a library's transaction": Transactions.around(run(rename))
    }
    for (const [way, write] of Object.entries(ways)) {
      it.effect(`${way} reads its own value, although another writer's unapplied change has stored that first`, () =>
        Effect.gen(function* () {
          yield* prepare()
          const commit = yield* leaveOpen(rename)
          // The layer sees a later transaction end, so the other writer's is no longer a recent one.
          yield* Effect.andThen(run("select txid_current()::text"), Outbox.awaitApplied)
          assert.strictEqual(yield* missedAfter(readers, Effect.andThen(commit, write)), "all first")
        }).pipe(isolated())
      )
    }

    it.effect("lets no writer wait for an earlier transaction's large change", () =>
      Effect.gen(function* () {
        yield* prepare(ofUsers())
        const commit = yield* leaveOpen("insert into users select generate_series(3, 3002)")
        yield* Effect.all([run("select txid_current()::text"), Outbox.awaitApplied, commit])
        assert.strictEqual(yield* missedAfter(readers, ways["a single write"]), "all first")
        assert.strictEqual(yield* count("rule = 'users' and size > 1"), 3)
      }).pipe(isolated())
    )
  })
)
