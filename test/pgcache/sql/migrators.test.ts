/** The SQL of `PgCache` goes through the migration tools of applications, and leaves the outbox's objects alone. */
import { mkdirSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { assert, describe, layer } from "@effect/vitest"
import { drizzle } from "drizzle-orm/node-postgres"
import { migrate } from "drizzle-orm/node-postgres/migrator"
import { Effect } from "effect"
import { Migrator } from "effect/sql"
import * as Outbox from "effect-ghostdb/Outbox"
import * as PgCache from "effect-ghostdb/PgCache"
import { value } from "../../outbox/support.ts"
import { isInstalled, temporaryFolder } from "../../support/postgres.ts"
import { pgPool, promised } from "../../tables/driver/support.ts"
import { isolated, names, run, Server, serverLayer, start, users } from "../support.ts"

const create = "create table users (id int primary key, name text not null default '', team text)"
const insert = "insert into users values (1, 'Ada', 'a')"
const [up, down] = [PgCache.migration([users]), PgCache.removal([users])]

const ownPool = Effect.gen(function* () {
  return yield* pgPool((yield* Server).url.replace(/postgres$/, yield* value("current_database()")))
})

type Files = ReadonlyArray<ReadonlyArray<string>>

/** Each tool applies those of the files that are new to it. A file is a list of statements. */
const tools = {
  "Drizzle's migrator": (files: Files) =>
    Effect.gen(function* () {
      const [migrationsFolder, client] = [yield* temporaryFolder, yield* ownPool]
      const entries = files.map((_, idx) => ({ idx, when: idx + 1, tag: `000${idx}_step`, breakpoints: true }))
      mkdirSync(join(migrationsFolder, "meta"))
      writeFileSync(join(migrationsFolder, "meta/_journal.json"), JSON.stringify({ entries }))
      for (const { idx, tag } of entries)
        writeFileSync(join(migrationsFolder, `${tag}.sql`), files[idx]!.join(";\n--> statement-breakpoint\n"))
      yield* promised(() => migrate(drizzle({ client }), { migrationsFolder }))
    }),
  "one text for each file, as Prisma sends it": (files: Files) =>
    Effect.flatMap(ownPool, (pool) =>
      promised(() => pool.query(`-- A migration\n${files.at(-1)?.join(";\n\n")};\nselect 1;\n`))
    ),
  "Effect SQL's Migrator": (files: Files) => {
    const steps = files.map((file, at) => [`${at + 1}_step`, Effect.asVoid(run(...file))])
    return Migrator.make({})({ loader: Migrator.fromRecord(Object.fromEntries(steps)) })
  }
}

/** The objects whose names, or whose schemas' names, match a pattern, each with the version of its row in the catalog. */
const objects = (pattern: string) =>
  Effect.map(
    run(`select name || ' ' || xmin as object from (
      select oid::regclass::text as name, xmin from pg_class
      union all select oid::regproc::text, xmin from pg_proc
      union all select tgfoid::regproc || ' ' || tgname, xmin from pg_trigger
      union all select nspname || '.', xmin from pg_namespace) as objects where name ~ '${pattern}' order by name`),
    (rows) => rows.flatMap(Object.values)
  )

const isCachedAndFresh = Effect.gen(function* () {
  const [inProcess, { loads, nameOf }] = [yield* start(PgCache.layer([users])), names()]
  yield* run("update users set name = 'Ada' where id = 1")
  assert.deepStrictEqual(yield* inProcess(Effect.all([nameOf(1), nameOf(1)])), ["Ada", "Ada"])
  yield* run("update users set name = 'Ann' where id = 1")
  assert.deepStrictEqual([yield* inProcess(nameOf(1)), loads], ["Ann", [1, 1]])
}).pipe(Effect.scoped)

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("the migration of PgCache", (it) => {
    for (const [tool, apply] of Object.entries(tools)) {
      it.effect(`and its removal run through ${tool}`, () =>
        Effect.gen(function* () {
          yield* run(down, "drop table users")
          yield* apply([[create, insert, up]])
          yield* isCachedAndFresh
          yield* apply([[create, insert, up], [down]])
          assert.deepStrictEqual(yield* objects("ghostdb"), [])
        }).pipe(isolated)
      )
    }

    it.effect("runs again after a tool has reset only the schema public", () =>
      Effect.andThen(
        run("drop schema public cascade", "create schema public", create, insert, up),
        isCachedAndFresh
      ).pipe(isolated)
    )

    for (const options of [{}, { schema: "both" }]) {
      it.effect(
        `and that of the outbox leave each other's objects alone, with the options ${JSON.stringify(options)}`,
        () =>
          Effect.gen(function* () {
            const ofLog = {
              up: PgCache.migration([users], options),
              down: PgCache.removal([users], options),
              objects: objects("ghostdb_log")
            }
            const ofOutbox = {
              up: Outbox.migration([users], options),
              down: Outbox.removal(users.name, options),
              objects: objects("^(?!.*ghostdb_log).*ghostdb")
            }
            yield* run(down)
            for (const [kept, other] of [
              [ofLog, ofOutbox],
              [ofOutbox, ofLog]
            ] as const) {
              yield* run(kept.up)
              const before = yield* kept.objects
              assert.isAbove(before.length, 5)
              for (const statement of [other.up, other.up, other.down]) {
                yield* run(statement)
                assert.deepStrictEqual(yield* kept.objects, before)
              }
              yield* run(kept.down)
            }
          }).pipe(isolated)
      )
    }
  })
})
