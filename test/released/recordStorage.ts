/**
 * Records the newest release in a folder of its own: its modules, how they store each kind of entry, and the SQL of their outbox.
 * Needs `redis-server` and PostgreSQL.
 * `npx tsx test/released/recordStorage.ts [FOLDER]`, where the release is checked out and built.
 */
import { execFileSync } from "node:child_process"
import { mkdirSync, readFileSync, writeFileSync } from "node:fs"
import { join, resolve } from "node:path"
import process from "node:process"
import { fileURLToPath } from "node:url"
import { Effect, Layer, Schema, type Scope } from "effect"
import type { SqlClient } from "effect/sql"
import { TestClock } from "effect/testing"
import { build } from "esbuild"
import { isolated, run, Server } from "../outbox/support.ts"
import { inProcess } from "../support/clusters.ts"
import * as Postgres from "../support/postgres.ts"
import * as DeclaredTables from "./declaredTables.ts"
import { editions } from "./editions.ts"
import { kindsOf } from "./entries.ts"
import * as IgnoredColumns from "./ignoredColumns.ts"
import { load, nodesOf, type Place, previous, redis } from "./releases.ts"
import * as SecretColumns from "./secretColumns.ts"
import { ofTenants } from "./tenantRules.ts"

const folder = resolve(process.argv[2] ?? ".")
const { version } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"))
const commit = execFileSync("git", ["rev-parse", "--short=7", "HEAD"], { cwd: folder, encoding: "utf8" }).trim()
const name = `${version}-${commit}`
if (name !== previous)
  throw new Error(`Add "${name}" to the end of the releases in test/support/releasedCode.ts first.`)
const out = fileURLToPath(new URL(name, import.meta.url))
mkdirSync(out, { recursive: true })

/** What the first entry point lacks. */
const modules = {
  KeyValueStore: "adapters/KeyValueStore.js",
  Outbox: "outbox/Outbox.js",
  Persistence: "adapters/Persistence.js",
  RateLimiter: "adapters/RateLimiter.js",
  Redis: "redis/Redis.js",
  Reports: "cache/stats/Reports.js",
  StandaloneNode: "server/StandaloneNode.js"
}

const bundle = (file: string, built: string, exports: ReadonlyArray<string>) =>
  build({
    stdin: { contents: ['export * from "./index.js"', ...exports].join("\n"), resolveDir: join(folder, built) },
    outfile: join(out, file),
    bundle: true,
    minify: true,
    format: "esm",
    platform: "node",
    external: ["effect", "@effect/*", "ioredis"]
  })

await bundle(
  "package.mjs",
  editions.root.built,
  Object.entries(modules).map(([as, file]) => `export * as ${as} from "./${file}"`)
)
await bundle("package-v4.mjs", editions.v4.built, [])
const release = await load(name)

/** Any time will do: the tests begin at the same. */
const at = Date.UTC(2026, 0, 1)

const record = (place: Effect.Effect<Place, never, Scope.Scope>) =>
  Effect.forEach(Object.entries(kindsOf(name)), ([name, { end = () => Effect.void, write }]) =>
    Effect.gen(function* () {
      yield* TestClock.setTime(at)
      const { entries, join } = yield* place
      const run = inProcess(yield* join(release))
      yield* run(write(release))
      yield* TestClock.adjust("1 second")
      yield* run(end(release))
      return [name, yield* entries] as const
    }).pipe(Effect.scoped, Effect.provide(TestClock.layer()))
  ).pipe(Effect.map(Object.fromEntries), Effect.runPromise)

const stored = {
  at,
  nodes: await record(nodesOf(release)),
  redis: await record(redis)
}
writeFileSync(join(out, "entries.json"), `${JSON.stringify(stored, undefined, 1)}\n`)

/** Runs statements in a new database, and writes what an effect then finds into a file of the record. */
const writeJson = async (
  file: string,
  statements: ReadonlyArray<string>,
  find: Effect.Effect<unknown, unknown, Scope.Scope | Server | SqlClient.SqlClient>
) => {
  const found = await run(...statements).pipe(
    Effect.andThen(find),
    isolated(),
    Effect.provide(Layer.effect(Server, Postgres.start())),
    Effect.runPromise
  )
  writeFileSync(join(out, file), `${JSON.stringify(found, undefined, 2)}\n`)
}

/** Writes the SQL of a migration into a file of the record, below a line that says what it is for. */
const writeSql = (file: string, subject: string, sql: string) =>
  writeFileSync(join(out, file), `-- What Outbox.migration of release ${version} gives for ${subject}.\n${sql}\n`)

const columns = { id: Schema.NumberFromString, team: Schema.NullOr(Schema.String) }
writeSql(
  "outbox.sql",
  'a rule "names" on a table "users" with the columns "id" and "team"',
  release.Outbox.migration([release.Outbox.rule({ name: "names", table: "users", columns, tags: () => [] })])
)
writeSql(
  "outbox-namespaces.sql",
  "the rule of tenantRules.ts, with listen: true",
  release.Outbox.migration(ofTenants(release).rules, { listen: true })
)
writeSql(
  "tables.sql",
  "the tables of declaredTables.ts, be they plain or partitioned",
  DeclaredTables.migration(release)
)
writeSql(
  "ignored.sql",
  "the tables of ignoredColumns.ts, be they plain or partitioned",
  IgnoredColumns.migration(release)
)
writeSql("secrets.sql", "the table of secretColumns.ts, be it plain or partitioned", SecretColumns.migration(release))

/** The statements that make a program's tables and their triggers. */
const setUp = ({ migration, schemas }: Pick<typeof DeclaredTables, "migration" | "schemas">) => [
  ...schemas.plain,
  migration(release)
]

await writeJson("tables.json", setUp(DeclaredTables), DeclaredTables.storedTags(release))
await writeJson(
  "ignored.json",
  setUp(IgnoredColumns),
  Effect.all({
    triggers: IgnoredColumns.triggerNames,
    notes: IgnoredColumns.writtenNotes,
    tags: IgnoredColumns.storedTags(release)
  })
)
await writeJson(
  "secrets.json",
  setUp(SecretColumns),
  Effect.all({ notes: SecretColumns.writtenNotes, tags: SecretColumns.storedTags(release) })
)

/** The values of marks depend on the database, so only their keys are on record. */
const keysOf = ({ storedMarks }: Pick<typeof DeclaredTables, "storedMarks">) =>
  Effect.map(storedMarks(release), (marks) => Object.keys(marks).sort())

await writeJson(
  "marks.json",
  [DeclaredTables, SecretColumns, IgnoredColumns].flatMap(setUp),
  Effect.all({
    tables: keysOf(DeclaredTables),
    secrets: keysOf(SecretColumns),
    "tables with trustRestarts": keysOf(DeclaredTables.trustingRestarts),
    "tables with ignoredColumns": keysOf(IgnoredColumns)
  })
)
console.log(`Recorded ${out}`)
