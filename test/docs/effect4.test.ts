/** The guide is written for Effect 4, and its first five pages need only `GhostDB.store`. */
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { expect, it } from "@effect/vitest"
import { importingRoot } from "../../src/build/imports.js"
import { programsOf, suitesOf } from "./programs.js"
import { published, root } from "./snippets.js"

const text = (file: string) => readFileSync(join(root, file), "utf8")

it.each([3, 4] as const)("a reader with Effect %i pastes only imports of that edition", (edition) => {
  const imports = published()
    .flatMap((file) => [...programsOf(text(file), edition), ...suitesOf(text(file), edition)])
    .flatMap(({ blocks }) => blocks.join("").match(/from "effect-ghostdb.*?"/g) ?? [])
  expect(imports.length).toBeGreaterThan(30)
  expect(imports.filter((name) => name.includes("/v4") !== (edition === 4))).toEqual([])
})

it("the README's first program is the file that a clone runs", () => {
  const [, first = ""] = /^```ts\n(.*?)^```$/ms.exec(text("README.md")) ?? []
  expect(importingRoot(first)).toBe(text("examples/greeting.ts"))
})

it("no page has TypeScript in a block that the tests do not run", () => {
  expect(published().filter((file) => text(file).includes("```typescript"))).toEqual([])
})

it.each(["getting-started", "stores", "invalidation", "testing", "consistency"])(
  "%s.md teaches GhostDB.store, without the options for experts",
  (page) => {
    const content = text(`examples/guide/${page}.md`)
    expect(content).toContain("GhostDB.store(")
    expect(content).not.toMatch(/forSchema|expiry|version[`:]|(?<!--)replicas|wrapper/)
  }
)
