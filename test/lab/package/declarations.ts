/** Checks what the compiler makes of the packed declarations, beside each Effect and without the optional peers. */
import { deepStrictEqual, doesNotMatch, match, ok } from "node:assert/strict"
import { mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import type { Edition } from "./editions.ts"
import * as support from "./support.ts"

const installed = (name: string) => join(support.root, "node_modules", name)

/** Compiles some files, and returns the errors, each with its details. */
const errorsOf = async (folder: string, files: Readonly<Record<string, string>>, ...options: ReadonlyArray<string>) => {
  for (const [file, code] of Object.entries(files)) writeFileSync(join(folder, file), code)
  const common = "--strict --target es2022 --module nodenext --types node --pretty false --singleThreaded".split(" ")
  const { code, stderr, stdout } = await support.run(
    installed(".bin/tsgo"),
    [...Object.keys(files), ...common, ...options],
    folder
  )
  ok(code === 0 || stdout.includes("error TS"), stderr)
  return stdout.split(/^(?=\S)/m).filter((error) => error !== "")
}

/** A library that exports values of the package compiles, and its own declarations name nothing private. */
const rightEdition = async (folder: string, edition: Edition) => {
  const library = `import { Effect, Schema } from "effect"
import { GhostDB, GhostDBLive, KeyError, Ring } from "${support.nameOf(edition)}"
import * as PgCache from "${support.nameOf(edition)}/PgCache"
export const todos = PgCache.table("todos", { id: "integer" })
export const titleOf = PgCache.query("title", (id: number) => Effect.succeed(String(id)), {
  args: Schema.Number, schema: Schema.String, ttl: "1 hour", reads: (id) => [todos.where({ id })]
})
export const layerOn = (driver: PgCache.Driver) => PgCache.layer([todos], { driver })
export const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })
export const parts = { ...Ring, live: GhostDBLive, get: GhostDB.get, flush: GhostDB.flush, KeyError }`
  const errors = await errorsOf(folder, { "library.mts": library }, "--declaration", "--skipLibCheck", "false")
  // Effect's own declarations, which are outside the folder, need types that it does not install.
  deepStrictEqual(
    errors.filter((error) => !error.startsWith("../")),
    []
  )
  doesNotMatch(readFileSync(join(folder, "library.d.mts"), "utf8"), /Checked|Edition|effect-ghostdb\/dist/)
  const modules = join(folder, "node_modules/effect-ghostdb", edition === 3 ? "dist" : "dist/v4/lib")
  match(readFileSync(join(modules, "GhostDBLive.d.ts"), "utf8"), /@since .*\n \*\/\nexport declare const GhostDBLive/)
}

/** Uses of the wrong edition, each of another kind of export. */
const uses = [
  'Effect.provide(GhostDB.get("a"), Wrong.GhostDBLive("gdb.conf"))',
  'Effect.provide(GhostDB.get("a"), Wrong.GhostDBTest)',
  'Wrong.GhostDB.get("a")',
  'Wrong.GhostDB.store("price", Schema.Number, { ttl: "1 hour" })',
  "Effect.asVoid(Wrong.GhostDB.flush)",
  'Wrong.Ring.make(["a"])',
  "Effect.serviceOption(Wrong.GhostDB)",
  "Schema.is(Wrong.KeyError)",
  "new Error() instanceof Wrong.KeyError",
  "Effect.gen(function* () { yield* Wrong.TestCluster })"
]

const wrongEdition = async (folder: string, edition: Edition) => {
  const [right, wrong] = [support.nameOf(edition), support.nameOf(edition === 3 ? 4 : 3)]
  const imports = `import { Effect, Schema } from "effect"; import { GhostDB } from "${right}"`
  // The error shows the remedies of the subpath's constants, classes and functions.
  const anyExport = `type Shown<A> = A extends (first: infer P, ...others: never) => unknown ? Shown<P>
  : A extends { prototype: { remedy: infer R } } | { remedy: infer R } ? R : never
const shown: never = null! as Shown<(typeof Wrong)[keyof typeof Wrong]>`
  const programs = [
    ...uses.map((use) => ({ subpath: "", use })),
    ...support.subpaths.map((subpath) => ({ subpath, use: anyExport }))
  ].map(({ subpath, use }, at) => ({
    file: `wrong-${at}.mts`,
    code: `${imports}; import * as Wrong from "${wrong}${subpath}";\n${use}`,
    remedy: new RegExp(`${support.adviceFor(edition)} [^"]*'${right}${subpath}'`)
  }))
  const files = Object.fromEntries(programs.map(({ code, file }) => [file, code]))
  const errors = await errorsOf(folder, files, "--noEmit", "--skipLibCheck")
  for (const { code, file, remedy } of programs) {
    const own = errors.filter((error) => error.startsWith(file)).join("")
    match(own, remedy, `the compiler does not name the right import for\n${code}\n${own}`)
  }
}

export const check = async (tarball: string, edition: Edition): Promise<void> => {
  const folder = support.temporary("declarations")
  try {
    const unpacked = join(folder, "node_modules", "effect-ghostdb")
    mkdirSync(unpacked, { recursive: true })
    await support.succeed("tar", ["-xzf", tarball, "--strip-components=1"], unpacked)
    symlinkSync(installed(edition === 3 ? "effect" : "effect4"), join(folder, "node_modules", "effect"))
    symlinkSync(installed("@types"), join(folder, "node_modules", "@types"))
    await rightEdition(folder, edition)
    await wrongEdition(folder, edition)
    console.log(`the declarations beside Effect ${edition}: ok`)
  } finally {
    rmSync(folder, { recursive: true })
  }
}
