/**
 * The ledger: a record of the faults in which servers may have missed removals, such as a restart from a snapshot. Each
 * fault has a rising number, its **fault epoch**. The ledger maps each **scope**, a name for the keys that a fault
 * concerns, to its latest epoch. An entry that was loaded in an earlier epoch is then a miss.
 *
 * Each server holds a copy, and two copies merge in any order. Their JSON is a stored format, which calls epochs
 * `eras`.
 */
import type { Json } from "./Json.ts"
import { isRecord } from "./JsonCodec.ts"

export type Ledger = ReadonlyMap<string, number>

/** The key of a server's copy. On Redis, a number follows that makes the key hash to that server. */
export const key = "\u0001ledger:"

export const empty: Ledger = new Map()

/** The scope of all keys. A reader treats any scope that it does not know like this one. */
export const everything = "*"

/** Beyond so many scopes, the oldest are widened to {@link everything}. */
const maxScopes = 16

/** The epoch of the last fault, or 0 if there was none. */
export const latest = (self: Ledger): number => Math.max(0, ...self.values())

export const merge = (self: Ledger, other: Ledger): Ledger => {
  const all = new Map(self)
  for (const [scope, epoch] of other) all.set(scope, Math.max(epoch, all.get(scope) ?? 0))
  const floor = Math.max(all.get(everything) ?? 0, [...all.values()].sort((a, b) => b - a)[maxScopes] ?? 0)
  const later = [...all].filter(([, epoch]) => epoch > floor)
  return new Map(floor > 0 ? [[everything, floor], ...later] : later)
}

/**
 * The number of a new epoch. It is at least the time `now` in seconds, so that it exceeds the epochs in a copy that a
 * server has lost, and so that processes which meet one fault together agree.
 */
export const epochAfter = (epoch: number, now: number): number => Math.max(epoch + 1, Math.floor(now / 1000))

/** Begins an epoch for some scopes. */
export const advance = (self: Ledger, scopes: Iterable<string>, now: number): Ledger =>
  merge(self, new Map(Array.from(scopes, (scope) => [scope, epochAfter(latest(self), now)])))

export const isSame = (self: Ledger, other: Ledger): boolean =>
  self.size === other.size && [...self].every(([scope, epoch]) => other.get(scope) === epoch)

/** A ledger as a server holds it. `holder` names what the copy is up to date for, such as one run of Redis. */
export interface Copy {
  readonly ledger: Ledger
  readonly holder: string
}

export const toJson = ({ holder, ledger }: Copy): Json => ({ eras: Object.fromEntries(ledger), holder })

/** Reads a copy. Any other JSON counts as an empty one. */
export const fromJson = (json: Json): Copy => {
  const { eras, holder } = isRecord(json) ? json : {}
  const pairs = Object.entries(isRecord(eras) ? eras : {})
  return {
    ledger: new Map(pairs.filter((pair): pair is [string, number] => Number.isSafeInteger(pair[1]))),
    holder: typeof holder === "string" ? holder : ""
  }
}
