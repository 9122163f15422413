/** An extension's setting may change a result, as PostgreSQL's own do. The application's settings look the same. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect } from "effect"
import { SqlClient } from "effect/sql"
import { bare, inWorld, isHit, lastStats, withSql } from "../../pgcache/bare.ts"
import { run, serverLayer } from "../../pgcache/support.ts"
import { isInstalled } from "../../support/postgres.ts"

const similar = (name: string) =>
  withSql((sql) => Effect.map(sql`select name from users where name % ${name}`, ({ length }) => length))

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a setting with a dot", (it) => {
    const test = (title: string, body: Parameters<typeof inWorld>[0]) => it.effect(title, inWorld(body))

    for (const change of [
      "set pg_trgm.similarity_threshold = 0.9",
      'set session "PG_TRGM".similarity_threshold to 0.9',
      "select set_config('pg_trgm.similarity_threshold', '0.9', false)",
      "do 'begin set pg_trgm.similarity_threshold = 0.9; end'",
      "set plpgsql.variable_conflict = use_column",
      // No connection has loaded this extension, and the next prefix is that of a kind of index.
      "set isn.weak = on",
      "set nearest.probes = 2"
    ]) {
      test(`ends the results of its pool after ${change}`, function* () {
        yield* Effect.forEach(["pg_trgm", "isn"], (name) => run(`create extension ${name}`))
        yield* run("create access method nearest type index handler gisthandler")
        const query = bare(similar)
        yield* Effect.all([query("Adam"), query("Adam")])
        assert.isTrue(yield* isHit(query("Adam")))
        yield* run(change)
        assert.deepStrictEqual([yield* isHit(query("Adam")), yield* isHit(query("Adam"))], [false, false])
        assert.strictEqual((yield* lastStats).notStored.session, 2)
      })
    }

    test("counts if it was made before the first load", function* () {
      yield* Effect.all([run("create extension pg_trgm"), run("set pg_trgm.similarity_threshold = 0.9")])
      const query = bare(similar)
      yield* Effect.all([query("Adam"), query("Adam"), query("Adam")])
      assert.strictEqual((yield* lastStats).hits, 0)
    })

    test("is cached for each value that a load's own transaction gives it", function* () {
      yield* run("create extension pg_trgm")
      const sql = yield* SqlClient.SqlClient
      const query = bare((threshold: number) =>
        sql.withTransaction(
          Effect.andThen(run(`set local pg_trgm.similarity_threshold = ${threshold}`), similar("Adam"))
        )
      )
      const both = Effect.forEach([0.1, 0.9], (threshold) => query(threshold))
      assert.deepStrictEqual([yield* both, yield* both, yield* both].flat(), [1, 0, 1, 0, 1, 0])
      assert.deepStrictEqual([yield* isHit(query(0.1)), yield* isHit(query(0.9))], [true, true])
    })

    test("costs no hit if it is the application's own, or only concerns logs", function* () {
      yield* Effect.forEach(["pg_trgm", "pg_stat_statements"], (name) => run(`create extension ${name}`))
      const query = bare(similar)
      yield* Effect.all([query("Adam"), query("Adam")])
      for (const name of ["app.user", "request.jwt.claims", "trgm.mine", "pg_stat_statements.track"]) {
        yield* run(`select set_config('${name}', 'all', false)`)
        assert.isTrue(yield* isHit(query("Adam")), name)
      }
    })
  })
})
