import { expect, it } from "vitest"
import manifest from "../../../package.json" with { type: "json" }
import { warning } from "../../../src/core/runtime/InternalsCheck.ts"

it.each([
  ["Effect", manifest.peerDependencies.effect],
  ["Node.js", manifest.engines.node]
] as const)("a warning names the oldest %s that package.json accepts", (owner, range) => {
  expect(warning({ owner, member: "", consequence: "" })).toContain(
    `Use ${owner} ${range.replace(/^\D+/, "")} or later`
  )
})
