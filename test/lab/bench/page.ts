/** Writes what a run has printed into the documents. */
import { readFileSync, writeFileSync } from "node:fs"

const change = (path: string, part: RegExp, text: string) => {
  const file = new URL(path, import.meta.url)
  const before = readFileSync(file, "utf8")
  if (!part.test(before)) throw new Error(`${file.pathname} has no place for the results`)
  writeFileSync(
    file,
    before.replace(part, () => text)
  )
}

/** The guide's page on speed, of which the README rounds a few figures, and the laboratories' page. */
const pages = { guide: "../../../examples/guide/speed.md", lab: "../README.md" }

/** Replaces the table with the same first two headings. */
export const writeTable = (page: keyof typeof pages, table: string): void => {
  const [, first = "", second = ""] = table.split("|").map((cell) => cell.trim().replace(/[^\w ]/g, "."))
  change(pages[page], new RegExp(`^\\| ${first} +\\| +${second} \\|.*(\\n\\|.*)*`, "m"), table)
}

/** Replaces the guide's sentence on the servers and the machine. */
export const writeMachine = (sentence: string): void =>
  change(pages.guide, /^The servers ran on the same machine.*/m, sentence)

/** Replaces the results on the benchmark's page. */
export const writeResults = (printed: string): void => change("README.md", /(?<=^## Results\n).*/ms, `\n${printed}\n`)
