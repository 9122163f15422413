/**
 * Finds the argument or the service that keeps a query's keys from repeating, for a warning. A call's key is made of
 * **parts**: its arguments, and the services that the query's function reads. This file compares the parts of some
 * **new** keys in a row, which are keys that have not been seen lately.
 *
 * A query's `Account` of new keys weighs the cost of caching them against their hits. When too many results have
 * expired unread, it **closes**, and misses of new keys are **skipped**: they run the function without the cache. It
 * has to wait that long because a warm-up has only new keys too. But a part is unlikely to repeat if it is another
 * object each time, or the present time, or makes no difference to the load. This file then closes the account at once.
 */
import type * as Effect from "effect/Effect"
import * as Hash from "effect/Hash"
import { warnOnce } from "../../core/backend/WarningLog.ts"
import { shown } from "../../core/model/shown.ts"
import * as Refusal from "../../tables/Refusal.ts"
import type { Account } from "../memory/Account.ts"
import type { Content } from "../memory/Memory.ts"
import * as Fingerprints from "./Fingerprints.ts"
import type { AnyCall } from "./QueryCall.ts"
import type { Load } from "./QueryLoad.ts"
import * as Services from "./Services.ts"
import * as StoreReads from "./StoreReads.ts"

const limits = {
  /** A comparison of new keys comes to a conclusion after each so many. */
  compared: 100,
  /**
   * It goes on up to so many keys while the query has no hit, or its argument 2 may be the index that `Effect.forEach`
   * passes, since loads that repeat each other may be far apart.
   */
  mostCompared: 3000,
  /** The next comparison begins after so many further new keys. */
  interval: 10_000,
  /** After so many skipped calls in a row with new keys, any part that always differs is named. */
  skipped: 1000
}

/** So many loads must have repeated an earlier one, before a part counts as making no difference. */
const minDuplicates = 8

const [firstArgument, secondArgument] = ["its argument 1", "its argument 2"]

/** An argument or a service, with its fingerprint as `text`. */
interface Part {
  /** Its name in a message, such as "its argument 2". */
  readonly label: string
  /** What the user should do if the function does not need it. */
  readonly adviceToOmit: string
  /** What the user should do if the function may need some of it. */
  readonly adviceToNarrow: string
  readonly text: string
}

const onlyData = "give the function only the data that it needs"

const ofService = (query: object, name: string): Omit<Part, "text"> => {
  const location = StoreReads.locationOf(query, name)
  const label = StoreReads.describe(query, name)
  if (location?.includes("node_modules") !== true)
    return { label, adviceToOmit: "read that outside the query", adviceToNarrow: onlyData }
  const adviceToOmit = "call that package outside the query, or switch off its instrumentation of the driver"
  return { label, adviceToOmit, adviceToNarrow: adviceToOmit }
}

const partsOf = ({ context, args, query }: AnyCall): ReadonlyArray<Part> => [
  // With both the options `args` and `reads`, the user has chosen what is in the key, so no argument is blamed.
  ...(query.hasArgs && query.hasReads ? [] : query.argumentsOf(args)).map((arg, at) => ({
    label: `its argument ${at + 1}`,
    adviceToOmit: "leave that argument out",
    adviceToNarrow: onlyData,
    text: Fingerprints.ofArgument(arg)
  })),
  ...query.services.known.map(({ key }) => ({
    ...ofService(query, key.key),
    text: Services.fingerprintOf(context, key)
  }))
]

/** Whether a text has a time within a minute of the present, as milliseconds or in ISO 8601. */
const hasPresentTime = (text: string, now: number): boolean =>
  (text.match(/\b\d{13}\b|\d{4}-\d\d-\d\dT[\d:.]+Z/g) ?? []).some(
    (time) => Math.abs((Number(time) || Date.parse(time)) - now) < 60_000
  )

/** What one part has been in the compared keys. */
interface Values extends Pick<Part, "adviceToOmit" | "adviceToNarrow"> {
  readonly hashes: Set<number>
  areObjects: boolean
  areTimes: boolean
}

/** The first load that has sent some statements. Only its duplicates' results are hashed, and `result` is the first. */
interface Original {
  readonly parts: ReadonlyArray<number>
  result: number | undefined
}

class Comparison {
  size = 0
  readonly values = new Map<string, Values>()
  /** For each part, how many loads have repeated an earlier one in which it was different. */
  readonly #duplicates = new Map<string, number>()
  readonly #originals = new Map<number, Original>()
  /** True if equal statements have led to different results, as when the function picks from their rows. */
  #resultsDiffer = false

  addKey(call: AnyCall): ReadonlyArray<Part> {
    const [parts, now] = [partsOf(call), call.clock.currentTimeMillisUnsafe()]
    this.size++
    for (const { adviceToNarrow, adviceToOmit, text, label } of parts) {
      const values = this.values.getOrInsert(label, {
        adviceToNarrow,
        adviceToOmit,
        hashes: new Set(),
        areObjects: true,
        areTimes: true
      })
      values.hashes.add(Hash.string(text))
      values.areObjects &&= Fingerprints.isOfIdentity(text)
      values.areTimes &&= hasPresentTime(text, now)
    }
    return parts
  }

  addLoad(call: AnyCall, { innerArguments, recording }: Load, { shared, text }: Content): void {
    const parts = this.addKey(call)
    // Two loads are duplicates if they send the same statements, and give the same arguments to other cached queries.
    const sent = [...(recording?.statements ?? []).map((one) => [one.text, one.parameters]), ...innerArguments]
    if (sent.length === 0) return
    const own = { parts: parts.map((part) => Hash.string(part.text)), result: undefined }
    const original = this.#originals.getOrInsert(Hash.string(Fingerprints.ofService(sent)), own)
    if (original === own) return
    const result = Hash.string(text || Fingerprints.of(shared?.value, () => ""))
    original.result ??= result
    this.#resultsDiffer ||= result !== original.result
    for (const [at, { label }] of parts.entries())
      if (own.parts[at] !== original.parts[at]) this.#duplicates.set(label, (this.#duplicates.get(label) ?? 0) + 1)
  }

  makesNoDifference(label: string, least = minDuplicates): boolean {
    return !this.#resultsDiffer && (this.#duplicates.get(label) ?? 0) >= least
  }

  /** The parts that were new in nearly each key. The slack is for equal hashes, and for the first load of a service. */
  get alwaysNew(): ReadonlyArray<readonly [label: string, Values]> {
    return [...this.values].filter(([, { hashes }]) => hashes.size >= 0.95 * this.size)
  }

  /** The cause and its remedy, if a part will hardly come again. */
  get cause(): string | undefined {
    // Several calls may have one millisecond.
    for (const [label, { areTimes, hashes }] of this.values)
      if (areTimes && hashes.size >= this.size / 4)
        return `${label} has the present time; round that, or compare times after the read`
    for (const [label, { areObjects, adviceToNarrow, adviceToOmit }] of this.alwaysNew) {
      if (areObjects) return `${label} is another object in each call; ${adviceToNarrow}`
      // A sole argument may rightly give one result for all its values, as for a setting that no user has changed.
      const isOnlyArgument = label === firstArgument && !this.values.has(secondArgument)
      if (!isOnlyArgument && this.makesNoDifference(label, Math.max(minDuplicates, this.size / 10)))
        return `${label} differs from call to call, although the statements and the result stay the same; ${adviceToOmit}`
    }
    return undefined
  }

  /** Names all parts that were always new, if there are any, for a query that is known not to hit. */
  get anyCause(): string | undefined {
    const names = this.alwaysNew.map(([label]) => label)
    if (names.length === 0) return undefined
    const differ = `${names.join(" and ")} ${names.length > 1 ? "differ" : "differs"} from call to call`
    return `${differ}; ${this.alwaysNew[0]?.[1].adviceToNarrow}, or call the function without PgCache.query`
  }

  countsFromZero(label: string): boolean {
    return ["0", "1"].every((text) => this.values.get(label)?.hashes.has(Hash.string(text)))
  }
}

const indexWarning = (query: string) =>
  `GhostDB PgCache: the query ${shown(query)} loads the same result under several keys, because its argument 2 seems to be the index that Effect.forEach or map passes; call it by a lambda, as in Effect.forEach(ids, (id) => query(id))`

/**
 * Runs one comparison at a time, in either of two phases. A hit since its start voids its conclusion.
 *
 * 1. While the account is open, `onLoaded` compares loads, and may close the account early.
 * 2. Once it is closed, `onSkipped` counts the skipped calls. After `limits.skipped` in a row, it compares the next
 *    ones by their keys alone, so that the warning can name the part.
 */
export class KeyDiagnosis {
  readonly #account: Account
  #loads = 0
  #skippedInRow = 0
  #comparison: Comparison | undefined
  /** The query's hits when the comparison, or the series of skipped calls, began. */
  #hitsAtStart = 0
  /** The conclusion, as a reason not to cache, which statistics count and a warning explains. */
  #refusal: Refusal.Refusal | undefined
  #hasIndex = false

  /** The account is that of the query's new keys. */
  constructor(account: Account) {
    this.#account = account
  }

  /** The warning that is due after a load, if any. An array index closes no account, as its keys do repeat. */
  warning(call: AnyCall): Effect.Effect<void> | undefined {
    if (this.#hasIndex) return warnOnce(call.cache.context, indexWarning(call.query.name))
    return this.#refusal && call.tally.warning(call.cache.context, call.query.name, this.#refusal)
  }

  /** Takes a miss of a key that has been seen before, which ends a series of skipped calls with new keys. */
  onRepeat(): void {
    this.#skippedInRow = 0
  }

  /** Takes a result that was loaded for a new key. */
  onLoaded(call: AnyCall, load: Load, content: Content): void {
    if (!this.#account.isOpen) return
    if (this.#comparison === undefined && this.#loads++ % limits.interval === 0) this.#begin(call)
    const comparison = this.#comparison
    if (comparison === undefined) return
    comparison.addLoad(call, load, content)
    // A function that declares a second parameter is taken to want that argument.
    const mayBeIndex = !this.#hasIndex && call.query.arity < 2 && comparison.countsFromZero(secondArgument)
    this.#hasIndex ||= mayBeIndex && comparison.makesNoDifference(secondArgument)
    if (comparison.size % limits.compared !== 0) return
    const goesOn = mayBeIndex || !this.#hasHadHit(call)
    if (!goesOn || comparison.size >= limits.mostCompared) this.#comparison = undefined
    if (!this.#hasIndex) this.#conclude(call, comparison.cause)
  }

  /** Takes a skipped call, and says what keeps the keys from repeating, if that is known. */
  onSkipped(call: AnyCall): Refusal.Refusal | undefined {
    if (this.#hasHadHit(call)) {
      this.#hitsAtStart = this.#hitsOf(call)
      this.#refusal = undefined
      this.#skippedInRow = 0
    }
    if (this.#refusal !== undefined || ++this.#skippedInRow < limits.skipped) return this.#refusal
    if (this.#skippedInRow === limits.skipped) this.#begin(call)
    const comparison = this.#comparison
    comparison?.addKey(call)
    if (comparison?.size !== limits.compared) return undefined
    this.#conclude(call, comparison.cause ?? comparison.anyCause)
    this.#comparison = undefined
    return this.#refusal
  }

  #hasHadHit(call: AnyCall): boolean {
    return this.#hitsAtStart !== this.#hitsOf(call)
  }

  /** Besides hits, the account counts the loads that a caller has shared. */
  #hitsOf(call: AnyCall): number {
    return call.tally.hits + this.#account.hits
  }

  #begin(call: AnyCall): void {
    this.#comparison = new Comparison()
    this.#hitsAtStart = this.#hitsOf(call)
    this.#refusal = undefined
  }

  #conclude(call: AnyCall, cause: string | undefined): void {
    if (cause === undefined || this.#hasHadHit(call)) return
    this.#refusal = Refusal.make("unrepeated", cause)
    this.#account.close()
    this.#comparison = undefined
    // If a hit opens the account again, its next loads are compared.
    this.#loads = 0
  }
}
