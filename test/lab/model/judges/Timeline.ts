/**
 * When things take effect: which troubles concern a call, by when a value is stored, and how late a near cache is. The
 * numbers in the comments of this folder are those of `src/specification.md`.
 */
import type { Caller, Change, Disturbance, Entry, History, Read, Stall, Target, Value } from "../History.ts"

/** A few round trips of the simulated network take no longer than this, unless it lags. */
const roundTrips = { count: 8, millis: 40 }

/** A near cache with a channel is no later than this, even in a trouble (V7). */
const channelDelay = 1000

/** The longest pause before an invalidation is sent again (R15). */
const retryPause = 250

/** A client checks its writes of at most so many milliseconds when Redis may have lost them (L13, L19). */
const repairWindow = 30_000

/** A value, and all that it is made of. */
export const within = (value: Value): Array<Value> => [value, ...value.reads.flatMap(({ got }) => got.flatMap(within))]

/** R5: whether a value ends with the keys that its load has read. */
export const followsKeys = ({ entry: { options } }: Value): boolean =>
  options.inheritTags === true && options.transactional !== false

/** R5: the entries whose writes may end a value. */
export const innerEntries = (value: Value): ReadonlyArray<Entry> =>
  followsKeys(value) ? within(value).flatMap(({ reads }) => reads.map(({ entry }) => entry)) : []

/**
 * R2: whether a common value is made of an entry of its caller's namespace. A read cannot tell which absence it has
 * got, so `ofGot` says whether `"every"` one must be private, or `"some"`.
 */
export const isPrivate = (value: Value, ofGot: "every" | "some"): boolean =>
  value.entry.owner === "common" &&
  value.reads.some(({ entry, got, hasOwnNamespace }) =>
    entry.owner === "common"
      ? (ofGot === "some" || !hasOwnNamespace) && got.length > 0 && got[ofGot]((part) => isPrivate(part, ofGot))
      : // L22: that is also so if the load enters its caller's namespace again.
        entry.owner !== undefined && (!hasOwnNamespace || entry.owner === value.read?.namespace)
  )

/**
 * R17: whether a change is a tenant's write of a key whose entry outside any namespace is this one. It ends what was
 * loaded there, and nothing that was written. An `add` does so only where it replaces a dead entry.
 */
export const crossesTo = ({ entry: own }: Change, entry: Entry): boolean =>
  own?.owner !== undefined &&
  own.owner !== "common" &&
  entry.owner === undefined &&
  own.tenant === entry.tenant &&
  own.store === entry.store &&
  own.key === entry.key

/** R17: whether a change is a write outside any namespace that may end what a tenant has loaded under its key. */
export const crossesFrom = ({ entry: own }: Change, entry: Entry): boolean =>
  own !== undefined &&
  own.owner === undefined &&
  entry.options.namespace === undefined &&
  own.tenant === entry.tenant &&
  own.store === entry.store &&
  own.key === entry.key &&
  own !== entry

/** Whether a change names this entry, or one of these tags. */
export const names = (change: Change, { entry, tags }: Pick<Value, "entry" | "tags">): boolean => {
  // R17: a tag ends the entries of its caller's namespace and the common ones. Outside any namespace, it ends all.
  const isOfNamespace = change.namespace === undefined || entry.owner === change.namespace || entry.owner === "common"
  const isOfTenant = isOfNamespace && (change.by?.tenant ?? entry.tenant) === entry.tenant
  const isMeant = (target: Target) =>
    (change.entry === undefined || change.entry === target.entry) &&
    (change.tag === undefined || (change.tag === target.tag && isOfTenant)) &&
    change.strikes?.(target, entry.tenant) !== false
  return isMeant({ entry }) || tags.some((tag) => isMeant({ tag }))
}

/** R17: a tenant's tag reaches the loaded values outside any namespace, as if it were expired there. */
export const asOutside = (change: Change): Change =>
  change.tag === undefined ? change : { ...change, namespace: undefined }

/** How long a value may stay in those of a caller's near caches that have no `invalidations`. */
const holdingTime = ({ nearCaches }: Caller) =>
  nearCaches.reduce((sum, { absenceTtl = 0, listens, ttl }) => sum + (listens ? 0 : Math.max(ttl, absenceTtl)), 0)

/** The most that the near caches of a caller may be late together. */
export const latenessOf = (by: Caller): number =>
  holdingTime(by) + channelDelay * by.nearCaches.filter(({ listens }) => listens).length

export class Timeline {
  readonly history: History
  readonly #needs = new Map<Entry, ReadonlyArray<Target>>()

  constructor(history: History) {
    this.history = history
  }

  /** The keys on which the reads of an entry rely anywhere in the program: its own, its tags', and its parts'. */
  needsOf(entry: Entry): ReadonlyArray<Target> {
    const known = this.#needs.get(entry)
    if (known !== undefined) return known
    const reads = this.history.reads.filter((read) => read.entry === entry)
    const entries = new Set([entry, ...reads.flatMap(({ asked }) => asked)])
    const values = this.history.values.filter((value) => entries.has(value.entry))
    const fixed = this.history.reads.flatMap((read) => (entries.has(read.entry) ? read.fixedTags : []))
    const tags = new Set([...fixed, ...values.flatMap(({ tags }) => tags)])
    const parts = new Set(values.flatMap(({ reads }) => reads.map(({ entry }) => entry)))
    const needs = [
      ...Array.from(entries, (entry) => ({ entry })),
      ...Array.from(tags, (tag) => ({ tag })),
      ...[...parts].flatMap((part) => this.needsOf(part))
    ]
    this.#needs.set(entry, needs)
    return needs
  }

  /** The troubles that may disturb a caller's commands for an entry or a tag in that time (R13). */
  troubles(by: Caller, { entry, tag }: Target, from: number, until: number): Array<Disturbance> {
    const needs = entry !== undefined ? this.needsOf(entry) : tag !== undefined ? [{ tag }] : undefined
    return this.history.disturbances.filter(
      ({ client = by.client, isPartition, strikes, ...one }) =>
        one.from <= until &&
        from <= one.until &&
        // The keys that a cut-off client has written are removed from their owner for all.
        (client === by.client || isPartition) &&
        (strikes === undefined || needs === undefined || needs.some((target) => strikes(target, by.tenant)))
    )
  }

  isCalm(by: Caller, target: Target, from: number, until: number): boolean {
    return this.troubles(by, target, from, until).length === 0
  }

  /** The first time from this one on at which there is no trouble. */
  calmAfter(time: number): number {
    const next = this.history.disturbances.find(({ from, until }) => from <= time && time < until)
    return next === undefined ? time : this.calmAfter(next.until)
  }

  /** How long a few round trips of a client take around that time. */
  margin({ client }: Caller, time: number): number {
    return this.history.lags.reduce((sum, lag) => {
      const longer = roundTrips.count * lag.delay
      const isNear = lag.client === client && lag.from - roundTrips.millis < time && time < lag.until + longer
      return sum + (isNear ? longer : 0)
    }, roundTrips.millis)
  }

  /** Until when a server may still carry out a call: one that has timed out can arrive later (V2). */
  lastsUntil(by: Caller, target: Target, began: number, ended: number): number {
    return this.isCalm(by, target, began, ended) ? ended : this.calmAfter(ended)
  }

  /** The keys whose troubles can delay a change. In a transaction that is all, since its removals go in order (V3). */
  placeOf(change: Change): Target {
    return change.isInTransaction ? {} : change
  }

  /** Whether a caller may check, after a trouble, what it has written in that time (L13). */
  mayRepair(trouble: Disturbance, by: Caller, began: number, ended: number): boolean {
    const { client = by.client, from, isRepaired = false, rollsBackAt = from, until } = trouble
    return isRepaired && client === by.client && began < until && rollsBackAt - repairWindow - 1000 < ended
  }

  /** Whether a change is sent again if it fails (R15). */
  isRetried({ isOwed }: Change): boolean {
    return isOwed === true
  }

  /** By when the retry of a change has succeeded. It waits its turn behind those of other keys (R15). */
  retriedBy(by: Caller, { ended }: Change): number {
    const soon = ended + retryPause + this.margin(by, ended)
    const calm = this.lastsUntil(by, {}, ended, soon)
    // R15: the client first has to reach its servers again, which takes longer on a slow link.
    return calm === soon ? soon : calm + this.margin(by, calm) - roundTrips.millis
  }

  /** By when a change has been sent once more, after the retries that were waiting before it (R15). */
  repeatedBy(by: Caller, change: Change): number {
    const retried = this.retriedBy(by, change)
    return retried + this.margin(by, retried)
  }

  /** Whether a change may have failed, and so waits for a retry. */
  mayWait(change: Change): boolean {
    const { began, by, ended, isDone } = change
    return (
      by !== undefined && this.isRetried(change) && !(isDone && this.isCalm(by, this.placeOf(change), began, ended))
    )
  }

  /** L21: whether a client may hide an entry in that time, because the same key of its wrapper's other tenant waits. */
  hidesForOtherTenant({ client, tenant }: Caller, entry: Entry, from: number, until: number): boolean {
    return this.history.changes.some((change) => {
      const { began, by } = change
      if (by?.client !== client || by.tenant === tenant || until < began) return false
      // A write across the border of a namespace removes as a retry does, for as long as it runs.
      const isCrossing = change.entry !== undefined && change.entry.owner !== entry.owner && change.ended >= from
      if (!isCrossing && (!this.mayWait(change) || this.retriedBy(by, change) < from)) return false
      return change.entry === undefined
        ? this.needsOf(entry).some(({ tag }) => tag === change.tag)
        : change.entry.store === entry.store && change.entry.key === entry.key
    })
  }

  /** Until when a change may end entries. The repair of a write removes what others have stored since (L13). */
  reachOf(change: Change): number {
    const { began, by, ended } = change
    if (by === undefined) return ended
    // L21: a retry ends what has been stored meanwhile.
    const isBehind = change.after.some((one) => this.mayWait(one) && this.repeatedBy(by, one) > began)
    const retry = isBehind || (this.isRetried(change) && !change.isDone) ? this.repeatedBy(by, change) : ended
    return this.history.disturbances.reduce(
      (reach, trouble) =>
        this.mayRepair(trouble, by, began, reach) ? Math.max(reach, this.calmAfter(trouble.until)) : reach,
      Math.max(retry, this.lastsUntil(by, this.placeOf(change), began, ended))
    )
  }

  /**
   * By when a value is stored: when its call has answered, or a few round trips after a load that nobody awaits (R9).
   */
  storedBy(value: Value): number {
    const { askedAt, by, ended, read } = value
    const soon = ended + this.margin(by, ended)
    const isAwaited = read !== undefined && read.ended > ended && read.got.length === 1 && read.got[0] === value
    return this.lastsUntil(
      by,
      value,
      askedAt,
      read === undefined ? ended : isAwaited ? Math.min(read.ended, soon) : soon
    )
  }

  /** By when the near caches of a caller know of what a server did at that time (V7). */
  heardBy(by: Caller, time: number): number {
    if (by.nearCaches.length === 0) return time
    const latest = time + latenessOf(by)
    const soon = time + holdingTime(by) + this.margin(by, time)
    const isCalm = this.isCalm(by, {}, time - latenessOf(by), soon) && this.stalls(by, time, soon).length === 0
    return isCalm ? soon : Math.max(latest, soon)
  }

  /** From when on a read knows of what a server did at that time. V7 does not excuse a consistent near cache (R1). */
  knownTo({ by, countsFrom }: Read, time: number): number {
    return by.isConsistent && time < countsFrom ? time : this.heardBy(by, time)
  }

  /** The troubles of a caller's channels in that time. */
  stalls({ client }: Caller, from: number, until: number): Array<Stall> {
    return this.history.stalls.filter((one) => one.client === client && one.from <= until && from <= one.until)
  }
}
