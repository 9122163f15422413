/**
 * Orders the removals (deletes of keys and expiries of tags) that a program has queued, as in a transaction. They
 * become steps, each of which is sent when the one before it is confirmed.
 *
 * A page may be built from cached names. If the page were removed first, a reader would rebuild it from the old names.
 * So each call is a step of its own, as it is outside a transaction, until the round trips become too many.
 *
 * A removal that is a repeat or a retry must **spare** the values that were put after its first attempt. Its `spares`
 * says for each key which values those are. A key that is not listed there is removed whatever it holds.
 */
import type { Backend } from "../../core/backend/Backend.ts"
import type { Removal } from "./Removals.ts"
import * as Sparing from "./Sparing.ts"

/** More calls of a store in a row than this count as a loop over unrelated keys, and are sent together. */
const longestRun = 16

/** With more steps than this, `inRounds` is tried, which needs fewer round trips but sends some keys more than once. */
const maxSteps = 64

/** A round trip costs about as much as this many more keys in a batch. */
const keysPerRoundTrip = 50

type Group = [Removal, ...Array<Removal>]

/** One removal for all keys of a group. Under each key, it spares only what all removals of the key spare. */
const merged = (group: Readonly<Group>): Removal => {
  const all = new Map<string, Sparing.Spare | undefined>()
  for (const { keys, spares } of group) {
    for (const key of keys)
      all.set(key, all.has(key) ? Sparing.common(all.get(key), spares?.get(key)) : spares?.get(key))
  }
  const spares = new Map<string, Sparing.Spare>()
  for (const [key, spare] of all) if (spare !== undefined) spares.set(key, spare)
  // `envelopes` is set if a store's entries record when they were written.
  const envelopes = group.every((one) => one.envelopes === group[0].envelopes) ? group[0].envelopes : undefined
  return { ...group[0], envelopes, keys: [...all.keys()], spares: spares.size === 0 ? undefined : spares }
}

const isSameTarget = (one: Removal, other: Removal): boolean => one.backend === other.backend && one.kind === other.kind

/**
 * Merges removals into one for each back end, kind (entries or tags), and name that `nameOf` gives. It keeps no order.
 * Entries with `envelopes` stay apart from those of plain JSON, since `merged` would otherwise drop that member.
 */
export const together = (
  removals: ReadonlyArray<Removal>,
  nameOf: (removal: Removal) => string | undefined = () => undefined
): ReadonlyArray<Removal> => {
  const byBackend = new Map<Backend, Map<string, Group>>()
  for (const removal of removals) {
    const groups = byBackend.get(removal.backend) ?? new Map<string, Group>()
    byBackend.set(removal.backend, groups)
    const name = `${removal.kind} ${removal.kind === "entries" && removal.envelopes !== undefined} ${nameOf(removal)}`
    if (groups.get(name)?.push(removal) === undefined) groups.set(name, [removal])
  }
  return [...byBackend.values()].flatMap((groups) => Array.from(groups.values(), merged))
}

/**
 * Leaves out a key if it alone was removed in the step before, since nothing has changed in between. `Sparing.covers`
 * checks that the earlier step has spared no value that this one would end.
 */
const withoutRepeats = (removals: ReadonlyArray<Removal>): ReadonlyArray<Removal> => {
  const steps: Array<Removal> = []
  for (const removal of removals) {
    const last = steps.at(-1)
    const repeated = last?.keys.length === 1 && isSameTarget(last, removal) ? last.keys[0] : undefined
    const isCovered = (key: string) =>
      key === repeated && Sparing.covers(last?.spares?.get(key), removal.spares?.get(key))
    const keys = removal.keys.filter((key) => !isCovered(key))
    if (keys.length > 0) steps.push({ ...removal, keys })
  }
  return steps
}

const withoutLongRuns = (removals: ReadonlyArray<Removal>): ReadonlyArray<Removal> => {
  const runs: Array<Group> = []
  for (const removal of removals) {
    const run = runs.at(-1)
    if (run !== undefined && isSameTarget(run[0], removal) && run[0].store === removal.store) run.push(removal)
    else runs.push([removal])
  }
  return runs.flatMap((run) => (run.length > longestRun ? merged(run) : run))
}

/** What steps cost, in round trips. */
const cost = (steps: ReadonlyArray<Removal>): number =>
  steps.reduce((sum, { keys }) => sum + 1 + keys.length / keysPerRoundTrip, 0)

/**
 * Merges the steps of a loop that alternates between stores into rounds, each with one removal for each store, if that
 * is cheaper. The rounds repeat, so that each order that the program may have meant still occurs: the steps A, B, A
 * remove B after A, and A after B. For n stores that takes n - 1 rounds, at most `maxRounds`, and then A once more.
 */
const inRounds = (steps: ReadonlyArray<Removal>, maxRounds: number): ReadonlyArray<Removal> => {
  const round = together(steps, ({ store }) => store)
  if (Math.min(round.length, maxRounds) * cost(round) >= cost(steps)) return steps
  return [...round.slice(1, maxRounds + 1).flatMap(() => round), ...round.slice(0, 1)]
}

/**
 * Turns removals, given in the order of the program's calls, into steps to send one after the other. `maxRounds`
 * limits `inRounds`: with fewer rounds, the order is kept among fewer stores.
 */
export const steps = (removals: ReadonlyArray<Removal>, maxRounds = Infinity): ReadonlyArray<Removal> => {
  const steps = withoutLongRuns(withoutRepeats(removals))
  return steps.length > maxSteps ? inRounds(steps, maxRounds) : steps
}
