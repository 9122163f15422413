/** The logic of `npm run lab -- mutate`. Stryker itself is not installed for these tests. */
import { execFileSync } from "node:child_process"
import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import process from "node:process"
import { transformSync } from "esbuild"
import { describe, expect, it } from "vitest"
import { hasGit } from "../../support/tools.ts"
import { emptiable } from "./emptying.ts"
import { areAllNoticed, choose, type Judged, type Mutant, mutantsOf, show, type Verdict } from "./mutants.ts"
import { BadRequest, changedSince, requestOf } from "./request.ts"
import { roundsFor } from "./rounds.ts"

const request = (line: string) => requestOf(process.cwd(), line.split(" ").filter(Boolean))
const file = "src/cache/lookup/NamedTags.ts"

describe("the arguments", () => {
  it("name lines, files and folders", () => {
    expect(request(`${file}:66-99 ./${file}:7`).places).toEqual([
      { file, first: 66, last: 99 },
      { file, first: 7, last: 7 }
    ])
    const files = request("src/cache/").places.map(({ file }) => file)
    expect(files).toContain(file)
    expect(files).not.toContain("src/cache/README.md")
  })

  it.each([
    [file, "test/cache/table-driven/reads.test.ts", "test/outbox/tables.test.ts"],
    ["src/outbox/check/TrustedTables.ts", "test/outbox/tables.test.ts", "test/outbox/apply/drain.test.ts"],
    ["src/cache/audit/UndeclaredTables.ts", "test/outbox/audit/audits.test.ts", "test/cache/tags/tags.test.ts"],
    [`${file} --tests near/ --tests cache/tags`, "test/cache/tags/tags.test.ts", "test/cache/lookup/named-tags.test.ts"]
  ])("%s is judged by %s, and not by %s", (line, fit, unfit) => {
    expect(request(line).tests).toContain(fit)
    expect(request(line).tests).not.toContain(unfit)
  })

  it.each([
    ["", "Name a place"],
    ["src/nothing.ts", "There is no file"],
    ["test/setup.ts", "has no source"],
    ["src/cache:3", "is a folder"],
    [`${file}:9-3`, "names no line"],
    [`${file}:0`, "names no line"],
    [`${file} --sample 1.5`, "whole number"],
    [`${file} --seed 3`, "needs --sample"],
    [`${file} --sample 3 --again`, "takes new mutants"],
    [`${file} --tests nowhere`, "No test file"],
    [`${file} --fast`, "--fast"],
    ["src/GhostDB.ts", "Name its tests"],
    ["--since no-such-branch", "knows no revision"]
  ])("%j is refused", (line, message) => {
    expect(() => request(line)).toThrow(BadRequest)
    expect(() => request(line)).toThrow(message)
  })
})

it.skipIf(!hasGit)("a change has its committed, uncommitted and new lines, and the neighbours of removed ones", () => {
  const root = mkdtempSync(join(tmpdir(), "changes-"))
  const write = (name: string, lines: string) => writeFileSync(join(root, name), `${[...lines].join("\n")}\n`)
  const git = (line: string) =>
    execFileSync("git", `-c user.name=a -c user.email=a@example.com -c commit.gpgsign=false ${line}`.split(" "), {
      cwd: root
    })
  mkdirSync(join(root, "src"))
  write("src/a.ts", "abcdefghi")
  write("src/same.ts", "z")
  for (const line of ["init -q", "add .", "commit -qm first"]) git(line)
  write("src/a.ts", "aXYcdefghi")
  git("commit -qam second")
  write("src/a.ts", "aXYcdeghZ")
  write("src/new.ts", "n")
  write("src/README.md", "r")
  expect(changedSince(root, "HEAD~")).toEqual([
    { file: "src/a.ts", first: 2, last: 3 },
    { file: "src/a.ts", first: 6, last: 7 },
    { file: "src/a.ts", first: 9, last: 9 },
    { file: "src/new.ts", first: 1, last: Number.MAX_SAFE_INTEGER }
  ])
})

/** The mutants that make a 0 of the digit in each line. */
const mutantsIn = (lines: ReadonlyArray<string>) =>
  mutantsOf(
    file,
    lines.join("\n"),
    lines.map((_, line) => ({ location: { start: { line, column: 2 }, end: { line, column: 3 } }, replacement: "0" }))
  )

const lines = Array.from({ length: 40 }, (_, at) => `f(${1 + (at % 9)})`)
const all = mutantsIn(lines)
const everything = { places: [{ file, first: 1, last: 40 }], again: false, sample: undefined, seed: 1 }
const judged = (mutant: Mutant, verdict: Verdict, killer?: string): Judged => ({ ...mutant, verdict, killer })

describe("the choice of mutants", () => {
  it("keeps to the lines", () => {
    const chosen = choose(all, { ...everything, places: [{ file, first: 2, last: 3 }] }, [])
    expect(chosen.map((mutant) => show(mutant, ""))).toEqual([
      `${file}:2\n  - f(2)\n  + f(0)`,
      `${file}:3\n  - f(3)\n  + f(0)`
    ])
  })

  it("draws a sample by its seed, and leaves out judged mutants even if their lines have moved", () => {
    const draw = (seed: number) => choose(all, { ...everything, sample: 10, seed }, [])
    expect(draw(1)).toHaveLength(10)
    expect(draw(1)).toEqual(draw(1))
    expect(draw(2)).not.toEqual(draw(1))
    const record = draw(1).map((mutant) => judged(mutant, "killed"))
    const moved = mutantsIn(["g(1)", ...lines]).slice(1)
    const rest = choose(moved, { ...everything, places: [{ file, first: 1, last: 41 }], sample: 99 }, record)
    expect([...rest.map(({ first }) => first - 1), ...record.map(({ first }) => first)].sort((a, b) => a - b)).toEqual(
      all.map(({ first }) => first)
    )
  })

  it("takes again those whose last verdict has left them alive", () => {
    const verdicts = ["survived", "unreached", "spared", "survived", "hung"] as const
    const record = [...verdicts.map((verdict, at) => judged(all[at]!, verdict)), judged(all[3]!, "killed")]
    expect(choose(all, { ...everything, again: true }, record)).toEqual(all.slice(0, 3))
  })
})

it("a strict run fails for a mutant that is alive, and if no test has failed", () => {
  const killed = judged(all[0]!, "killed", "a.test.ts#a")
  expect(areAllNoticed([killed, judged(all[1]!, "hung")])).toBe(true)
  expect(areAllNoticed([killed, judged(all[1]!, "unreached")])).toBe(false)
  expect(areAllNoticed([judged(all[0]!, "killed")])).toBe(false)
})

it("an emptied function returns a harmless value of its type, and each line keeps its number", () => {
  const path = join(mkdtempSync(join(tmpdir(), "emptied-")), "a.ts")
  const source = [
    "declare const effect: { '~effect/Effect': true }",
    "export const run = () =>",
    "  effect",
    "export const odd = (all: Array<number>) => all.filter((one) => one % 2 === 1)",
    "export class Counter { constructor() { this.add() } async add() { run() } empty() {} }"
  ]
  writeFileSync(path, source.join("\n"))
  const { mutants, text } = emptiable([path])[0]!
  expect(mutants.map(({ after, first }) => `${first}: ${after}`)).toEqual([
    "2: return Effect.void",
    "4: return []",
    "4: return false",
    "5: return Promise.resolve()"
  ])
  expect(text.split("\n")).toHaveLength(source.length)
  expect(() => transformSync(text, { loader: "ts" })).not.toThrow()
})

it("a mutant meets the killers of its neighbours first, then the quick tests, and no more than its time allows", () => {
  const tests = [900, 300, 600, 200].map((millis) => ({
    id: `a.test.ts#${millis}`,
    millis,
    hits: 1,
    path: `${millis}`
  }))
  const order = (millis: number) =>
    roundsFor(all[0]!, tests, [judged(all[1]!, "killed", "a.test.ts#600")], millis)
      .flat()
      .map(({ millis }) => millis)
  expect(order(Infinity)).toEqual([600, 200, 300, 900])
  expect(order(1000)).toEqual([600, 200])
})

it("a test that takes another path comes before the quicker ones that repeat each other", () => {
  const tests = [..."aaab"].map((path, at) => ({ id: `a.test.ts#${at}`, millis: 10 + at, hits: 1, path }))
  expect(roundsFor(all[0]!, tests, [], Infinity).flatMap((round) => round.map(({ path }) => path))).toEqual([..."abaa"])
})
