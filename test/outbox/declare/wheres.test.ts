/** The outbox adds the rows of a load's statements, so a wrong `where` leaves no old value, and its audit reports none. */
import { describe, expect, layer } from "@effect/vitest"
import { Effect, Layer, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../../support/postgres.ts"
import * as Drivers from "../../tables/driver/support.ts"
import { inTransaction, isolated, run, serverLayer, startIdle, track } from "../support.ts"
import { meetsTable, patience, reportOf, storeOf, withDriver } from "../whereAudits.ts"
import { people, type Row, type Statement, schema, tables, todos } from "./wheres.ts"

const query = (...[text, ...parameters]: Statement) =>
  Effect.flatMap(SqlClient.SqlClient, (sql) => sql.unsafe<Row>(text, parameters))

const switchOn = Effect.flatMap(GhostDB, (db) => Layer.build(GhostDB.audited(Layer.succeed(GhostDB, db))))

const author = "select name from todos join people on people.id = author where todos.id = 2"

describe.skipIf(!Postgres.isInstalled)("the rows of a load", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    type Test = Parameters<ReturnType<typeof isolated>>[0]
    // With one connection, a plan that waited for the load's own would never come.
    const test = (title: string, body: Test) =>
      it.effect(
        title,
        () =>
          isolated({ pool: { maxConnections: 1 } })(
            Effect.all([run(...schema.split(/;\n/)), track, startIdle(tables), body])
          ),
        patience
      )

    test(
      "kinds of query and kinds of mistake, on Effect's SqlClient",
      Effect.andThen(
        switchOn,
        meetsTable((statements) =>
          Effect.map(inTransaction(Effect.forEach(statements, (one) => query(...one))), (all) => all.at(-1) ?? [])
        )
      )
    )

    test(
      "a forgotten table and a wrong where leave no old value, unless the store opts out or declares nothing",
      Effect.gen(function* () {
        const name = Effect.map(query(author), ([row]) => String(row?.name))
        const wrong = Effect.andThen(Outbox.reads(todos.where({ id: 3 })), name)
        const reads = Effect.all([
          storeOf().getOrElse(1, wrong),
          storeOf({ audit: { tables: false } }).getOrElse(1, wrong),
          storeOf().getOrElse(1, name)
        ])
        const after = (write: string) => Effect.andThen(inTransaction(run(write)), reads)
        yield* Effect.andThen(reads, reads)
        expect(yield* after("update people set name = 'Ann' where id = 29")).toEqual(["Ann", "person 29", "person 29"])
        expect(yield* after("update todos set author = 1 where id = 2")).toEqual(["person 1", "person 29", "person 29"])
      })
    )

    test(
      "a table that is named as a whole gets no further tag, and a forgotten one behind it gets its own",
      Effect.gen(function* () {
        const titles = GhostDB.store("title", Schema.String, { key: Schema.Number, ttl: "1 hour" })
        const title = query(`select name || title as text from todos join people on people.id = author
          join teams on teams.id = team where todos.id = 2`)
        const read = titles.getOrElse(
          1,
          Effect.andThen(
            Outbox.reads(todos.all, people.all),
            Effect.map(title, ([row]) => String(row?.text))
          )
        )
        yield* Effect.all([read, read, GhostDB.awaitIdle])
        const entry = JSON.stringify(yield* GhostDB.get("title:1"))
        expect(entry).toContain("outbox-table:teams")
        expect(entry).not.toMatch(/outbox-table:(todos|people)\//)
        const after = (write: string) => Effect.andThen(inTransaction(run(write)), read)
        expect(yield* after("update people set name = 'Ann' where id = 29")).toBe("Annteam 29")
        expect(yield* after("update teams set title = ' of us' where id = 29")).toBe("Ann of us")
      })
    )

    it.effect("a wrong where leaves no old value on a wrapped driver", () =>
      withDriver(Drivers.drivers["a Pool of pg"], (pool) =>
        Effect.gen(function* () {
          const name = Effect.promise(async () => String((await pool.query(author)).rows[0].name))
          const read = storeOf().getOrElse(
            1,
            Effect.andThen(Outbox.reads(todos.where({ id: 3 }), people.where({ id: 3 })), name)
          )
          expect(yield* reportOf(Effect.andThen(read, read))).toBe("")
          yield* Effect.promise(() => pool.query("update people set name = 'Ann' where id = 29"))
          expect(yield* read).toBe("Ann")
        })
      )
    )
  })
})
