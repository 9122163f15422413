/** Each test belongs to a stage, and `.ci/run` has each stage. */
import { mkdtempSync, readdirSync, readFileSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { expect, it } from "vitest"
import { beyondShare } from "./quick/shares.ts"
import { filesOf, listed, stages } from "./stages.ts"
import { hasServerCases } from "./support/serverCases.ts"

const text = (file: string) => readFileSync(file, "utf8")

const files = ["src", "test", "examples"]
  .flatMap((top) => readdirSync(top, { recursive: true }).map((file) => `${top}/${file}`))
  .filter((file) => /\.(test|spec)\.\w+$/.test(file))

const script = text(".ci/run")
const scheduled = [...script.matchAll(/^(?:default|release|nightly)=\((.*)\)$/gm)]
  .flatMap(([, words = ""]) => words.split(" "))
  .filter((word) => !word.includes("$"))

it("every test file belongs to a stage", () => {
  const run = ["quick", "servers", "long", "valkey", "drivers", "drill", "tools"].flatMap(filesOf)
  expect(files.filter((file) => !run.includes(file))).toEqual([])
})

it("the stage servers repeats a quick file only for its cases that need a server", () => {
  const repeated = filesOf("quick").filter((file) => stages.servers?.(file))
  expect(repeated).toContain("test/cache/flight/unstored.test.ts")
  expect(repeated).not.toContain("test/architecture.test.ts")
})

it("such cases are also found in a contract that a file's helper imports", () => {
  const folder = mkdtempSync(join(tmpdir(), "cases-"))
  const write = (name: string, code: string) => writeFileSync(join(folder, name), code)
  write("a.test.ts", 'import "./plain.ts"; import "./helper.ts"')
  write("plain.ts", "")
  write("helper.ts", 'import "./contract.ts"')
  write("contract.ts", 'import "./helper.ts"')
  expect(hasServerCases(join(folder, "a.test.ts"))).toBe(false)
  write("contract.ts", text("test/model.more.test.ts"))
  expect(hasServerCases(join(folder, "a.test.ts"))).toBe(true)
})

it("a file that no list names runs for each change, unless it needs Valkey", () => {
  const stagesOf = (file: string) => Object.keys(stages).filter((stage) => stages[stage]?.(file))
  expect(stagesOf("test/cache/new.test.ts")).toEqual(expect.arrayContaining(["quick", "newest"]))
  expect(stagesOf("test/redis/new.test.ts")).toEqual(expect.arrayContaining(["servers", "valkey"]))
  expect(stagesOf("test/redis/new.valkey.test.ts")).toEqual(["valkey"])
})

it("only the stage drill runs the drill's nightly cases", () => {
  expect(Object.keys(stages).filter((stage) => filesOf(stage).includes("test/drill/nightly.test.ts"))).toEqual([
    "drill"
  ])
})

it("every entry of the lists names a test file", () => {
  expect(listed.filter((part) => !files.some((file) => file.includes(part)))).toEqual([])
})

it("every stage runs for each change or at night, and CONTRIBUTING has a row for it", () => {
  const defined = Array.from(script.matchAll(/^stage_([\w-]+)\(\)/gm), ([, stage]) => stage)
  expect(scheduled.toSorted()).toEqual(defined.toSorted())
  expect(scheduled).toEqual(expect.arrayContaining(Object.keys(stages)))
  expect(scheduled.filter((stage) => !text(".github/CONTRIBUTING.md").includes(`\n| \`${stage}\``))).toEqual([])
})

it("the groups that run as several sequences still run each of their stages once", () => {
  const groups = [...script.matchAll(/^ {2}"\$\{(\w+)\[\*\]\}"\)$(.*?);;$/gms)]
  expect(groups.map(([, group]) => group)).toEqual(["default", "release"])
  for (const [, group, body = ""] of groups) {
    const started = body.match(/(?<=^ +run |side_by_side ).*/gm) ?? []
    const members = new RegExp(`^${group}=\\((.*)\\)$`, "m").exec(script)?.[1]
    expect(started.join(" ").replaceAll('"', "").split(" ").toSorted()).toEqual(members?.split(" ").toSorted())
  }
})

it("a quick file that grows beyond its share is reported", () => {
  const times = new Map(Array.from({ length: 99 }, (_, at) => [`${at}.test.ts`, 1000]))
  expect(beyondShare(times)).toEqual([])
  expect(beyondShare(times.set("grown.test.ts", 11_000))).toEqual([
    "grown.test.ts took 11.0 s, and its share is 8.8 s."
  ])
})
