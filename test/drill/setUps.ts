/** Takes the taught set-ups from the text of the manual, and builds a service of each. */
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { build } from "esbuild"
import { programWith, root } from "../docs/snippets.ts"
import { bundling } from "../prebuilt.ts"
import { buildCommand } from "./command.ts"

const onEffectSql = {
  file: "examples/recipes/outbox-effect-sql.ts",
  read: "taught.countTodos",
  write: "taught.addTodo",
  query: "(text) => Effect.flatMap(PgClient.PgClient, (sql) => sql.unsafe(text))"
}

/** The file that has each set-up's program, and the expressions that count an organisation's todos, add one, and run a query on its pool. */
const programs = {
  "Effect SQL": onEffectSql,
  "local queries": onEffectSql,
  Drizzle: {
    file: "examples/guide/outbox.md",
    read: "(org) => Effect.map(taught.listTodos(org), (list) => list.length)",
    write: '(org) => taught.addTodo(org, 1, "Tea")',
    query: "(text) => Effect.flatMap(taught.Db, (db) => Effect.tryPromise(() => db.execute(text)))"
  }
}

export type SetUp = keyof typeof programs
export const setUps: ReadonlyArray<SetUp> = ["Effect SQL", "Drizzle", "local queries"]

export type BackEnd = "nodes" | "Redis"
export const backEnds: ReadonlyArray<BackEnd> = ["nodes", "Redis"]

/** The tables of both programs, and two of the drill's own. */
export const schema = `
  create table users (id int primary key, name text not null, login_ends timestamptz, last_seen timestamptz);
  create table todos (org_id int, author int references users on delete cascade, title text, viewed_at timestamptz);
  create table prices (cents int);
  create table archive (title text);
  insert into users values (1, 'Ann')`

/** A layer with nothing but its address. One with further options does not match, so none is dropped unnoticed. */
const layerOfLive = /(?<=export const Live\b.*)(GhostDBLive\("gdb\.conf"\)|Redis\.layer\(\{ url: [^,}]+ \}\))/s

const layers = {
  nodes: {
    layer: 'onNodes(process.env.NODES_FILE ?? "gdb.conf")',
    from: 'import { GhostDBLive as onNodes } from "effect-ghostdb"'
  },
  Redis: {
    layer: "onRedis({ url: process.env.REDIS_URL })",
    from: 'import { layer as onRedis } from "effect-ghostdb/Redis"'
  }
}

/** The taught program, with the layer of this back end, and with the probes around its outbox. */
const textOf = (setUp: SetUp, backEnd: BackEnd) => {
  const { file } = programs[setUp]
  const program = programWith(file, "Outbox.layer")
  if (!layerOfLive.test(program.code)) {
    throw new Error(`${file} exports no Live on GhostDBLive("gdb.conf") or on Redis.layer({ url })`)
  }
  const { from, layer } = layers[backEnd]
  const probes = `import * as Probes from ${JSON.stringify(join(root, "test/drill/probes.ts"))}`
  const code = program.code.replace(layerOfLive, layer).replace(/Outbox(?=\.(layer|migration)\()/g, "Probes")
  if (!code.includes(" reads: ")) throw new Error(`${file} has no Outbox.query`)
  return [from, probes, setUp === "local queries" ? code.replace(" reads: ", " local: true,$&") : code].join("\n")
}

export const serviceIn = (folder: string, setUp: SetUp, backEnd: BackEnd): string =>
  join(folder, `${setUp} on ${backEnd}.js`)

const writeService = (folder: string, setUp: SetUp, backEnd: BackEnd) => {
  const { query, read, write } = programs[setUp]
  const main = serviceIn(folder, setUp, backEnd).replace(/js$/, "ts")
  const taught = main.replace(/ts$/, "taught.ts")
  writeFileSync(taught, textOf(setUp, backEnd))
  writeFileSync(
    main,
    `import { PgClient } from "@effect/sql-pg"
     import { Effect } from "effect"
     import { serve } from ${JSON.stringify(join(root, "test/drill/service.ts"))}
     import * as taught from ${JSON.stringify(taught)}
     await serve({ Live: taught.Live, migrate: taught.migrate, read: ${read}, write: ${write}, query: ${query} })`
  )
  return main
}

/** Builds the services and the `ghostdb` command into a folder within the project. */
export const buildInto = async (folder: string): Promise<void> => {
  const entryPoints = setUps.flatMap((setUp) => backEnds.map((backEnd) => writeService(folder, setUp, backEnd)))
  await build({ ...bundling, entryPoints, outdir: folder })
  await buildCommand(folder)
}
