/** The troubles of `partitions.test.ts` at every place of a story, with all ways to write a key, and each failover. */
import { describe } from "@effect/vitest"
import { test, troubles, waysByKey } from "./partitions.js"

for (const failover of ["standIn", "whenDown"] as const) {
  describe(`clients with failover: "${failover}" that lose a node, while`, () => {
    for (const [name, stories] of Object.entries(troubles)) test(name, stories, { ways: waysByKey, nodes: 3, failover })
  })
}
