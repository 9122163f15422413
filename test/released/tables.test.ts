/** The tags and triggers of declared tables are a stored format, which releases share with the sources. */
import { readFileSync } from "node:fs"
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Record } from "effect"
import { count, isolated, run, serverLayer } from "../outbox/support.js"
import * as Postgres from "../support/postgres.js"
import * as DeclaredTables from "./declaredTables.js"
import { isSince, load, releases, sources } from "./releases.js"

const { longText, oddText, readerNames, schemas, startNode, startProcess, storedTags, uuid } = DeclaredTables

const recorded = await Promise.all(
  releases
    .filter((name) => isSince("0.5.0-1e3acdd", name))
    .map(async (name) => {
      const read = (file: string) => readFileSync(new URL(`./${name}/${file}`, import.meta.url), "utf8")
      const tags: Record<string, Array<string>> = JSON.parse(read("tables.json"))
      return { name, release: await load(name), sql: read("tables.sql"), tags }
    })
)

const currentSql = sources.Outbox.migration(Object.values(DeclaredTables.of(sources)))

const ofAnyTodo = ["all", "doubtful"] as const
const ofFirstOrg = ["number", "tenant", "common"] as const

/** Statements, and the readers that each invalidates. Together they leave the tables empty. */
const writes: ReadonlyArray<readonly [string, ReadonlyArray<DeclaredTables.ReaderName>]> = [
  [`insert into todos values (1, 1, '${oddText}')`, [...ofAnyTodo, ...ofFirstOrg, "text"]],
  [`insert into todos values (${2n ** 62n}, null, '${longText}')`, [...ofAnyTodo, "bigint", "null", "list", "long"]],
  [`insert into todos values (2, 9, 'b', '${uuid}'), (3, 3, 'c', null)`, [...ofAnyTodo, "columns", "uuid", "list"]],
  // In a partitioned table, this moves the row.
  ["update todos set org = -2 where id = 1", [...ofAnyTodo, ...ofFirstOrg, "digits", "text"]],
  ["delete from todos where id = 3", [...ofAnyTodo, "list"]],
  // So many values expire the tag of their column.
  ["insert into todos select generate_series(1001, 2500), 9, 'c'", [...ofAnyTodo, "bigint"]],
  ['insert into "sales:eu"."lines/é" values (8); insert into orgs values (1)', ["lines", "orgs"]],
  ['update "sales:eu"."lines/é" set "Order=id" = 7', ["lines", "order"]],
  ['truncate todos, orgs, "sales:eu"."lines/é"', readerNames]
]

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("declared tables", (it) => {
    describe.each(recorded)("of $name", ({ release, sql, tags }) => {
      it.effect("give the sources' readers the tags that are on record", () =>
        Effect.gen(function* () {
          yield* run(...schemas.plain, currentSql)
          const stored = yield* storedTags(sources)
          assert.sameMembers(Object.keys(tags), [...readerNames])
          for (const name of readerNames) {
            assert.isNotEmpty(tags[name], name)
            assert.includeMembers([...stored[name]], tags[name]!, name)
          }
        }).pipe(isolated())
      )

      for (const [shape, schema] of Record.toEntries(schemas)) {
        for (const [whose, migrations] of [
          ["the release's migration", [sql]],
          ["the release's migration and then the sources'", [sql, currentSql]],
          ["the sources' migration", [currentSql]],
          ["the sources' migration and then the release's", [currentSql, sql]]
        ] as const) {
          it.effect(`either process ends the right entries of both, on a ${shape} table after ${whose}`, () =>
            Effect.gen(function* () {
              yield* run(...schema, ...migrations)
              const { address } = yield* startNode
              const [earlier, current] = [yield* startProcess(release, address), yield* startProcess(sources, address)]
              for (const [who, applying] of Record.toEntries({ earlier, current })) {
                for (const [statements, ended] of writes) {
                  yield* Effect.all([earlier.fill("earlier"), current.fill("current")])
                  yield* Effect.all([run(...statements.split("; ")), applying.applyNotes])
                  // Each process reads the entries that the other has stored.
                  for (const missing of [yield* current.missingIn("earlier"), yield* earlier.missingIn("current")]) {
                    assert.sameMembers(missing, [...ended], `${statements.slice(0, 60)}, applied by the ${who} process`)
                  }
                }
              }
            }).pipe(isolated())
          )
        }

        it.effect(`the sources remove its triggers from a ${shape} table`, () =>
          Effect.gen(function* () {
            const triggers = count("tgname like 'ghostdb%' and tgrelid::regclass::text !~ 'ghostdb'", "pg_trigger")
            yield* run(...schema, sql)
            assert.isAbove(yield* triggers, 0)
            yield* run(...Object.values(DeclaredTables.of(release)).map(({ name }) => sources.Outbox.removal(name)))
            assert.strictEqual(yield* triggers, 0)
          }).pipe(isolated())
        )
      }
    })
  })
)
