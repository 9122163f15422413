/** What programs written for a release would miss in the current sources. */
import { existsSync, readdirSync, readFileSync } from "node:fs"
import { join } from "node:path"
import { importingV4 } from "../../src/build/imports.js"
import { compile, root } from "../support/compiler.ts"
import { entries } from "../support/entries.ts"
import { type Edition, editions, effect4In } from "./editions.ts"
import { withTranslated } from "./translated.ts"

/** What an edition of the release offered, as statements that the compiler checks. */
export const recordOf = (edition: Edition): string =>
  readFileSync(join(root, "test/released", editions[edition].record), "utf8")

/** Something that a release offered, and why the compiler says that it is no longer there. */
export interface Missing {
  readonly name: string
  readonly reason: string
}

/** The files of this name in the folders of the releases. */
const ofReleases = (name: string) =>
  readdirSync(join(root, "test/released"))
    .map((release) => `test/released/${release}/${name}`)
    .filter((file) => existsSync(join(root, file)))

/** The objects that programs of releases write themselves, by a name for the compiler. One text serves both editions. */
const handWritten = (edition: Edition) =>
  ofReleases("handWritten.ts").map((file, at) => {
    const text = readFileSync(join(root, file), "utf8")
    return { file, name: `handWritten${at}.ts`, text: edition === "v4" ? importingV4(text) : text }
  })

/** The statements of a record, and the programs, that do not hold for an edition whose sources are in this project. */
const unproven = async (edition: Edition, record: string, project: string): Promise<ReadonlyArray<Missing>> => {
  const paths = {
    ...Object.fromEntries(
      entries.map(({ name, source }) => [join(editions[edition].name, name), [join(project, source)]])
    ),
    ...(edition === "v4" ? effect4In(root) : {})
  }
  // The project's own compilation leaves out the programs that are written for Effect 4 alone.
  const files = edition === "v4" ? ofReleases("program-v4.ts") : []
  const written = handWritten(edition)
  const promise = readFileSync(join(root, "test/released/promise.ts"), "utf8")
  const { problems } = await compile(
    new Map([
      ["declarations.ts", record],
      ["promise.ts", promise],
      ...written.map(({ name, text }) => [name, text] as const)
    ]),
    { files, options: { paths, declaration: false } }
  )
  const lines = record.split("\n")
  const statements = (problems.get("declarations.ts") ?? []).map(({ line, message }) => ({
    name: /^ {2}"(.+?)": /.exec(lines[line - 1] ?? "")?.[1] ?? "an export",
    reason: message
  }))
  const programs = [...files.map((file) => ({ file, name: file })), ...written].flatMap(({ file, name }) =>
    (problems.get(name) ?? []).map(({ line, message }) => ({ name: `${file}:${line}`, reason: message }))
  )
  return [...statements, ...programs]
}

/** The statements of an edition's record that do not hold for the current sources. */
export const missing = (edition: Edition, record = recordOf(edition)): Promise<ReadonlyArray<Missing>> =>
  edition === "root"
    ? unproven(edition, record, root)
    : withTranslated([], (folder) => unproven(edition, record, folder))
