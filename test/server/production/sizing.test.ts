/** A node that is sized by the guide's formula holds the entries. */
import { readFileSync } from "node:fs"
import { expect, it } from "@effect/vitest"
import { Option } from "effect"
import { memoryOf } from "../../../src/cli/commands/serve/settings.ts"
import { OffHeapKeyspace } from "../../../src/server/production/OffHeapKeyspace.ts"
import { randomOf } from "../../support/workloads.ts"

const guide = readFileSync(new URL("../../../examples/guide/running-nodes.md", import.meta.url), "utf8")
const formula = /`--memory`\*\* = (\d+) MiB \+ ([\d.]+) × entries × \(key \+ value \+ (\d+) bytes\)/.exec(guide) ?? []
const [base = Number.NaN, factor = Number.NaN, overhead = Number.NaN] = formula.slice(1).map(Number)

const values = Buffer.alloc(2 ** 22, "1")
const keyBytes = 10
const random = randomOf(7)

// 97 and 2,017 bytes leave the most of their last block unused.
for (const [name, count, sizeOf, rounds] of [
  ["a million entries of 97 bytes", 1_000_000, () => 97, 1],
  ["100,000 entries of 2,017 bytes", 100_000, () => 2017, 1],
  ["100 entries of 4 MB", 100, () => 4_000_000, 1],
  ["20,000 entries of 20 bytes to 100 KB, which change their sizes", 20_000, () => 20 * 5000 ** random(), 3]
] as const) {
  it(`${name} fit, and a quarter more do not`, () => {
    const sizes = Array.from({ length: count }, () => Math.round(sizeOf()))
    const memory = base * 2 ** 20 + factor * sizes.reduce((sum, size) => sum + size + overhead, 0)
    const { entryBytes } = memoryOf({ entries: Option.none(), memory: Option.some(memory) })
    const entries = new OffHeapKeyspace({ keyspaceSize: Infinity, maxMemory: entryBytes })
    const put = (key: number, size = 0) => {
      const entry = { value: values.subarray(keyBytes, size), expiresAt: Infinity }
      entries.apply({ _tag: "Put", key: `${1e9 + key}`, entry }, 0)
    }
    for (let round = 0; round < rounds; round++) {
      for (let key = 0; key < count; key++) put(key, sizes[(key + round) % count])
    }
    expect([entries.length, entries.evictions]).toEqual([count, 0])
    for (let key = 0; key < count / 4 && entries.evictions === 0; key++) put(count + key, sizes[key])
    expect(entries.evictions).toBeGreaterThan(0)
  })
}

it("what a full node of release 0.2.0 has saved fits into the same memory", () => {
  // That release had blocks of 96 bytes, which cost 100, and here its smallest index: 7 bytes for each 400.
  const maxMemory = 400 * 2 ** 14 - 1
  for (const blocks of [1, 2, 10, 500]) {
    const entries = new OffHeapKeyspace({ keyspaceSize: Infinity, maxMemory })
    const entry = { value: values.subarray(keyBytes, 96 * blocks - 32), expiresAt: Infinity }
    const held = Math.floor((maxMemory - 7 * 2 ** 14) / 100 / blocks)
    for (let key = 0; key < held; key++) entries.apply({ _tag: "Put", key: `${1e9 + key}`, entry }, 0)
    expect(entries.evictions).toBe(0)
  }
})
