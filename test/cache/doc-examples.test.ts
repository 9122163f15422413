/** Runs the examples of the doc comments. A comment after `console.log(…)` is what that line must print. */
import { format } from "node:util"
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import { TestCluster } from "effect-ghostdb"
import { vi } from "vitest"
import { isProgram, snippets, write } from "../docs/snippets.ts"

/**
 * The modules whose examples start or reach a server at a fixed address, or need one through their layer. Their
 * statements are run, but not their `program`.
 */
const withServers = /\b(Gateway|Redis|NodeServer|RaftGroup|Monitor|KeyValueStore|Persistence)\.ts:/

const examples = snippets
  .comments()
  .filter((example) => !isProgram(example))
  .map(({ code, source }) => {
    const hasProgram = /^const program\b/m.test(code) && !withServers.test(source)
    return { source, code: hasProgram ? `${code}\nexport { program }` : code }
  })

const moduleOf = (source: string) => source.replace(/:\d+$/, "")

it("the doc comments have examples with programs", () => {
  assert.isAbove(examples.filter(({ code }) => code.endsWith("export { program }")).length, 30)
})

for (const [at, { file, snippet }] of write("comment-examples", examples).entries()) {
  // A test keeps its name when its example moves to another line.
  const module = moduleOf(snippet.source)
  const number = examples.slice(0, at + 1).filter(({ source }) => moduleOf(source) === module).length
  it(`example ${number} of ${module} runs, and prints what it says`, async () => {
    const { program = Effect.void }: { readonly program?: Effect.Effect<unknown> } = await import(file)
    const printed: Array<string | undefined> = []
    const log = vi.spyOn(console, "log").mockImplementation((...parts) => printed.push(format(...parts)))
    await Effect.runPromise(Effect.provide(program, TestCluster.layer())).finally(() => log.mockRestore())
    const promised = [...snippet.code.matchAll(/console\.log\(.*\) \/\/ (.*)/g)].map(([, line]) => line)
    assert.deepStrictEqual(printed, promised, snippet.source)
  })
}
