import { expect, it } from "@effect/vitest"
import { HintStore, type Lease } from "../../../src/server/handoff/HintStore.ts"

const steps = ["write x", "write y", "A collects", "A confirms", "B collects", "B confirms", "leases end"] as const
type Story = ReadonlyArray<(typeof steps)[number]>

const storiesOf = (length: number): ReadonlyArray<Story> =>
  length === 0 ? [[]] : storiesOf(length - 1).flatMap((story) => steps.map((step) => [...story, step]))

const [owner, later] = ["owner", 10_000]

/** Plays a story, and lists the ways in which a write that no client has passed on fails to reach its owner. */
const lossesOf = (story: Story): ReadonlyArray<string> => {
  const hints = new HintStore()
  /** The step of each key's latest write, until a client confirms hints that it has collected after that step. */
  const owed = new Map<string, number>()
  const held = new Map<string, Lease & { readonly at: number }>()
  let now = 0
  for (const [at, step] of story.entries()) {
    const [first = "", second = ""] = step.split(" ")
    if (step === "leases end") now += later
    else if (first === "write") {
      hints.add(owner, second, now, at)
      owed.set(second, at)
    } else if (second === "collects") {
      const lease = hints.lease(owner, now)
      if (lease !== undefined) held.set(first, { ...lease, at })
    } else {
      const lease = held.get(first)
      if (lease === undefined) continue
      for (const key of lease.keys.listed?.keys() ?? []) if ((owed.get(key) ?? Infinity) < lease.at) owed.delete(key)
      hints.confirm(owner, lease.id)
    }
  }
  if (owed.size === 0) return []
  const hasAll = (keys: Iterable<string> | null | undefined) => [...owed.keys()].every((key) => new Set(keys).has(key))
  const ways = {
    "a reminder": hints.takeReminder(now + later) === owner,
    "the list for near caches": hints.owners(1).includes(owner),
    "a snapshot": hasAll(new Map(hints.saved).get(owner)),
    "the next lease": hasAll([...(hints.lease(owner, now + later)?.keys.listed?.keys() ?? [])])
  }
  return Object.entries(ways).flatMap(([way, isKept]) => (isKept ? [] : [`${story.join(", ")}: not in ${way}`]))
}

it("a fallback node offers a hint in all ways until it is passed on, however writes and two collectors interleave", () => {
  const stories = storiesOf(4).map((rest): Story => ["write x", "A collects", ...rest])
  expect(stories.flatMap(lossesOf).slice(0, 5)).toEqual([])
})
