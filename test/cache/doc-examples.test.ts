/** Runs the examples in the doc comments of a store's methods. A comment after `console.log(…)` is what it must print. */
import { format } from "node:util"
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { GhostDBTest } from "effect-ghostdb"
import { vi } from "vitest"
import { snippets, write } from "../docs/snippets.js"

it("the example of each method of a store prints what its comments say", async () => {
  const examples = snippets.comments().filter(({ source }) => /\b(StoreOf|CachedFunction)\.ts:/.test(source))
  assert.isNotEmpty(examples)
  const modules = examples.map(({ code, source }) => ({ source, code: `${code}\nexport { program }` }))
  for (const { file, snippet } of write("store-examples", modules)) {
    const { program }: { readonly program: Effect.Effect<void> } = await import(file)
    const printed: Array<string | undefined> = []
    const log = vi.spyOn(console, "log").mockImplementation((...parts) => printed.push(format(...parts)))
    await Effect.runPromise(Effect.provide(program, GhostDBTest)).finally(() => log.mockRestore())
    const promised = [...snippet.code.matchAll(/console\.log\(.*\) \/\/ (.*)/g)].map(([, line]) => line)
    assert.deepStrictEqual(printed, promised, snippet.source)
  }
})
