/**
 * Keeps a query whose keys never repeat from filling memory, as with the present time as an argument. After many new
 * keys without a hit, it stores nothing until a key comes again, for which it remembers only hashes.
 */
import * as Hash from "effect/Hash"
import { shown } from "../../core/model/shown.ts"
import type { Call } from "./Call.ts"
import * as Prints from "./Prints.ts"
import * as Services from "./Services.ts"
import type { Tally } from "./Tally.ts"

/** Tests change these limits. */
export const limits = {
  /** How many new keys in a row are stored. A large table may have that many before the first repeats. */
  ofData: 1000,
  /** The same if one part is another object in each call, which will hardly come again. */
  ofIdentities: 100,
  /** How many hashes are remembered. */
  hashes: 10_000
}

/** The parts of only so many calls before a limit are compared. */
const compared = 20

/** The arguments and services of a call, each with its words in a message. */
const partsOf = <A, E, R>({ context, id, query }: Call<A, E, R>): ReadonlyArray<readonly [string, string]> => [
  ...query.listOf(id).map((arg, at) => [`its argument ${at + 1}`, Prints.ofArgument(arg)] as const),
  ...query.services.known.map(({ key }) => {
    const words = key.key === Services.all ? "its context, which it copies," : `the service ${shown(key.key)}`
    return [words, Services.printOf(context, key)] as const
  })
]

class Repeats {
  #hits = 0
  /** How many new keys have come since one has repeated. */
  #streak = 0
  /** The texts that each part has had lately. */
  readonly #texts = new Map<string, Set<string>>()
  /** The part that differs, while nothing is stored. */
  #culprit: string | undefined
  readonly #hashes = new Set<number>()

  culpritOf<A, E, R>(call: Call<A, E, R>, isNew: boolean): string | undefined {
    const { hits } = call.tally
    const hash = this.#culprit === undefined ? 0 : Hash.string(call.slot)
    if (!isNew || hits !== this.#hits || this.#hashes.has(hash)) {
      this.#hits = hits
      this.#streak = 0
      this.#culprit = undefined
      this.#hashes.clear()
      this.#texts.clear()
    } else if (this.#culprit === undefined) this.#count(call)
    else {
      if (this.#hashes.size === limits.hashes) this.#hashes.clear()
      this.#hashes.add(hash)
    }
    return this.#culprit
  }

  #count<A, E, R>(call: Call<A, E, R>): void {
    const streak = ++this.#streak
    const limit = streak <= limits.ofIdentities ? limits.ofIdentities : limits.ofData
    if (streak <= limit - compared) return
    for (const [part, text] of partsOf(call)) this.#texts.getOrInsert(part, new Set()).add(text)
    if (streak < limit) return
    const parts = [...this.#texts].sort(([, one], [, other]) => other.size - one.size)
    const isAlwaysNew = (texts: ReadonlySet<string>) =>
      texts.size === compared && texts.values().every(Prints.isOfIdentity)
    this.#culprit = (limit === limits.ofData ? parts[0] : parts.find(([, texts]) => isAlwaysNew(texts)))?.[0]
    this.#texts.clear()
  }
}

const byTally = new WeakMap<Tally, Repeats>()

/**
 * Counts a load, whose key `isNew` to memory. If it should not be stored, this gives the words for the part that differs.
 * A query with `args` and `reads` has chosen its keys, so only its services count.
 */
export const culpritOf = <A, E, R>(call: Call<A, E, R>, isNew: boolean): string | undefined =>
  call.query.hasArgs && call.query.hasReads && !call.hasOwnServices
    ? undefined
    : byTally.getOrInsertComputed(call.tally, () => new Repeats()).culpritOf(call, isNew)
