/** The rights that the guide lists. */
import { readFileSync } from "node:fs"
import { expect } from "@effect/vitest"

/** The rights in these rows of the guide's table. */
export const documented = (...rows: ReadonlyArray<string>) => {
  const lines = readFileSync(new URL("../../examples/guide/redis.md", import.meta.url), "utf8").split("\n")
  return rows.flatMap((row) => {
    const line = lines.find((line) => line.startsWith(`| ${row} `)) ?? ""
    return line.replaceAll("\\|", "|").match(/\+[a-z|-]+/g) ?? expect.fail(`the guide has no rights for ${row}`)
  })
}
