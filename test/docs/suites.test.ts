/** Runs the tests that the documents show. */
import { describe } from "@effect/vitest"
import { snippets, write } from "./snippets.ts"

for (const { file, snippet } of write("docs-suites", snippets.suites())) {
  describe(snippet.source, async () => {
    await import(file)
  })
}
