/** Logs and errors name a declared table as the user wrote it, and not by the generated name of its rule. */
import { assert, describe, layer } from "@effect/vitest"
import { Cause, Effect, Layer } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../support/postgres.ts"
import { isolated, messagesOf, ofUsers, run, serverLayer, startLogged } from "./support.ts"

const name = "line-items of all customers since 1990"
const items = Outbox.table(name, { id: "integer" }, { schema: "shop" })
const inSql = `"shop"."${name}"`
const create = run("create schema shop", `create table ${inSql} (id int)`)

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a table with a long name is named in full", (it) => {
    it.effect("by NotMigrated, once for all its declarations", () =>
      Effect.gen(function* () {
        const rules = [items, Outbox.table(name, {}, { schema: "shop" }), ofUsers()]
        const error = yield* Effect.flip(Effect.withSpan(Layer.build(Outbox.layer(rules)), "start"))
        for (const text of [error.message, Cause.pretty(Cause.fail(error))]) {
          assert.include(text, `for the table ${inSql}, the rule "users": run`)
        }
        assert.deepInclude(error, { _tag: "NotMigrated", rules: rules.map((rule) => rule.name) })
        assert.include(new Outbox.NotMigrated({ rules: ["users"] }).message, 'for "users": run')
      }).pipe(isolated())
    )

    it.effect("by the log", () =>
      Effect.gen(function* () {
        yield* create
        const logs = yield* startLogged([items], { pollInterval: "250 millis" })
        yield* logs(new RegExp(`the triggers of the table ${inSql} send no NOTIFY`))
        yield* run(Outbox.removal(items.name))
        yield* logs(new RegExp(`changes to the table ${inSql} are not recorded.*Outbox.migration`))
      }).pipe(isolated())
    )

    it.effect("by the migration, before the name that Outbox.removal needs", () =>
      Effect.gen(function* () {
        yield* create
        yield* run(
          Outbox.migration([items]),
          `alter table ${inSql} rename to former`,
          "alter table shop.former drop id",
          `create table ${inSql} (id int)`
        )
        const messages = messagesOf(yield* Effect.flip(run(Outbox.migration([items]))))
        assert.include(messages, `the table ${inSql} shares its trigger function with the table shop.former`)
        assert.include(messages, `Outbox.removal("${items.name}")`)
        yield* run(Outbox.removal(items.name), Outbox.migration([items]))
      }).pipe(isolated())
    )
  })
)
