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

/** Replaces the section on speed in the project's README. */
export const writeCalls = (printed: string): void =>
  change("../../../README.md", /(?<=^## Speed\n).*?(?=^## )/ms, `\n${printed}\n\n`)

/** Replaces the results on the benchmark's page. */
export const writeResults = (printed: string): void => change("README.md", /(?<=^## Results\n).*/ms, `\n${printed}\n`)
