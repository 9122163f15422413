/** The model test of the cache layer, which `lab/model/README.md` describes. It takes over timers, so it has its own process. */
import { describe, expect, it } from "vitest"
import { optionNames } from "../src/cache/options/checkOptions.js"
import { storeOptions } from "./lab/model/generate.js"
import { isInstalled } from "./redis/programs.js"
import { run } from "./support/program.js"

/** What the model prints, also if it has found something. */
const model = (...args: ReadonlyArray<string>): Promise<string> =>
  run("model", { args }).catch((error: Error & { readonly stdout?: string }) => `${error.stdout}\n${error.message}`)

/** The lines for the programs that once failed: each has its name, and the rule that it breaks. */
const replay = async (servers: string, ...args: ReadonlyArray<string>) => {
  const output = await model(
    "--programs",
    "test/lab/model/found.jsonl",
    "--servers",
    servers,
    "--stories",
    "0",
    ...args
  )
  const lines = output.split("\n\n")[0]?.trim().split("\n") ?? []
  expect(lines.length).toBeGreaterThan(2)
  return lines
}

it("the generator knows every option of a store", () => {
  expect(Object.keys(storeOptions).sort()).toEqual(optionNames().toSorted())
})

for (const [name, servers, seeds] of [
  ["nodes", "nodes,production", 20],
  ["Redis", "redis", 10]
] as const) {
  describe.skipIf(servers === "redis" && !isInstalled)(`on ${name}`, () => {
    it(`${seeds} programs get no old value, make no needless load, and recover`, async () => {
      expect(await model("--seeds", `${seeds}`, "--servers", servers)).toMatch(
        /^\d+ programs, \d{3,} reads, .*: no finding\n$/
      )
    })

    it("the programs that once failed break no rule", async () => {
      expect((await replay(servers)).filter((line) => !line.endsWith(": no finding"))).toEqual([])
    })

    it("the judges find the faults of the last release", async () => {
      const lines = (await replay(servers, "--released", "all")).filter((line) => line.startsWith("0.2.0"))
      expect(lines.length).toBeGreaterThan(2)
      expect(lines.filter((line) => line.endsWith(": no finding"))).toEqual([])
    })
  })
}
