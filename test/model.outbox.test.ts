/** The short run of the outbox's model, which `lab/model/README.md` describes. */
import { readFileSync } from "node:fs"
import { describe, expect, it } from "vitest"
import { firstCrowdedSeed, firstStaleSeed, seedsOfQueries } from "./lab/model/outbox/generate.ts"
import { crowdedSeeds, outboxSeeds, querySeeds, staleSeeds } from "./lab/model/shortRun.ts"
import * as Redis from "./redis/programs.ts"
import { model, timeout } from "./support/model.ts"
import * as Postgres from "./support/postgres.ts"

const saved = "test/lab/model/outbox/found.jsonl"

describe.skipIf(!Postgres.isInstalled || !Redis.isInstalled)("with the outbox", { timeout }, () => {
  it("the programs that once failed and those of the first seeds get no old value and make no needless load", async () => {
    const programs = readFileSync(saved, "utf8").trim().split("\n")
    const output = await model("--outbox", "--programs", saved, "--seeds", `${outboxSeeds}`, "--stories", "0")
    expect(output.trim().split("\n")).toEqual([
      ...programs.map((line) => `${JSON.parse(line).name}: no finding`),
      expect.stringMatching(/^\d+ programs, \d{3,} reads, \d{3,} loads, \d{2,} commits, \d+ s: no finding$/)
    ])
  })

  it.each([
    ["crowds of writers and layers with their own SQL client", firstCrowdedSeed, crowdedSeeds],
    ["shared and local queries", seedsOfQueries.first, querySeeds],
    ["such queries with stale values, limited reloads and replacing failures", firstStaleSeed, staleSeeds]
  ])("nor do %s", async (_, first, seeds) => {
    const output = await model("--outbox", "--from", `${first}`, "--seeds", `${seeds}`, "--stories", "0")
    expect(output.trim()).toMatch(/^\d+ programs, .*: no finding$/)
  })
})
