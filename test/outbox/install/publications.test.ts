/** A subscriber halts at the first change of a table that it lacks, as of the table of records. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import { isInstalled } from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { database, items, pgClient, promised } from "../../tables/driver/support.ts"
import { Server, serverLayer } from "../support.ts"

/** Makes a database with the table `items`, and gives a function that runs a statement and gives its warnings. */
const open = Effect.gen(function* () {
  const url = yield* database
  const client = yield* pgClient(url)
  const warnings: Array<string> = []
  client.on("notice", ({ hint, message, severity }) => severity === "WARNING" && warnings.push(`${message} ${hint}`))
  const run = (text: string) => promised(() => client.query(text).then(() => warnings.splice(0)))
  const count = (table: string) => promised(async () => (await client.query(`select from ${table}`)).rowCount)
  yield* run("create table items (id int primary key)")
  return { url, run, count }
})

describe.skipIf(!isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("the migration", (it) => {
    it.effect.each([
      ["for all tables", 1],
      ["for table items", 0]
    ] as const)("warns of a publication %s %i times", ([tables, expected]) =>
      Effect.gen(function* () {
        const { run } = yield* open
        yield* run(`create publication feed ${tables}`)
        const warnings = [...(yield* run(Outbox.migration([items]))), ...(yield* run(Outbox.migration([items])))]
        assert.lengthOf(warnings, expected)
        for (const warning of warnings)
          assert.match(warning, /feed.*Outbox\.migration\(\[\], \{ schema: "ghostdb" \}\)/)
      }).pipe(Effect.scoped)
    )

    it.effect("stops no subscriber that has run it first without rules, and leaves no record there", () =>
      Effect.gen(function* () {
        const [publisher, subscriber, { port }] = [yield* open, yield* open, yield* Server]
        yield* publisher.run("create publication feed for all tables")
        yield* publisher.run("select pg_create_logical_replication_slot('feed', 'pgoutput')")
        const from = `host=127.0.0.1 port=${port} user=postgres dbname=${publisher.url.split("/").at(-1)}`
        yield* subscriber.run(
          `create subscription feed connection '${from}' publication feed with (create_slot = false)`
        )
        const arrives = (id: number) =>
          Effect.andThen(
            publisher.run(`insert into items values (${id})`),
            until(Effect.map(subscriber.count("items"), (rows) => rows === id))
          )
        yield* Effect.all([
          arrives(1),
          subscriber.run(Outbox.migration([], { schema: "ghostdb" })),
          publisher.run(Outbox.migration([items]))
        ])
        yield* arrives(2)
        assert.strictEqual(yield* subscriber.count("ghostdb.ghostdb_outbox"), 0)
      }).pipe(Effect.scoped)
    )
  })
)
