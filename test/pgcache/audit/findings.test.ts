/** With `audit: true`, each mistake is a defect of its read, and again of the layer's end. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Schema } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { isInstalled } from "../../support/postgres.ts"
import { type Library, libraries } from "../libraries.ts"
import { serverLayer, users } from "../support.ts"
import { listBy, ofUser, on, onEffectSql, posts, select, type Verdict } from "./audited.ts"

const dateOf = (db: Library) =>
  PgCache.query("date", (id: number) => Effect.as(select(db, ofUser)(id), { at: new Date(0) }), {
    args: Schema.Number,
    schema: Schema.Struct({ at: Schema.DateFromString }),
    ttl: "1 hour",
    reads: (id) => [users.where({ id })]
  })

type Mistake = readonly [RegExp, (db: Library) => Effect.Effect<unknown, unknown, PgCache.PgCache>]

/** A test may wrap a pool that production leaves bare. */
const forgottenTable: Mistake = [
  /"list" reads the table posts without declaring that.*PgCache\.reads/,
  (db) => listBy(select(db, "select posts.name from users join posts on author = users.id where users.id = ?"))(1)
]

const ignoredColumn: Mistake = [
  /"list" reads the ignored column views of the table posts/,
  (db) => listBy(select(db, "select views as name from posts where author = ?"), () => [posts.all])(1)
]

const mistakes: Record<string, Mistake> = {
  "an ignored column": ignoredColumn,
  "a mistake in a query inside another": [
    ignoredColumn[0],
    (db) => listBy(() => Effect.as(ignoredColumn[1](db), []), undefined, { name: "outer" })(1)
  ],
  "a declared table that the layer lacks": [
    /"list" cannot be cached, because it reads the table "teams", which the layer lacks/,
    (db) => listBy(select(db, "select name from teams"), () => [PgCache.table("teams").all])(1)
  ],
  "an undeclared table that the layer lacks": [
    /"list" cannot be cached, because it reads the table \S*teams, which the layer lacks/,
    (db) => listBy(select(db, "select users.name from users join teams on teams.name = team where id = ?"))(1)
  ],
  "a user from a closure, also without a schema": [
    /"own" has served a value that differs from a fresh load.*\$\[0\].*closure/,
    (db) => {
      let user = 0
      const own = PgCache.query("own", () => select(db, ofUser)(user))
      return Effect.forEach([1, 2], (id) => {
        user = id
        return own()
      })
    }
  ],
  "a user from a variable in a query with reads": [
    /"own" has served a value that differs from a fresh load/,
    (db) => {
      let user = 0
      const own = PgCache.query("own", () => select(db, ofUser)(user), { reads: () => [users.all] })
      return Effect.forEach([1, 2], (id) => {
        user = id
        return own()
      })
    }
  ],
  "Date.now() in a query without a ttl": [
    /"late" reads the clock by Date/,
    (db) => PgCache.query("late", () => Effect.map(select(db, ofUser)(1), () => Date.now() > 0))()
  ],
  "new Date() in a query without a ttl": [
    /"late" reads the clock by Date/,
    (db) => PgCache.query("late", () => Effect.map(select(db, ofUser)(1), () => new Date() > new Date(0)))()
  ],
  "a missing migration": [
    /"list" cannot be cached, because the schema "ghostdb_log" has no log.*PgCache\.migration/,
    (db) => Effect.andThen(db.run(PgCache.removal([users, posts])), listBy(select(db, ofUser))(1))
  ],
  "a trigger that was disabled just after a read": [
    /"list" cannot be cached, because the triggers of .*users.* are missing, disabled or out of date/,
    (db) => {
      const read = listBy(select(db, ofUser))(1)
      return Effect.all([read, db.run("alter table users disable trigger user"), read])
    }
  ]
}

const isFound = (report: RegExp) => (verdict: Verdict) => {
  assert.match(verdict.ofReads, /GhostDB audit: the PgCache query/)
  assert.match(verdict.ofReads, report)
  assert.match(verdict.ofEnd, report)
}

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("an audit of PgCache", (it) => {
    // Whether this is a finding depends on the drivers that the process has wrapped, so it comes first.
    it.effect("says that it cannot see the statements of an unwrapped pool", () =>
      Effect.map(
        on("Drizzle on pg", (pool) => pool)((db) => listBy(select(db, ofUser))(1)),
        ({ log, ofReads }) => assert.match(ofReads + log, /has (?:sent|shown) no statement.*PgCache\.driver/)
      )
    )

    for (const [name, audited] of Object.entries({ "Effect SQL": onEffectSql, "Drizzle on pg": on("Drizzle on pg") })) {
      for (const [mistake, [report, program]] of Object.entries(mistakes))
        it.effect(`on ${name} finds ${mistake}`, () => Effect.map(audited(program), isFound(report)))
    }

    for (const name of Object.keys(libraries))
      it.effect(`on ${name} finds a table that reads lacks`, () =>
        Effect.map(on(name)(forgottenTable[1]), isFound(forgottenTable[0]))
      )

    it.effect("finds nothing in a wrong reads on Effect SQL, or in a query without one, and restores Date", () => {
      const original = Date
      const bare = (db: Library) => Effect.replicateEffect(PgCache.query("bare", select(db, ofUser))(1), 2)
      return Effect.map(
        onEffectSql((db) => Effect.andThen(forgottenTable[1](db), bare(db))),
        (verdict) => assert.deepStrictEqual([verdict, Date], [{ ofReads: "", ofEnd: "", log: [] }, original])
      )
    })

    for (const name of Object.keys(libraries)) {
      it.effect.each(["a load", "a hit"])(
        `on ${name} finds nothing in what would be %s outside a plain transaction`,
        (kind) =>
          on(name)((db) => {
            const read = listBy(select(db, ofUser))(1)
            return Effect.andThen(
              kind === "a hit" ? read : Effect.void,
              db.untracked(Effect.andThen(db.run("select 1"), read))
            )
          }).pipe(Effect.map((verdict) => assert.deepStrictEqual(verdict, { ofReads: "", ofEnd: "", log: [] })))
      )
    }

    it.effect("raises a finding that a server has caught when the layer closes", () =>
      Effect.map(
        onEffectSql((db) => Effect.exit(ignoredColumn[1](db))),
        ({ ofEnd, ofReads }) => assert.deepStrictEqual([ofReads, ignoredColumn[0].test(ofEnd)], ["", true])
      )
    )

    it.effect("finds nothing in a caller who changes its own Date", () =>
      Effect.map(
        onEffectSql((db) => Effect.map(dateOf(db)(1), ({ at }) => at.setTime(1))),
        ({ ofEnd }) => assert.strictEqual(ofEnd, "")
      )
    )

    it.effect("warns of a query that reads the clock", () =>
      Effect.map(
        onEffectSql((db) => listBy(select(db, `${ofUser} and now() > '2000-01-01'`))(1)),
        ({ log, ofEnd }) => assert.deepStrictEqual([ofEnd, /reads the clock/.test(log.join())], ["", true])
      )
    )
  })
})
