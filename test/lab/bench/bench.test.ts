/** The benchmark runs, and prints the tables that the guide's page has. Its figures are not judged. */
import { mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { describe, expect, it, onTestFinished } from "vitest"
import { isInstalled } from "../../redis/programs.js"
import * as Postgres from "../../support/postgres.js"
import { isLinux } from "../../support/tools.js"
import { root, run, succeed } from "../package/support.js"
import { sequence } from "./service/requests.js"

// Effect 4's driver for PostgreSQL would have to be installed first.
const bench = (args: string, env?: NodeJS.ProcessEnv) =>
  run(process.execPath, `--import tsx test/lab/main.ts bench --quick --effect 3 ${args}`.split(" "), root, env)

/** The cells of each table, without the line beneath its headings. */
const tablesOf = (markdown: string) =>
  (markdown.match(/(^\|.*\n)+/gm) ?? []).map((table) =>
    table
      .trim()
      .split("\n")
      .filter((_, line) => line !== 1)
      .map((line) => line.split(/ *\| */).slice(1, -1))
  )

/** A table without its figures. It keeps their units, and which cells are empty. */
const formOf = ([headings, ...lines]: Array<Array<string>>) => [
  headings,
  ...lines.map(([label, ...cells]) => [
    label,
    ...cells.map((cell) => cell.replace(/^[\d.,]+/, "N").replace(/ \(\d+ trips?\)/, ""))
  ])
]

/** The first heading of each table, by its name in `--only`. */
const headings = {
  reads: "read",
  writes: "work",
  mix: "reads for each write",
  drivers: "a plain read",
  request: "five reads in a row",
  consistent: "consistent ÷ no near cache",
  calls: "call"
}

describe.runIf(isInstalled && isLinux)("the benchmark", () => {
  // Each table has a run of its own, because on a busy machine all of them take longer than one command may.
  it.runIf(Postgres.isInstalled).each(Object.entries(headings))(
    "prints the guide's table for --only %s, with a figure in each cell that has one there",
    { timeout: 900_000 },
    async (name, heading) => {
      const { code, stderr, stdout } = await bench(`--only ${name}`)
      expect(code, stdout + stderr).toBe(0)
      const page = readFileSync(join(root, "examples/guide/speed.md"), "utf8")
      const [printed, written] = [stdout, page].map((markdown) =>
        tablesOf(markdown)
          .map(formOf)
          .find(([first]) => first?.[0] === heading)
      )
      expect(printed).toBeDefined()
      expect(printed).toEqual(written)
    }
  )

  it("says what it leaves out without PostgreSQL", async () => {
    const folder = mkdtempSync(join(tmpdir(), "only-redis-"))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    symlinkSync((await succeed("sh", ["-c", "command -v redis-server"], root)).trim(), join(folder, "redis-server"))
    const { code, stdout } = await bench("--only reads", { PATH: folder })
    expect(stdout).toContain("PostgreSQL is not installed, so the tables of reads and writes are left out.")
    expect(code).toBe(1)
  })
})

describe("the benchmark of a service", () => {
  it("makes the same requests in each run, with exactly the share of writes", () => {
    const requests = sequence()(400, 5, 3)
    expect(requests).toEqual(sequence()(400, 5, 3))
    expect(requests.filter(({ method }) => method !== "GET")).toHaveLength(20)
  })
})
