/** The package's published entry points. */
import { readdirSync } from "node:fs"

/** Each entry point, with the path of its source in the project. A file in `src/entry` makes a subpath. */
export const entries = [
  { name: ".", source: "src/index.ts" },
  ...readdirSync(new URL("../../src/entry", import.meta.url))
    .filter((file) => file.endsWith(".ts"))
    .map((file) => ({ name: `./${file.replace(/\.ts$/, "")}`, source: `src/entry/${file}` }))
]

/** The source of an entry point, by its name without the package's name. */
export const sourceOf = (name: string): string => {
  const entry = entries.find((entry) => entry.name === `./${name}`)
  if (entry === undefined) throw new Error(`${name} is not exported`)
  return entry.source
}

/** The entry points that run without Node.js. */
export const neutral = ["Client", "GhostDB", "GhostDBTest", "FetchTransport", "HttpClientTransport"]
