/** Writes `effect-ghostdb/v4` into `dist/v4`. The translated sources are there only while they are compiled. */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { dirname, join, relative, sep } from "node:path"
import { editions } from "../editions.js"
import { importingV4 } from "../imports.js"
import { buildLibrary } from "../library.js"
import { rewrite } from "./codemod/Rewrite.js"
import * as Surface from "./codemod/Surface.js"
import * as excluded from "./excluded.js"
import { effect4, replacing, root } from "./paths.js"

const { folder } = editions.v4

/** The modules of a project, by their paths in it. */
const modulesOf = (project: string): ReadonlyArray<string> =>
  readdirSync(join(project, "src"), { recursive: true, encoding: "utf8" })
    .map((file) => `src/${file.replaceAll(sep, "/")}`)
    .filter((file) => file.endsWith(".ts") && !file.startsWith("src/build/"))
    .filter((file) => !Object.keys(excluded.files).some((start) => file.startsWith(start)))

/** Writes a module. The examples in its comments import this edition. */
const write = (file: string, code: string) => {
  mkdirSync(dirname(join(folder, file)), { recursive: true })
  writeFileSync(join(folder, file), importingV4(code))
}

const translate = () => {
  const surface = Surface.ofEffect(effect4)
  const replaced = modulesOf(replacing)
  for (const file of replaced) write(file, readFileSync(join(replacing, file), "utf8"))
  const problems = modulesOf(root)
    .filter((file) => !replaced.includes(file))
    .flatMap((file) => {
      const { problems, text } = rewrite(file, readFileSync(join(root, file), "utf8"), surface)
      write(file, text)
      return problems.map(({ file, line, message }) => `\n${file}:${line}: ${message}`)
    })
  if (problems.length > 0) throw new Error(`the sources cannot be translated to Effect 4:${problems.join("")}`)
}

const config = {
  extends: "../../tsconfig.build.json",
  // If the compiler followed the link to Effect 4, declarations would import it by its alias.
  compilerOptions: { rootDir: "src", preserveSymlinks: true },
  include: ["src"],
  exclude: []
}

export const buildV4 = async (): Promise<void> => {
  if (!existsSync(effect4)) throw new Error(`effect-ghostdb/v4 needs ${relative(root, effect4)}: run npm ci`)
  translate()
  const [modules, project] = [join(folder, "node_modules"), join(folder, "tsconfig.json")]
  mkdirSync(modules)
  symlinkSync(effect4, join(modules, "effect"), "junction")
  writeFileSync(project, JSON.stringify(config))
  try {
    await buildLibrary(project, editions.v4)
  } finally {
    for (const path of [modules, project, join(folder, "src")]) rmSync(path, { recursive: true })
  }
}
