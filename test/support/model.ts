/** Runs the model test, which `lab/model/README.md` describes. It takes over timers, so it has its own process. */
import { expect } from "vitest"
import { run } from "./program.ts"

/** `npm test` runs so many seeds of the short run, without Redis. */
export const quickSeeds = 20

/** The limit only catches hangs. One process runs many seeds, because each further one would warm up again. */
export const timeout = 900_000

/** What the model prints, also if it has found something. */
export const model = (...args: ReadonlyArray<string>): Promise<string> =>
  run("model", { args, timeout }).catch(
    (error: Error & { readonly stdout?: string }) => `${error.stdout}\n${error.message}`
  )

/** Fails if the program of one of these seeds breaks a rule. */
export const expectNoFinding = async (servers: string, first: number, last: number): Promise<void> => {
  expect(await model("--from", `${first}`, "--seeds", `${last - first + 1}`, "--servers", servers)).toMatch(
    /^\d+ programs, \d{3,} reads, .*: no finding\n$/
  )
}

/** The lines for the programs that once failed: each has its name, and the rule that it breaks. */
export const replay = async (servers: string, ...args: ReadonlyArray<string>): Promise<ReadonlyArray<string>> => {
  const saved = ["--programs", "test/lab/model/found.jsonl", "--stories", "0"]
  const output = await model(...saved, "--servers", servers, ...args)
  const lines = output.split("\n\n")[0]?.trim().split("\n") ?? []
  expect(lines.length).toBeGreaterThan(2)
  return lines
}
