/** Lists the files of the project's edition for Effect 4, and gives the text that each has in that edition. */
import { existsSync, readdirSync, readFileSync } from "node:fs"
import { join, relative, sep } from "node:path"
import { type Rewritten, rewrite } from "./codemod/Rewrite.js"
import type { Surface } from "./codemod/Surface.js"
import * as excluded from "./excluded.js"

/** Where a file's version for Effect 4 is, if it is written by hand: `src/effect4/A.ts` takes the place of `src/A.ts`. */
export const replacementOf = (file: string): string => file.replace("/", "/effect4/")

/**
 * The files of the Effect 4 edition below the folder `top`, such as `src`. A replacement such as `src/effect4/A.ts` is
 * listed as `src/A.ts`.
 */
export const filesOf = (project: string, top: string): ReadonlyArray<string> => {
  const files = readdirSync(join(project, top), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => relative(project, join(entry.parentPath, entry.name)).replaceAll(sep, "/"))
    .filter((file) => !Object.keys(excluded.files).some((start) => file.startsWith(start)))
  return [...new Set(files.map((file) => file.replace(replacementOf(`${top}/`), `${top}/`)))]
}

/** The modules of the library. */
export const modulesOf = (project: string): ReadonlyArray<string> =>
  filesOf(project, "src").filter((file) => file.endsWith(".ts") && !file.startsWith("src/build/"))

/**
 * The text of a module for Effect 4: its replacement in the `effect4` folder if it has one, or else the codemod's
 * translation.
 */
export const read = (project: string, file: string, surface: Surface): Rewritten => {
  const replacement = join(project, replacementOf(file))
  return existsSync(replacement)
    ? { text: readFileSync(replacement, "utf8"), problems: [] }
    : rewrite(file, readFileSync(join(project, file), "utf8"), surface)
}

/**
 * The Effect 4 text of each module, by its path. Throws an error that lists all code for which the codemod has no rule.
 */
export const readAll = (
  project: string,
  files: ReadonlyArray<string>,
  surface: Surface
): ReadonlyMap<string, string> => {
  const modules = files.map((file) => ({ file, ...read(project, file, surface) }))
  const lines = modules.flatMap(({ problems }) =>
    problems.map(({ file, line, message }) => `\n${file}:${line}: ${message}`)
  )
  if (lines.length > 0) throw new Error(`the sources cannot be translated to Effect 4:${lines.join("")}`)
  return new Map(modules.map(({ file, text }) => [file, text]))
}
