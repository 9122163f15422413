/**
 * Two clients, A and B, lose and regain the node `a` at different times, and write in every gap between these events.
 * No client reads the value from before its own write, nobody reads an old value once all have regained the node, and
 * the entries that nobody has written stay. `partitions.more.test.ts` adds troubles of the nodes at every place, some
 * of which meet the limit V18.
 */
import { describe, expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { orders, readsOfLateClient, test, waysByKey, waysWithLoads } from "./partitions.ts"

describe("clients that lose a running node", () => {
  test("and write in all ways", orders, { ways: waysByKey, nodes: 2 })
  test("while the other one loads", orders, { ways: waysWithLoads, nodes: 2, hasSlowLoads: true })
})

describe("a client that regains a node after another one has settled it", () => {
  type Steps = Parameters<typeof readsOfLateClient>[0]
  const settled: Steps = ["A loses a", "A reads a", "A regains a", "A reads a"]
  const restarted: Steps = ["a stops", "a starts", "A reads a"]
  /** B does something on the fallback node while `a` is down, and is cut off from `a` before that starts. */
  const whileDown = (step: Steps[number]): Steps => ["a stops", step, "B loses a", "a starts", "A reads a"]
  const reads = (name: string, steps: Steps, expected: object, later?: Steps) =>
    it.effect(name, () => Effect.map(readsOfLateClient(steps, later), (found) => expect(found).toEqual(expected)))

  for (const end of ["b starts empty", "b stops"] as const) {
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

  describe("and has written on its fallback node since", () => {
    const late: Steps = ["B loses a", "B reads a", ...settled, "B writes"]
    const [old, current] = [
      { written: 0, untouched: 0 },
      { written: "miss", untouched: 0 }
    ]
    const meetsB: Steps = ["a second passes", "A reads b", "a second passes"]
    reads("passes the hint on", late, current)
    reads("reads the old value if the hint is lost (V18)", [...late, "b starts empty"], old, meetsB)
    reads("reads the old value while the hint is out of reach (V18)", [...late, "B loses b"], old)
    reads("reads it no more once another client reads from the fallback node", [...late, "B loses b"], current, meetsB)
  })
})
