/** Each page of the guide says under its title what to write with Effect 4. The codemod knows what that is. */
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { describe, expect, it } from "@effect/vitest"
import { document } from "../../src/build/effect4/codemod/Rewrite.js"
import * as Surface from "../../src/build/effect4/codemod/Surface.js"
import { programsOf } from "../../src/build/programs.js"
import { published, root } from "./snippets.js"

const surface = Surface.ofEffect(join(root, "node_modules", "effect4"))

/** The modules that a page's programs import, their members (with a bracket if they take a list), and changed words. */
const namesIn = (page: string): ReadonlySet<string> => {
  const code = programsOf(page).flatMap(({ blocks }) => blocks)
  const names = /(?<=from ")effect\/[^"]+|\b[A-Z]\w+\.\w+(?:\(\[)?|concurrency: "unbounded"/g
  return new Set([...(code.join("\n").match(names) ?? []), ...(page.match(/\bSchemaError\b/) ?? [])])
}

describe("with Effect 4, a reader knows what to write", () => {
  for (const file of published().filter((file) => file.includes("guide") && !file.endsWith("effect4.md"))) {
    it(file, () => {
      const page = readFileSync(join(root, file), "utf8")
      const [, line = ""] = page.split("\n\n")
      expect(line).toMatch(/^> \*\*Effect 4:\*\* import from \[`effect-ghostdb\/v4`\]\(effect4\.md\)\./)
      const body = page.replace(line, "")
      const before = namesIn(body)
      const after = namesIn(document(file, body, surface).text)
      expect([...after].filter((name) => !before.has(name) && !line.includes(name))).toEqual([])
    })
  }
})
