import { execFile } from "node:child_process"
import { mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { promisify } from "node:util"
import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { NodeServer } from "effect-ghostdb"
import { program } from "../support/program.js"
import { snippets } from "./snippets.js"

const temporaryFolder = Effect.acquireRelease(
  Effect.sync(() => mkdtempSync(join(tmpdir(), "ghostdb-readme-"))),
  (path) => Effect.sync(() => rmSync(path, { recursive: true }))
)

/** What a program says that it prints: the comments after its calls of `console.log`. */
const promised = (code: string) => [...code.matchAll(/console\.log\(.*\) \/\/ (.*)/g)].map(([, line]) => line)

/** Runs a program to its end. Returns its lines without those of the log, and its standard error or why it failed. */
const outcomeOf = (file: string, cwd: string, nodes: ReadonlyArray<string>) =>
  Effect.promise(() =>
    promisify(execFile)(process.execPath, [file], {
      cwd,
      timeout: 110_000,
      env: { ...process.env, FORCE_COLOR: "0", GHOSTDB_NODES: nodes.join(",") }
    }).then(
      ({ stderr, stdout }) => ({
        lines: stdout.split("\n").filter((line) => !/^(timestamp=|\[\d\d:|\s|}?$)/.test(line)),
        problem: stderr.replace(/^\(node:.*|.*--trace-.*$/gm, "").trim()
      }),
      (error: Error) => ({ lines: [], problem: error.message })
    )
  )

it.scopedLive("every program in the documents runs, prints what it says, and ends by itself", () =>
  Effect.gen(function* () {
    const servers = yield* NodeServer.cluster({ nodes: 3 })
    const nodes = servers.map(({ address }) => address)
    const cwd = yield* temporaryFolder
    writeFileSync(join(cwd, "gdb.conf"), nodes.join("\n"))
    const programs = snippets.readme()
    expect(programs.flatMap(({ code }) => promised(code))).not.toEqual([])
    yield* Effect.forEach(
      programs,
      ({ code, source }, at) =>
        Effect.map(outcomeOf(program(`document-${at}`), cwd, nodes), ({ lines, problem }) => {
          expect(problem, source).toBe("")
          if (promised(code).length > 0) expect(lines, source).toEqual(promised(code))
        }),
      { concurrency: 2 }
    )
  })
)
