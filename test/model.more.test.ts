/** The rest of the model test's short run, which `model.test.ts` begins. */
import { expect, it } from "vitest"
import { firstConsistentSeed } from "./lab/model/generate/consistency.js"
import { firstReloadSeed } from "./lab/model/generate/reloads.js"
import { serverKinds } from "./lab/model/Program.js"
import { consistentSeeds, reloadSeeds, shortRun } from "./lab/model/shortRun.js"
import { isInstalled } from "./redis/programs.js"
import { expectNoFinding, quickSeeds, replay, timeout } from "./support/model.js"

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
  ["limited reloads, replacing failures and retried writes", firstReloadSeed, reloadSeeds]
])("the programs with %s break no rule", { timeout }, (_, first, seeds) =>
  expectNoFinding(serverKinds.join(), first, first + seeds - 1)
)
