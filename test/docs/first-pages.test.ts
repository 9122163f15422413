/** What a newcomer reads first: programs that run. */
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { expect, it } from "@effect/vitest"
import { published, root } from "./snippets.ts"

const text = (file: string) => readFileSync(join(root, file), "utf8")

it("the README's first effect is the one that a clone runs on nodes", () => {
  const greetingIn = (file: string) => /^const greeting = .*?^\)$/ms.exec(text(file))?.[0] ?? `none in ${file}`
  expect(greetingIn("README.md")).toBe(greetingIn("examples/greeting.ts"))
})

it("no page has TypeScript in a block that the tests do not run", () => {
  expect(published().filter((file) => text(file).includes("```typescript"))).toEqual([])
})
