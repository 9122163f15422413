/**
 * Two clients, A and B, lose and regain the node `a` at different times, and write in every gap between these events.
 * No client reads the value from before its own write, nobody reads an old value once all have regained the node, and
 * the entries that nobody has written stay.
 */
import { describe } from "@effect/vitest"
import { type Event, flush, orders, plainPut, type Story, test, troubles, waysByKey } from "./partitions.js"

describe("clients that lose a running node", () => {
  for (const way of [...waysByKey, flush]) test(`and write by ${way.name}`, orders, { ways: [way], nodes: 2 })
  test("for seconds", orders, { ways: waysByKey, nodes: 3, gap: 2000 })
  test(`with failover: "whenDown"`, orders, { ways: waysByKey, nodes: 3, failover: "whenDown" })
})

const isTrouble = (event: Event) => !event.endsWith(" a")

/** Whether the trouble begins between the first loss and the last return. `partitions.more.test.ts` has the rest. */
const isInside = (story: Story) => story[0] === "A loses a" && story.findIndex(isTrouble) < 4

describe("clients that lose a node, while", () => {
  for (const [name, stories] of Object.entries(troubles)) {
    test(name, stories.filter(isInside), { ways: [plainPut], nodes: 3 })
  }
})
