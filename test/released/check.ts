/** What programs written for a release would miss in the current sources. */
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { dirname, join, sep } from "node:path"
import { rewrite } from "../../src/build/effect4/codemod/Rewrite.js"
import * as Surface from "../../src/build/effect4/codemod/Surface.js"
import * as excluded from "../../src/build/effect4/excluded.js"
import { compile, root } from "../support/compiler.js"
import { entries } from "../support/entries.js"
import { type Edition, editions, effect4In } from "./editions.js"

/** What an edition of the release offered, as statements that the compiler checks. */
export const recordOf = (edition: Edition): string =>
  readFileSync(join(root, "test/released", editions[edition].record), "utf8")

/** Something that a release offered, and why the compiler says that it is no longer there. */
export interface Missing {
  readonly name: string
  readonly reason: string
}

/** The library's modules in a project, each with its path there and its text. */
const modulesOf = (project: string) =>
  readdirSync(join(project, "src"), { recursive: true, encoding: "utf8" })
    .map((file) => `src/${file.replaceAll(sep, "/")}`)
    .filter((file) => file.endsWith(".ts"))
    .filter((file) => !["src/build/", ...Object.keys(excluded.files)].some((start) => file.startsWith(start)))
    .map((file) => [file, readFileSync(join(project, file), "utf8")] as const)

/** Writes the sources of the edition for Effect 4 into a folder. Those in `dist` may be old, or not there. */
const translate = (folder: string): void => {
  // The build's own paths lead elsewhere in a test, which imports a compiled copy of its modules.
  const surface = Surface.ofEffect(join(root, "node_modules/effect4"))
  const modules = new Map(modulesOf(join(root, "src/build/effect4/replace")))
  for (const [file, code] of modulesOf(root)) {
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

/** The programs that are written for Effect 4 alone. The project's own compilation leaves them out. */
const programsForV4 = readdirSync(join(root, "test/released"))
  .map((release) => `test/released/${release}/program-v4.ts`)
  .filter((file) => existsSync(join(root, file)))

/** The statements of a record, and the programs, that do not hold for an edition whose sources are in this project. */
const unproven = async (edition: Edition, record: string, project: string): Promise<ReadonlyArray<Missing>> => {
  const paths = {
    ...Object.fromEntries(
      entries.map(({ name, source }) => [join(editions[edition].name, name), [join(project, source)]])
    ),
    ...(edition === "v4" ? effect4In(root) : {})
  }
  const files = edition === "v4" ? programsForV4 : []
  const promise = readFileSync(join(root, "test/released/promise.ts"), "utf8")
  const { problems } = await compile(
    new Map([
      ["declarations.ts", record],
      ["promise.ts", promise]
    ]),
    { files, options: { paths, declaration: false } }
  )
  const lines = record.split("\n")
  const statements = (problems.get("declarations.ts") ?? []).map(({ line, message }) => ({
    name: /^ {2}"(.+?)": /.exec(lines[line - 1] ?? "")?.[1] ?? "an export",
    reason: message
  }))
  const programs = files.flatMap((file) =>
    (problems.get(file) ?? []).map(({ line, message }) => ({ name: `${file}:${line}`, reason: message }))
  )
  return [...statements, ...programs]
}

/** The statements of an edition's record that do not hold for the current sources. */
export const missing = async (edition: Edition, record = recordOf(edition)): Promise<ReadonlyArray<Missing>> => {
  if (edition === "root") return unproven(edition, record, root)
  // The folder is within the project, so that the modules find its packages.
  mkdirSync(join(root, "build"), { recursive: true })
  const folder = mkdtempSync(join(root, "build", "v4-"))
  try {
    translate(folder)
    return await unproven(edition, record, folder)
  } finally {
    rmSync(folder, { recursive: true })
  }
}
