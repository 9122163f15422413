/**
 * Two clients, A and B, lose and regain the node `a` at different times, and write in every gap between these events.
 * No client reads the value from before its own write, nobody reads an old value once all have regained the node, and
 * the entries that nobody has written stay.
 */
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import {
  flush,
  orders,
  plainPut,
  readsOfLateClient,
  type Story,
  test,
  troubles,
  waysByKey,
  waysWithLoads
} from "./partitions.js"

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

describe("a client that regains a node after another one has settled it", () => {
  type Steps = Parameters<typeof readsOfLateClient>[0]
  const settled: Steps = ["A loses a", "A reads a", "A regains a", "A reads a"]
  const restarted: Steps = ["a stops", "a starts", "A reads a"]
  /** B does something on the fallback node while `a` is down, and is cut off from `a` before that starts. */
  const whileDown = (step: Steps[number]): Steps => ["a stops", step, "B loses a", "a starts", "A reads a"]
  const reads = (name: string, steps: Steps, expected: object) =>
    it.effect(name, () => Effect.map(readsOfLateClient(steps), (found) => expect(found).toMatchObject(expected)))

  for (const end of ["b starts empty", "b stops", "B loses b"] as const) {
    for (const step of ["B reads a", "B loads"] as const) {
      const kept = { written: 0, untouched: 0 }
      reads(`costs no entry if ${step} while it is down, and then ${end}`, [...whileDown(step), end], kept)
      reads(`costs no entry if ${step} while cut off, and then ${end}`, ["B loses a", step, ...settled, end], kept)
    }
    const steps: Steps = [...whileDown("B writes"), end]
    reads(`costs no other entry if its write was passed on before ${end}`, steps, { written: "miss", untouched: 0 })
  }

  reads(
    "costs no other entry if its fallback node has restarted before its write",
    ["B loses a", "B reads a", ...settled, "b starts empty", "B writes"],
    { written: "miss", untouched: 0 }
  )
  reads(
    "costs no other entry if a node that it has not used restarts",
    ["B loses a", "B writes", "c starts empty", ...restarted],
    { written: "miss", untouched: 0 }
  )

  for (const loss of ["B loses a", "B is refused by a"] as const) {
    const late: Steps = [loss, "B reads a", ...settled, "B writes"]
    const stories: Record<string, Steps> = {
      "the node pauses after the hints are lost": [...late, "b starts empty", "a pauses", "A reads a"],
      "the fallback node ends before the node restarts": [loss, "B writes", "b stops", "B reads b", ...restarted],
      "the fallback node restarts, answers, and is lost": [...late, "b starts empty", "B reads b", "B loses b"],
      "it writes between the other's Collect and Settle": [
        loss,
        "B reads a",
        "B writes before the next Settle",
        ...restarted,
        "b stops"
      ]
    }
    for (const [name, steps] of Object.entries(stories)) {
      reads(`does not read the value from before its write if ${loss}, and ${name}`, steps, { written: "miss" })
    }
  }
})
