/** The stories of `partitions.test.ts` with each way to write, and with troubles of the nodes at every place. */
import { describe } from "@effect/vitest"
import { flush, orders, test, troubles, waysByKey } from "./partitions.ts"

describe("clients that lose a running node", () => {
  for (const way of [...waysByKey, flush]) test(`and write by ${way.name}`, orders, { ways: [way], nodes: 2 })
  test("for seconds", orders, { ways: waysByKey, nodes: 3, gap: 2000 })
  test(`with failover: "whenDown"`, orders, { ways: waysByKey, nodes: 3, failover: "whenDown" })
})

for (const failover of ["standIn", "whenDown"] as const) {
  describe(`clients with failover: "${failover}" that lose a node, while`, () => {
    for (const [name, stories] of Object.entries(troubles)) test(name, stories, { ways: waysByKey, nodes: 3, failover })
  })
}
