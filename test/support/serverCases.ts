/** Finds the files of which `npm test` leaves cases out. A list of them could miss one, whose cases would never run. */
import { existsSync, readFileSync } from "node:fs"
import { dirname, join } from "node:path"

/** The helpers and contracts that a file imports. The package's sources declare no tests. */
const helpersOf = (path: string, text: string) =>
  Array.from(text.matchAll(/"(\.\.?\/[^"]+\.ts)"/g), ([, name = ""]) => name)
    .filter((name) => !name.includes("/src/"))
    .map((name) => join(dirname(path), name))
    .filter(existsSync)

/** Whether a test file, or a contract that it imports, has a case that needs a server or another program. */
export const hasServerCases = (file: string): boolean => {
  const reached = new Set([file].filter(existsSync))
  for (const path of reached) {
    const text = readFileSync(path, "utf8")
    if (/\.skipIf\b/.test(text)) return true
    for (const helper of helpersOf(path, text)) reached.add(helper)
  }
  return false
}
