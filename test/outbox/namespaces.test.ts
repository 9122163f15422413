import { assert, describe, layer } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../support/postgres.ts"
import { isolated, run, serverLayer, start } from "./support.ts"

const names = GhostDB.store("name", Schema.String, { ttl: "1 hour", tags: ["users"], namespace: "optional" })
const rule = { name: "users", table: "users", columns: { id: Schema.String, team: Schema.NullOr(Schema.String) } }

const rules: Record<string, readonly [Outbox.Rule, left: ReadonlyArray<string>]> = {
  "its key in both namespaces": [
    Outbox.rule({ ...rule, store: names, keys: ({ id }) => [id], namespace: ({ team }) => team }),
    ["c"]
  ],
  "its tag in both namespaces": [Outbox.rule({ ...rule, tags: () => ["users"], namespace: ({ team }) => team }), ["c"]],
  "its tag everywhere, if the rule names no namespace": [Outbox.rule({ ...rule, tags: () => ["users"] }), []]
}

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a row that moves from tenant a to b ends", (it) => {
    for (const [what, [rule, left]] of Object.entries(rules)) {
      it.effect(what, () =>
        Effect.gen(function* () {
          const tenants = ["a", "b", "c"]
          yield* Effect.all([run("insert into users values (1, 'old', 'a')"), start([rule])])
          for (const tenant of tenants) yield* GhostDB.withNamespace(names.put("1", "old"), tenant)
          yield* Effect.all([run("update users set team = 'b'"), Outbox.awaitApplied])
          const isCached = (tenant: string) => Effect.map(GhostDB.withNamespace(names.get("1"), tenant), Option.isSome)
          assert.deepStrictEqual(yield* Effect.filter(tenants, isCached), left)
        }).pipe(isolated())
      )
    }

    it.effect.each([
      ["outside any namespace too", { namespace: () => "a" }],
      ["for the tenants, if its rule names none", {}]
    ] as const)("what was loaded %s, in a store without the option", ([, more]) =>
      Effect.gen(function* () {
        const store = GhostDB.store("plain name", Schema.String, { ttl: "1 hour", readTimeout: "1 minute" })
        const both = (row: string) => {
          const load = store.getOrElse("1", Effect.succeed(row))
          return Effect.all([load, GhostDB.withNamespace(load, "a")])
        }
        yield* run("insert into users values (1, 'old', 'a')")
        yield* Effect.all([
          start([Outbox.rule({ ...rule, ...more, store, keys: ({ id }) => [id] })]),
          Outbox.awaitApplied
        ])
        yield* Effect.all([both("old"), run("update users set team = 'b'"), Outbox.awaitApplied])
        assert.deepStrictEqual(yield* both("new"), ["new", "new"])
      }).pipe(isolated())
    )
  })
)
