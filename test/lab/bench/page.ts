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

/** Replaces the results on the guide's page on speed. The README rounds a few of them. */
export const writeCalls = (printed: string): void =>
  change("../../../examples/guide/speed.md", /(?<=^## Results\n).*?(?=^## )/ms, `\n${printed}\n\n`)

/** Replaces the results on the benchmark's page. */
export const writeResults = (printed: string): void => change("README.md", /(?<=^## Results\n).*/ms, `\n${printed}\n`)
