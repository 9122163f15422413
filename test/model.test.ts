/** The first seeds of the model test, and its saved programs. `model.more.test.ts` has the rest of the short run. */
import { readdirSync, readFileSync } from "node:fs"
import { expect, it } from "vitest"
import { optionNames } from "../src/cache/options/checkOptions.ts"
import { limitOption } from "./lab/model/generate/reloads.ts"
import { storeOptions } from "./lab/model/generate/setting.ts"
import { shortRun } from "./lab/model/shortRun.ts"
import { expectNoFinding, quickSeeds, replay } from "./support/model.ts"

it("the generator knows every option of a store", () => {
  expect([...Object.keys(storeOptions), limitOption].sort()).toEqual(optionNames().toSorted())
})

it("each number that the judges cite is in the specification", () => {
  const specification = readFileSync("src/specification.md", "utf8")
  const defined = Array.from(specification.matchAll(/^(?:- \*\*|\| )([RVL]\d+)\b/gm), ([, number]) => number)
  const judges = ["test/lab/model/judges", "test/lab/model/outbox/judges"].flatMap((folder) =>
    readdirSync(folder).map((name) => readFileSync(`${folder}/${name}`, "utf8"))
  )
  const cited = new Set(judges.join("").match(/\b[RVL]\d+\b/g))
  expect(cited.size).toBeGreaterThan(20)
  expect([...cited].filter((number) => !defined.includes(number))).toEqual([])
})

it("the first programs get no old value, make no needless load, and recover", () =>
  expectNoFinding(shortRun[0].servers, 1, quickSeeds))

it("the programs that once failed break no rule", async () => {
  expect((await replay(shortRun[0].servers)).filter((line) => !line.endsWith(": no finding"))).toEqual([])
})
