/** The audit judges a load's declarations alike whether or not its table is cached. */
import { describe, expect, layer } from "@effect/vitest"
import { Effect, Layer, Option, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { cacheAt, processOf } from "../caches.ts"
import { isolated, run, serverLayer, session, value, withSingleWrites } from "../support.ts"
import { findingOf, load, storeOf } from "../whereAudits.ts"

const todos = Outbox.table(
  "todos",
  { org: "integer", author: "integer", price: "integer" },
  { ignoredColumns: ["seen"] }
)

const create = run(
  "create table todos as select 1 as org, 7 as author, 2.5 as price, 'Tea' as title, 0 as seen",
  Outbox.migration([todos])
)

const select = (column: string) => value(`select ${column} from todos where org = 1`)

/** Each kind of load with its rows and its column, and what a holder's audit reports of it. */
const loads = {
  "a right declaration": [todos.where({ org: 1 }), "title", ""],
  "a wrong where": [todos.where({ author: 1 }), "title", ""],
  "an ignored column": [todos.where({ org: 1 }), "seen", "todos: ignored seen"],
  "a column of another type, which stands for the whole table": [todos.where({ price: 1 }), "title", ""]
} as const

let queries = 0

const readers = {
  store: (rows: Outbox.Rows, column: string) => load(Outbox.reads(rows), select(column)),
  "nested store": (rows: Outbox.Rows, column: string) => load(load(Outbox.reads(rows), select(column))),
  query: (rows: Outbox.Rows, column: string) =>
    Outbox.query(`query ${queries++}`, (_: number) => select(column), {
      args: Schema.Number,
      schema: Schema.String,
      ttl: "1 hour",
      reads: () => [rows]
    })(1)
}

const audited = processOf({ layer: GhostDB.audited(Layer.fresh(GhostDBTest)) }, [todos])

const states = {
  "a holder": audited,
  "a guest": Effect.andThen(
    Effect.flatMap(cacheAt("development"), (cache) => processOf(cache, [todos])),
    audited
  ),
  // A writer has the triggers checked after a statement that drops something.
  "a layer whose triggers are disabled": Effect.tap(audited, (tests) =>
    tests(withSingleWrites(run("alter table todos disable trigger all", "drop table if exists other")))
  ),
  "a layer whose queue another table shares": Effect.andThen(
    Effect.flatMap(session(), (billing) =>
      billing(
        run(
          "create schema billing",
          "set search_path = billing",
          "create table todos ()",
          Outbox.migration([Outbox.table("todos")])
        )
      )
    ),
    audited
  )
}

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the audit of", (it) => {
    for (const [state, start] of Object.entries(states)) {
      it.effect(`${state} reports an ignored column, and nothing else`, () =>
        Effect.gen(function* () {
          const tests = yield* Effect.andThen(create, start)
          for (const [reader, read] of Object.entries(readers))
            for (const [kind, [rows, column, report]] of Object.entries(loads))
              expect(yield* tests(findingOf(read(rows, column))), `${reader}: ${kind}`).toBe(report)

          const store = storeOf()
          const read = store.getOrElse(1, Effect.andThen(Outbox.reads(todos.all), select("title")))
          const isStored = tests(Effect.andThen(read, Effect.map(store.get(1), Option.isSome)))
          if (state === "a holder") yield* until(isStored)
          else expect(yield* isStored).toBe(false)
        }).pipe(isolated())
      )
    }
  })
)
