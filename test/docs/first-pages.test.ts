/** What a newcomer reads first: programs that run. */
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { expect, it } from "@effect/vitest"
import { published, root } from "./snippets.ts"

const text = (file: string) => readFileSync(join(root, file), "utf8")

it("the README's first program is the file that a clone runs", () => {
  const [, first = ""] = /^```ts\n(.*?)^```$/ms.exec(text("README.md")) ?? []
  expect(first).toBe(text("examples/greeting.ts"))
})

it("no page has TypeScript in a block that the tests do not run", () => {
  expect(published().filter((file) => text(file).includes("```typescript"))).toEqual([])
})
