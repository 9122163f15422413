/** The rest of the model test's short run, which `model.test.ts` begins. */
import { mkdtempSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { expect, it } from "vitest"
import { firstCongestedSeed } from "./lab/model/generate/congestion.ts"
import { firstConsistentSeed } from "./lab/model/generate/consistency.ts"
import { firstDefaultSeed } from "./lab/model/generate/defaults.ts"
import { firstLostRemovalSeed } from "./lab/model/generate/lostRemovals.ts"
import { firstOddSeed } from "./lab/model/generate/oddValues.ts"
import { firstReloadSeed } from "./lab/model/generate/reloads.ts"
import { firstRepeatSeed } from "./lab/model/generate/repeats.ts"
import { serverKinds } from "./lab/model/Program.ts"
import {
  congestedSeeds,
  consistentSeeds,
  defaultSeeds,
  lostRemovalSeeds,
  oddSeeds,
  reloadSeeds,
  repeatSeeds,
  shortRun
} from "./lab/model/shortRun.ts"
import { isInstalled } from "./redis/programs.ts"
import { expectNoFinding, model, quickSeeds, replay, timeout } from "./support/model.ts"

it.skipIf(!isInstalled)("on Redis, the programs that once failed break no rule", async () => {
  expect((await replay("redis")).filter((line) => !line.endsWith(": no finding"))).toEqual([])
})

for (const [at, { name, seeds, servers }] of shortRun.entries()) {
  it.skipIf(servers === "redis" && !isInstalled)(
    `on ${name}, the programs get no old value, make no needless load, and recover`,
    { timeout },
    () => expectNoFinding(servers, at === 0 ? quickSeeds + 1 : 1, seeds)
  )
}

it.skipIf(!isInstalled).each([
  ["consistent near caches", firstConsistentSeed, consistentSeeds],
  ["limited reloads, replacing failures and retried writes", firstReloadSeed, reloadSeeds],
  ["congestion", firstCongestedSeed, congestedSeeds],
  ["default options and written values", firstDefaultSeed, defaultSeeds],
  ["servers that miss removals", firstLostRemovalSeed, lostRemovalSeeds],
  ["odd values and a store without a prefix", firstOddSeed, oddSeeds],
  ["repeated removals", firstRepeatSeed, repeatSeeds]
])("the programs with %s break no rule", { timeout }, (_, first, seeds) =>
  expectNoFinding(serverKinds.join(), first, first + seeds - 1)
)

it("a congestion of the model makes a client shed a read that would be a hit", async () => {
  const step = (at: number, way: string) => ({ at, client: 0, actions: [{ do: way, store: 0, key: 0 }] })
  const program = {
    seed: 1,
    server: { kind: "nodes" },
    stores: [{ isNamed: true }, {}, {}],
    clients: [{ layers: [] }],
    steps: [step(100, "put"), step(2200, "lookup"), step(12_000, "lookup")],
    troubles: [{ at: 200, is: "congestion", client: 0, lasts: 3000 }]
  }
  const file = join(mkdtempSync(join(tmpdir(), "congestion-")), "program.jsonl")
  writeFileSync(file, JSON.stringify(program))
  expect(await model("--programs", file, "--servers", "nodes", "--trace")).toMatch(
    /no finding.*is congested.*"reason":"outage".*"outcome":"hit"/s
  )
})
