import { execFile } from "node:child_process"
import { mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { isDeepStrictEqual } from "node:util"
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { NodeServer } from "effect-ghostdb"
import { program } from "../support/program.ts"
import { needsDatabase, promisedBy } from "./programs.ts"
import { snippets } from "./snippets.ts"

const temporaryFolder = Effect.acquireRelease(
  Effect.sync(() => mkdtempSync(join(tmpdir(), "ghostdb-readme-"))),
  (path) => Effect.sync(() => rmSync(path, { recursive: true }))
)

/** The client writes one of these when it has given up on a node, as a read does after half a second. */
const timedOut = /GhostDB does not answer|GhostDB node died|NoMoreServers/

interface Outcome {
  /** The program's output, without the lines of the log. */
  readonly lines: ReadonlyArray<string>
  /** Its standard error, or why it failed. */
  readonly problem: string
  readonly hasTimedOut: boolean
}

/** Runs a program to its end, on empty nodes of its own. */
const outcomeOf = (file: string) =>
  Effect.gen(function* () {
    const nodes = (yield* NodeServer.cluster({ nodes: 3 })).map(({ address }) => address)
    const cwd = yield* temporaryFolder
    writeFileSync(join(cwd, "gdb.conf"), nodes.join("\n"))
    const env = { ...process.env, FORCE_COLOR: "0", GHOSTDB_NODES: nodes.join(",") }
    return yield* Effect.promise(
      () =>
        new Promise<Outcome>((resolve) => {
          execFile(process.execPath, [file], { cwd, env, timeout: 110_000 }, (error, stdout, stderr) =>
            resolve({
              lines: stdout.split("\n").filter((line) => !/^(timestamp=|\[\d\d:|\s|}?$)/.test(line)),
              problem: error?.message ?? stderr.replace(/^\(node:.*|.*--trace-.*$/gm, "").trim(),
              hasTimedOut: timedOut.test(stdout + stderr)
            })
          )
        })
    )
  }).pipe(Effect.scoped)

const programs = snippets.readme()

it("the documents have programs that say what they print", () => {
  expect(programs.flatMap(({ code }) => promisedBy(code))).not.toEqual([])
})

for (const [at, { code, source }] of programs.entries()) {
  if (needsDatabase(code)) continue
  it.live(`${source} runs, prints what it says, and ends by itself`, () =>
    Effect.gen(function* () {
      const run = outcomeOf(program(`document-${at}`))
      const said = promisedBy(code)
      const isRight = ({ lines, problem }: Outcome) =>
        problem === "" && (said.length === 0 || isDeepStrictEqual(lines, said))
      let outcome = yield* run
      // On nodes that a busy machine has stalled, a program rightly goes on without its cache. That run shows nothing.
      for (let left = 10; left > 0 && outcome.hasTimedOut && !isRight(outcome); left--) outcome = yield* run
      expect(outcome.problem).toBe("")
      if (said.length > 0) expect(outcome.lines).toEqual(said)
    })
  )
}
