/** Checks what the compiler makes of the packed declarations, without the optional peers. */
import { deepStrictEqual, doesNotMatch, match, ok } from "node:assert/strict"
import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as support from "./support.ts"

const installed = (name: string) => join(support.root, "node_modules", name)

/** Compiles some files, and returns the errors, each with its details, but those in other packages. */
const errorsOf = async (folder: string, files: Readonly<Record<string, string>>, ...options: ReadonlyArray<string>) => {
  for (const [file, code] of Object.entries(files)) writeFileSync(join(folder, file), code)
  const common = "--strict --module nodenext --types node --pretty false --singleThreaded".split(" ")
  const { code, stderr, stdout } = await support.run(
    process.execPath,
    [support.tsc, ...Object.keys(files), ...common, ...options],
    folder
  )
  ok(code === 0 || stdout.includes("error TS"), stderr)
  // Effect's own declarations, which are outside the folder, need types that it does not install.
  return stdout.split(/^(?=\S)/m).filter((error) => error !== "" && !error.startsWith("../"))
}

/** A library that exports values of the package compiles, and its own declarations name nothing private. */
const inLibrary = async (folder: string) => {
  const library = `import { Effect, Schema } from "effect"
import { GhostDB, GhostDBLive, KeyError, Ring } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
export const todos = PgCache.table("todos", { id: "integer" })
export const titleOf = PgCache.query("title", (id: number) => Effect.succeed(String(id)), {
  args: Schema.Number, schema: Schema.String, ttl: "1 hour", reads: (id) => [todos.where({ id })]
})
export const layerOn = (driver: PgCache.Driver) => PgCache.layer([todos], { driver })
export const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
export const parts = { ...Ring, live: GhostDBLive, get: GhostDB.get, flush: GhostDB.flush, KeyError }`
  deepStrictEqual(await errorsOf(folder, { "library.mts": library }, "--declaration"), [])
  doesNotMatch(readFileSync(join(folder, "library.d.mts"), "utf8"), /effect-ghostdb\/dist/)
  const modules = join(folder, "node_modules/effect-ghostdb/dist/lib")
  match(
    readFileSync(join(modules, "GhostDBLive.d.ts"), "utf8"),
    /@since .*\n \*\/\n(export )?declare const GhostDBLive/
  )
}

/** Each subpath has declarations that compile. */
const ofSubpaths = async (folder: string) => {
  const imports = support.subpaths.map((subpath, at) => `export * as Module${at} from "effect-ghostdb${subpath}"`)
  symlinkSync(installed("ioredis"), join(folder, "node_modules", "ioredis"))
  deepStrictEqual(await errorsOf(folder, { "subpaths.mts": imports.join("\n") }, "--noEmit"), [])
}

export const check = async (tarball: string): Promise<void> => {
  const folder = support.temporary("declarations")
  try {
    const unpacked = join(folder, "node_modules", "effect-ghostdb")
    mkdirSync(unpacked, { recursive: true })
    await support.succeed("tar", ["-xzf", tarball, "--strip-components=1"], unpacked)
    symlinkSync(installed("effect"), join(folder, "node_modules", "effect"))
    symlinkSync(installed("@types"), join(folder, "node_modules", "@types"))
    await inLibrary(folder)
    await ofSubpaths(folder)
    console.log("the declarations: ok")
  } finally {
    rmSync(folder, { recursive: true })
  }
}
