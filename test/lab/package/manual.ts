/** Compiles and runs the programs and the tests of the manual, as printed, with the packed package. */
import { match, ok } from "node:assert/strict"
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import process from "node:process"
import { needsDatabase } from "../../docs/programs.ts"
import { type Snippet, snippets } from "../../docs/snippets.ts"
import * as support from "./support.ts"

/** What the manual's programs import. */
const imported =
  "effect @effect/platform-node @effect/sql-pg @effect/vitest vitest @types/pg drizzle-orm ioredis kysely pg postgres"

/** Checks them in an empty project. The examples of doc comments, and the programs that need a database, only compile. */
export const check = async (folder: string): Promise<string> => {
  await support.succeed("npm", ["install", ...support.quiet, support.tarball, ...imported.split(" ")], folder)
  const write = (all: ReadonlyArray<Snippet>, extension: string) =>
    all.map(({ code, source }) => {
      const file = source.replace(/\W/g, "-") + extension
      writeFileSync(join(folder, file), code)
      return { code, file }
    })
  const programs = write(snippets.readme(), ".ts")
  const suites = write(snippets.suites(), ".test.ts")
  const files = [...programs, ...suites, ...write(snippets.comments(), ".ts")].map(({ file }) => file)
  await support.typeCheck(folder, files)

  const tested = await support.succeed(process.execPath, ["node_modules/vitest/vitest.mjs", "run"], folder, {
    NO_COLOR: "1"
  })
  match(tested, new RegExp(`Test Files +${suites.length} passed`))

  const runnable = programs.filter(({ code }) => !needsDatabase(code))
  ok(runnable.length > 0, "the manual has no programs")
  await support.serving(folder, ["--port", "0"], async () => {
    // For the programs that read no nodes file.
    const nodes = readFileSync(join(folder, "gdb.conf"), "utf8").match(/^[^#\s]+/gm) ?? []
    for (const { file } of runnable)
      await support.succeed(process.execPath, [file], folder, { GHOSTDB_NODES: nodes.join(",") })
  })
  return `${files.length} compile; ${runnable.length} programs and ${suites.length} test files run`
}
