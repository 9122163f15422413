/** The benchmark runs, and prints the tables that the guide and a fixture have. Its times are not judged. */
import { mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { Effect } from "effect"
import { beforeAll, describe, expect, it, onTestFinished } from "vitest"
import { isInstalled } from "../../redis/programs.ts"
import * as Postgres from "../../support/postgres.ts"
import { isLinux } from "../../support/tools.ts"
import { root, run, succeed } from "../package/support.ts"
import { buildPackage } from "./builds.ts"

const bench = (args: string, env?: NodeJS.ProcessEnv) =>
  run(
    process.execPath,
    `--conditions=ghostdb-source test/lab/main.ts bench --quick --no-build ${args}`.split(" "),
    root,
    env
  )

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

/** The figure in the first line with a label, under a heading of the first table that has it. */
const figureOf = (markdown: string, label: string, heading: string) => {
  const [headings = [], ...lines] = tablesOf(markdown).find(([first]) => first?.includes(heading)) ?? []
  return Number.parseFloat(lines.find(([first]) => first === label)?.[headings.indexOf(heading)] ?? "")
}

const pages = ["examples/guide/speed.md", "test/fixtures/bench-tables.txt"]
  .map((file) => readFileSync(join(root, file), "utf8"))
  .join("\n")

/** The first heading of each table, by its name in `--only`. */
const headings = {
  reads: "read",
  writes: "work",
  mix: "reads for each write",
  drivers: "a plain read",
  request: "five reads in a row",
  consistent: "consistent ÷ no near cache",
  calls: "call",
  servers: "call and server"
}

describe.runIf(isInstalled && isLinux)("the benchmark", () => {
  beforeAll(() => Effect.runPromise(buildPackage))

  // Each table has a run of its own, because on a busy machine all of them take longer than one command may.
  it.runIf(Postgres.isInstalled).each(Object.entries(headings))(
    "prints the recorded table for --only %s, with a figure in each cell that has one there",
    { timeout: 900_000 },
    async (name, heading) => {
      const { code, stderr, stdout } = await bench(`--only ${name}`)
      expect(code, stdout + stderr).toBe(0)
      const [printed, written] = [stdout, pages].map((markdown) =>
        tablesOf(markdown)
          .map(formOf)
          .find(([first]) => first?.[0] === heading)
      )
      expect(printed).toBeDefined()
      expect(printed).toEqual(written)
    }
  )

  describe.runIf(Postgres.isInstalled)("of a whole service", { timeout: 900_000 }, () => {
    it("prints the guide's columns, and counts what each contender sends", async () => {
      const contenders = "none,ioredis,bentocache,plain@this,near@twin,nodes-3@this"
      const { code, stderr, stdout } = await bench(
        `--only service --against twin=. --contender ${contenders} --mix 5,1,1`
      )
      expect(code, stdout + stderr).toBe(0)
      expect(stdout).not.toMatch(/NaN|Infinity/)
      const written = tablesOf(pages).find(([first]) => first?.[0] === "a whole service")?.[0]
      expect(tablesOf(stdout)[0]?.[0]).toEqual(expect.arrayContaining(written!))
      const reads = figureOf(stdout, "no cache", "misses")
      expect(figureOf(stdout, "no cache", "statements")).toBeGreaterThan(reads)
      expect(figureOf(stdout, "no cache", "commands")).toBe(0)
      expect(figureOf(stdout, "ioredis by hand", "keys read")).toBe(reads)
      expect(stdout).toContain(`GET ${reads.toFixed(2)}`)
      for (const label of ["near cache of twin", "near cache, 3 nodes"]) {
        for (const count of ["keys read", "confirmations"]) expect(figureOf(stdout, label, count)).toBeGreaterThan(0)
      }
    })

    it("gives no old response after a mix whose proxies have moved the keys of nodes", async () => {
      const { code, stderr, stdout } = await bench(
        "--only service --contender ioredis,nodes-3 --mix 20,0/1,1 --mix 5,0,1,2 --warm-up 50"
      )
      expect(code, stdout + stderr).toBe(0)
    })

    it("finds old responses of a Map in two processes, and none of this package or without a cache", async () => {
      const { code, stderr, stdout } = await bench(
        "--only service --contender none,map,near,nodes-1 --mix 20,0,16,2 --rounds 2 --warm-up 50"
      )
      expect(code, stdout + stderr).toBe(0)
      expect(figureOf(stdout, "a `Map`", "wrong")).toBeGreaterThan(0)
      for (const label of ["no cache", "near cache", "near cache, 1 node"]) {
        expect(figureOf(stdout, label, "raced")).toBeGreaterThan(0)
        expect(figureOf(stdout, label, "wrong")).toBe(0)
      }
    })
  })

  it.runIf(Postgres.isInstalled)("counts the parts of a transaction on Drizzle", { timeout: 900_000 }, async () => {
    const { code, stderr, stdout } = await bench("--only budget")
    expect(code, stdout + stderr).toBe(0)
    expect(stdout).not.toMatch(/NaN|Infinity/)
    const label = "transaction, undeclared table"
    const ofCached = stdout.slice(stdout.lastIndexOf("| the parts"))
    expect(figureOf(stdout, label, "statements")).toBe(5)
    for (const count of ["fibers", "scopes", "timers", "statements"]) {
      expect(figureOf(ofCached, label, count), count).toBeGreaterThan(figureOf(stdout, label, count))
    }
  })

  it("compares the client with another", { timeout: 900_000 }, async () => {
    const { code, stderr, stdout } = await bench("--only get-many")
    expect(code, stdout + stderr).toBe(0)
    expect(figureOf(stdout, "effect-ghostdb, many keys", "× ioredis-pipeline")).toBeGreaterThan(0)
  })

  it("says what it leaves out without PostgreSQL", async () => {
    const folder = mkdtempSync(join(tmpdir(), "only-redis-"))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    symlinkSync((await succeed("sh", ["-c", "command -v redis-server"], root)).trim(), join(folder, "redis-server"))
    const { code, stdout } = await bench("--only reads", { PATH: folder })
    expect(stdout).toContain("PostgreSQL is not installed, so the tables of reads and writes are left out.")
    expect(code).toBe(1)
  })
})
