/** The sources of the edition for Effect 4. Those in `dist` may be old, or not there. */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { dirname, join, sep } from "node:path"
import { rewrite } from "../../src/build/effect4/codemod/Rewrite.js"
import * as Surface from "../../src/build/effect4/codemod/Surface.js"
import * as excluded from "../../src/build/effect4/excluded.js"
import { root } from "../support/compiler.js"

/** The library's modules in a project, each with its path there and its text. */
const modulesOf = (project: string) =>
  readdirSync(join(project, "src"), { recursive: true, encoding: "utf8" })
    .map((file) => `src/${file.replaceAll(sep, "/")}`)
    .filter((file) => file.endsWith(".ts"))
    .filter((file) => !["src/build/", ...Object.keys(excluded.files)].some((start) => file.startsWith(start)))
    .map((file) => [file, readFileSync(join(project, file), "utf8")] as const)

const translate = (folder: string, further: ReadonlyArray<string>): void => {
  // The build's own paths lead elsewhere in a test, which imports a compiled copy of its modules.
  const surface = Surface.ofEffect(join(root, "node_modules/effect4"))
  const modules = new Map(modulesOf(join(root, "src/build/effect4/replace")))
  const others = further.map((file) => [file, readFileSync(join(root, file), "utf8")] as const)
  for (const [file, code] of [...modulesOf(root), ...others]) {
    if (modules.has(file)) continue
    const { problems, text } = rewrite(file, code, surface)
    const [problem] = problems
    if (problem) throw new Error(`${file}:${problem.line} cannot be translated to Effect 4: ${problem.message}`)
    modules.set(file, text)
  }
  for (const [file, code] of modules) {
    mkdirSync(dirname(join(folder, file)), { recursive: true })
    writeFileSync(join(folder, file), code)
  }
}

/** Translates the library and further files of the project into a folder, which lasts while it is used. */
export const withTranslated = async <A>(
  further: ReadonlyArray<string>,
  use: (folder: string) => Promise<A>
): Promise<A> => {
  // The folder is within the project, so that the modules find its packages.
  mkdirSync(join(root, "build"), { recursive: true })
  const folder = mkdtempSync(join(root, "build", "v4-"))
  try {
    translate(folder, further)
    return await use(folder)
  } finally {
    rmSync(folder, { recursive: true })
  }
}
