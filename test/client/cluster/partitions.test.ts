/**
 * Two clients, A and B, lose and regain the node `a` at different times, and write in every gap between these events.
 * No client reads the value from before its own write, nobody reads an old value once all have regained the node, and
 * the entries that nobody has written stay.
 */
import { describe } from "@effect/vitest"
import { flush, orders, plainPut, type Story, test, troubles, waysByKey, waysWithLoads } from "./partitions.js"

describe("clients that lose a running node", () => {
  for (const way of [...waysByKey, flush]) test(`and write by ${way.name}`, orders, { ways: [way], nodes: 2 })
  test("while the other one loads", orders, { ways: waysWithLoads, nodes: 2, hasSlowLoads: true })
  test("for seconds", orders, { ways: waysByKey, nodes: 3, gap: 2000 })
  test(`with failover: "whenDown"`, orders, { ways: waysByKey, nodes: 3, failover: "whenDown" })
})

/**
 * Whether both clients lack the node at some time, and the trouble begins between the first loss and the last return.
 * `partitions.more.test.ts` also has the other stories.
 */
const isDense = (story: Story) =>
  story[0] === "A loses a" &&
  story.indexOf("B loses a") < story.indexOf("A regains a") &&
  story.slice(0, 4).some((event) => !event.endsWith(" a"))

describe("clients that lose a node, while", () => {
  for (const [name, stories] of Object.entries(troubles)) {
    test(name, stories.filter(isDense), { ways: [plainPut], nodes: 3 })
  }
})
