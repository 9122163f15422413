/** The code in the documentation: TypeScript blocks of the documents, the recipes, and the examples of doc comments. */
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { fileURLToPath } from "node:url"
import { lineOf, programsOf, suitesOf } from "./programs.ts"

/** The project's folder. */
export const root = fileURLToPath(new URL("../..", import.meta.url))

export interface Snippet {
  /** File and line, from 1, of the code's first line. */
  readonly source: string
  readonly code: string
}

const below = (folder: string) =>
  readdirSync(join(root, folder), { recursive: true, encoding: "utf8" }).map((file) => join(folder, file))

/** The published documents, README first. Their links must lead to published files, and their programs are run. */
export const published = (): ReadonlyArray<string> => [
  "README.md",
  ...["src", "examples"].flatMap(below).filter((file) => file.endsWith(".md"))
]

const inDocuments = (filesOf: typeof programsOf) => (): ReadonlyArray<Snippet> =>
  published().flatMap((document) =>
    filesOf(readFileSync(join(root, document), "utf8")).map(({ blocks, line }) => ({
      source: `${document}:${line}`,
      code: blocks.join("\n")
    }))
  )

const sources = () => below("src").filter((file) => file.endsWith(".ts") && !/^src.build\b/.test(file))

const comments = (): ReadonlyArray<Snippet> =>
  sources().flatMap((file) => {
    const text = readFileSync(join(root, file), "utf8")
    return [...text.matchAll(/^ *\* @example\n(.*?)(?=^ *\*\/$|^ *\* @)/gms)].map((match) => ({
      source: `${file}:${lineOf(text, match.index) + 1}`,
      code: (match[1] ?? "").replace(/^ *\* ?/gm, "")
    }))
  })

/** Whether the example of a doc comment starts by itself, and so needs a process of its own. */
export const isProgram = ({ code }: Snippet): boolean => code.includes("runMain")

const recipes = (): ReadonlyArray<Snippet> =>
  below("examples/recipes")
    .filter((file) => file.endsWith(".ts"))
    .map((file) => ({ source: `${file}:1`, code: readFileSync(join(root, file), "utf8") }))

/** An example is named without its line. */
const programs = (): ReadonlyArray<Snippet> => [
  ...inDocuments(programsOf)(),
  ...recipes(),
  ...comments()
    .filter(isProgram)
    .map(({ code, source }) => ({ code, source: source.replace(/:\d+$/, "") }))
]

/** Every program that starts by itself, every test file of the documents, and every example of a doc comment. */
export const snippets = { readme: programs, suites: inDocuments(suitesOf), comments }

/** Writes snippets as modules into a folder within the project, so that their imports resolve as in the project. */
export const write = (
  folder: string,
  all: ReadonlyArray<Snippet>
): ReadonlyArray<{ file: string; snippet: Snippet }> => {
  const target = join(root, "build", folder)
  rmSync(target, { recursive: true, force: true })
  mkdirSync(target, { recursive: true })
  return all.map((snippet, i) => {
    const file = join(target, `${String(i).padStart(2, "0")}.ts`)
    writeFileSync(file, `${snippet.code}\nexport {}\n`)
    return { file, snippet }
  })
}

/** The first program of a document or a recipe that contains a text. */
export const programWith = (document: string, text: string): Snippet => {
  const found = programs().find(({ code, source }) => source.startsWith(`${document}:`) && code.includes(text))
  if (found === undefined) throw new Error(`${document} has no program with ${text}`)
  return found
}
