/** The paths by which an edition tells a program beside the wrong version of Effect what to do. */
import { readFileSync } from "node:fs"
import { expect, it } from "vitest"
import { oldest } from "../src/core/runtime/EffectInternals.js"

const read = (file: string) => readFileSync(new URL(`../${file}`, import.meta.url), "utf8")
const manifest: {
  readonly exports: Record<string, string | { readonly node: string }>
  readonly peerDependencies: { readonly effect: string }
} = JSON.parse(read("package.json"))

const [, oldest3, oldest4] = /^\^(\S+) \|\| \^(\S+)\.0$/.exec(manifest.peerDependencies.effect) ?? []

it("each entry point names the oldest Effect 4, so that a prerelease is not just sent to the other edition", () => {
  for (const files of Object.values(manifest.exports)) {
    if (typeof files === "string") continue
    expect(files.node.startsWith("./src/") ? read(files.node) : files.node).toContain(`effect-${oldest4}-or-later`)
  }
})

it("the warnings name the oldest versions that package.json accepts", () => {
  expect(oldest).toBe(oldest3)
  expect(read("src/effect4/core/runtime/EffectInternals.ts")).toContain(`oldest = "${oldest4}"`)
})
