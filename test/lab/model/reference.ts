/**
 * The reference model: what a read may get, and when there may be a load. It knows nothing of fences, versions or
 * flights, only of calls and their times. Each excuse in it is a sentence of `examples/guide/consistency.md`.
 */
import type { Caller, Change, History, Read, Value } from "./History.js"

/** So long after a trouble, the cache must be as useful as before. */
export const recoveryTime = 5000

/** So long after its load, a value has been stored and near caches have heard of it. */
const storingTime = 40

/** A load that stores nothing may end while another caller is still looking the key up. */
const lookupTime = 5

/** The bounds of the default pause after a failed reload. */
const [shortestBackoff, longestBackoff] = [700, 6000]

/** Callers wait for a reload until it has run for so long. */
const reloadPatience = 5000

export interface Finding {
  readonly judge: "no old value" | "no needless load" | "recovery"
  /** A program is shrunk for as long as it breaks the same rule. */
  readonly rule: string
  readonly detail: string
}

export const judge = ({ changes, disturbances, mishaps, program, reads, values }: History): ReadonlyArray<Finding> => {
  // Troubles

  const during = (by: Caller | undefined, from: number, until: number) =>
    disturbances.filter(
      (one) =>
        one.from <= until &&
        from <= one.until &&
        (one.hidesWrites || one.client === undefined || one.client === by?.client)
    )
  const isCalm = (by: Caller, from: number, until: number) => during(by, from, until).length === 0
  const calmAfter = (time: number): number => {
    const next = disturbances.find(({ from, until }) => from <= time && time < until)
    return next === undefined ? time : calmAfter(next.until)
  }

  /** From when on a change is guaranteed. One that a trouble may have dropped or hidden counts later, or never. */
  const holdsFrom = ({ began, by, ended, isDone, isInTransaction, value }: Change): number => {
    // The last release keeps the old value if a write stores nothing.
    if (!isDone || by === undefined || (value?.ttl === 0 && isMixed(by))) return Infinity
    const troubles = during(by, began, ended)
    if (troubles.length === 0) return ended
    if (by.failsOpen && !isInTransaction) return Infinity
    if (!isInTransaction && !troubles.some(({ hidesWrites }) => hidesWrites)) return ended
    return by.isPerRequest ? Infinity : calmAfter(ended)
  }

  /** Until when a server may still carry out a call. */
  const lastsUntil = (by: Caller | undefined, began: number, ended: number) =>
    by === undefined || isCalm(by, began, ended) ? ended : calmAfter(ended)

  // What a change ends

  const partsOf = (value: Value) => value.reads.flatMap(({ got }) => (got.length === 1 ? got : []))
  const within = (value: Value): Array<Value> => [value, ...value.reads.flatMap(({ got }) => got.flatMap(within))]

  const names = (change: Change, { entry, tags }: Pick<Value, "entry" | "tags">) =>
    change.entry !== undefined
      ? change.entry === entry
      : change.tag === undefined || (tags.includes(change.tag) && (change.by?.tenant ?? entry.tenant) === entry.tenant)

  const isOrderly = (change: Change) => holdsFrom(change) === change.ended

  /** A near cache knows of the changes that go through it at once. */
  const latenessOf = (change: Change, by: Caller) => (change.by === by && isOrderly(change) ? 0 : by.lateness)

  /**
   * A change ends the values that it names if they were made before it began, or were made of something that its fiber
   * had ended before. A tag also ends the values that have inherited it.
   */
  const ends = (change: Change, value: Value): boolean => {
    if (change.value === value) return false
    const parts = partsOf(value)
    if (change.tag !== undefined && value.inheritsTags && parts.some((part) => ends(change, part))) return true
    if (value.inheritsTags && value.reads.some((read) => endsAsked(change, read))) return true
    if (!names(change, value)) return false
    if ((value.read === undefined ? lastsUntil(value.by, value.askedAt, value.madeAt) : value.madeAt) < change.began)
      return true
    if (isMixed(value.by, change.by) || !isOrderly(change)) return false
    const earlier = change.after.filter((one) => !one.keepsStale && isOrderly(one))
    return [...earlier, ...(change.tag === undefined ? [] : [change])].some((one) =>
      parts.some((part) => ends(one, part))
    )
  }

  /** A load inherits the tags of a key that it has asked for, even if it got no value. */
  const endsAsked = (change: Change, { ended, entry, fixedTags: tags, got }: Read): boolean =>
    change.tag !== undefined && got.length === 0 && ended < change.began && names(change, { entry, tags })

  /** Whether a process of the last release is involved, beside those of the sources. It has its own faults. */
  const isMixed = (...callers: ReadonlyArray<Caller | undefined>) =>
    program.clients.some(({ isReleased }) => !isReleased) && callers.some((by) => by?.isReleased)

  // No old value

  /** Why a read must not get a value; undefined if it may. */
  const objection = (read: Read, value: Value): readonly [rule: string, why: string] | undefined => {
    const { began, by, entry } = read
    if (value.entry !== entry || value.version !== read.version)
      return ["another entry's value", `it is of ${value.entry.name}`]
    if (value.read === read) return undefined
    if (value.isUncommitted) return ["a transaction's value", "a transaction has made it"]
    if (read.isInTransaction) return ["a cached value in a transaction", "the store must be empty there"]
    if (during(by, began - by.lateness, read.ended).some(({ hidesWrites }) => hidesWrites)) return undefined

    const staleFor = read.way === "look" || read.way === "resolve" ? 0 : (entry.options.staleFor ?? 0)
    const storedBy = lastsUntil(value.by, value.askedAt, value.ended + storingTime)
    if (began > storedBy + value.ttl + (value.ttl === 0 ? 0 : staleFor))
      return ["an expired value", `its TTL was ${value.ttl}`]

    for (const change of changes) {
      const due = holdsFrom(change) + (read.isNested && !isMixed(by) ? 0 : latenessOf(change, by))
      if (began <= due) continue
      const isLost = changes.some((one) => one.by === undefined && one.ended > value.askedAt && one.began < read.ended)
      if (
        isMixed(by, value.by, change.by, ...within(value).map(({ by }) => by)) &&
        (isLost || !isCalm(by, change.began, read.ended))
      )
        continue
      if (ends(change, value) && began > due + (change.keepsStale ? staleFor : 0)) {
        return [read.isNested ? "an old value within a load" : "an old value", `${change.name} has ended it`]
      }
      // What is made of a value that `keepStale` has kept is stale itself.
      const isMadeOfStale = value.reads.some(
        (inner) =>
          inner.began > holdsFrom(change) && inner.got.length === 1 && inner.got.every((part) => ends(change, part))
      )
      if (change.keepsStale && isMadeOfStale && !isMixed(value.by) && began > storedBy + staleFor) {
        return ["a stale value made fresh", `${change.name} had made a part of it stale`]
      }
    }
    return undefined
  }

  const old = reads.flatMap((read): Array<Finding> => {
    const objections = read.got.map((value) => objection(read, value))
    const [first] = objections
    if (first === undefined || objections.includes(undefined)) return []
    return [
      { judge: "no old value", rule: first[0], detail: `${shown(read)} got #${read.got[0]?.id}, but ${first[1]}` }
    ]
  })

  // No needless load

  /** The changes that may have kept a value from being stored, or have ended it, until a time. */
  const threats = (value: Value, until: number) => {
    const all = within(value)
    const relevant = value.entry.options.inheritTags ? all : [value]
    return changes.filter((change) => {
      if (change.value === value || change.began > until) return false
      const since = Math.min(...relevant.map(({ askedAt, by }) => askedAt - latenessOf(change, by) - storingTime))
      const isRecent = lastsUntil(change.by, change.began, change.ended) > since
      // A part that was invalidated may keep the whole from being stored.
      const isOfPart = all
        .slice(1)
        .some((part) => names(change, part) && part.askedAt < change.ended && change.began < value.ended + storingTime)
      const isInherited =
        value.entry.options.inheritTags &&
        change.entry === undefined &&
        all.some(
          (one) => names(change, one) || one.reads.some(({ entry, fixedTags: tags }) => names(change, { entry, tags }))
        )
      return isOfPart || (isRecent && (names(change, value) || isInherited))
    })
  }

  /** Until when a value is surely served to a read, without a reload. */
  const freshUntil = (value: Value, read: Read) => {
    const { jitter = 0, refreshAhead, staleFor } = value.entry.options
    const isServed =
      value.kind === "value" ||
      (value.kind === "absence"
        ? read.way === "load many"
        : read.way === "load" && staleFor === undefined && !refreshAhead)
    if (!isServed || value.isAbandoned || value.ttl === 0) return -Infinity
    const early = refreshAhead ? 30 * (value.ended - value.askedAt + 1) : 0
    return value.askedAt + value.ttl * (1 - jitter) - early - storingTime
  }

  /** Redis refuses the value of a `refresh` during which it has ended the old entry. */
  const outlivesEntry = ({ askedAt, ended, entry, read }: Value) =>
    program.server.kind === "redis" &&
    read === undefined &&
    entry.options.expiry === undefined &&
    values.some(
      (old) =>
        old.entry === entry &&
        old.ended + old.ttl + 1000 > askedAt &&
        old.askedAt + old.ttl * (1 - (entry.options.jitter ?? 0)) < ended
    )

  /**
   * The values of which one is surely in the cache for a read, unless a change has ended it: the last that was stored
   * before the read, and those that may have replaced it. There are none if a trouble may have kept one from being stored.
   */
  const storedFor = (read: Read, until: number): ReadonlyArray<Value> => {
    const all = values.filter(
      ({ entry, isUncommitted, madeAt, read: own }) =>
        entry === read.entry && !isUncommitted && own !== read && madeAt < until
    )
    const last = all.findLast(
      ({ ended, version }) => version === read.version && ended + storingTime + read.by.lateness < read.began
    )
    if (last === undefined) return []
    const rivals = all.filter(
      ({ askedAt, by, ended }) => lastsUntil(by, askedAt, ended) + storingTime > last.askedAt - last.by.lateness
    )
    const isSure = (one: Value) =>
      one.version === read.version &&
      !outlivesEntry(one) &&
      within(one).every(({ askedAt, by, ended }) =>
        isCalm(by, askedAt - by.lateness, Math.min(ended + storingTime, until))
      )
    return rivals.every(isSure) ? rivals : []
  }

  /** Why a read should have done without a load, or without a miss; undefined if it needed one. */
  const waste = (read: Read, load: Value | undefined): readonly [rule: string, why: string] | undefined => {
    const { by, entry } = read
    const until = load?.madeAt ?? read.ended
    // A near cache may hold the miss of a fallback node.
    const isQuiet = isCalm(by, read.began - (program.server.isCluster ? by.lateness : 0), until)
    const stored = isQuiet ? storedFor(read, until) : []
    const [first] = stored
    if (
      first !== undefined &&
      stored.every((one) => freshUntil(one, read) > until && threats(one, until).length === 0)
    ) {
      return [load === undefined ? "a miss of a stored value" : "a load of a stored value", `#${first.id} was stored`]
    }
    if (load === undefined || isMixed(by)) return undefined

    // A resolver shares a load only among the requests of one moment. Behind a wrapper, their services must be the same.
    if (read.way === "resolve") {
      if (by.isWrapped) return undefined
      const twin = values.find(
        ({ id, read: theirs }) =>
          id < load.id &&
          theirs?.way === "resolve" &&
          theirs.entry === entry &&
          theirs.step === read.step &&
          !theirs.isNested &&
          read.began - read.step.at < 0.01
      )
      return twin?.isAbandoned === false && !read.isNested
        ? ["a load that is not shared", `the same process was loading #${twin.id}`]
        : undefined
    }

    const { reloadBackoff = shortestBackoff, staleFor, timeout } = entry.options
    const isKept = (one: Value) =>
      one.kind === "value" &&
      freshUntil(one, read) > -Infinity &&
      Math.min(
        freshUntil(one, read),
        ...threats(one, until).map(({ began, by, keepsStale }) => (keepsStale && !isMixed(by) ? began : -Infinity))
      ) +
        (staleFor ?? -Infinity) -
        storingTime >
        read.ended &&
      threats(one, until).every((change) => isOrderly(change) && change.began > one.ended + storingTime)
    const hasWaited = read.got.includes(load) && (timeout?.soft === undefined || load.kind === "failure")
    if (first !== undefined && hasWaited && !read.isNested && stored.every(isKept)) {
      return ["a wait in spite of a stale value", `#${first.id} was kept`]
    }

    for (const other of values) {
      const { read: theirs } = other
      if (
        theirs === undefined ||
        theirs.way === "resolve" ||
        other.entry !== entry ||
        other.madeAt >= until ||
        other.isUncommitted
      )
        continue
      if (other.version !== read.version || threats(other, until).length > 0 || threats(load, until).length > 0)
        continue
      // Of two loads that do not know of each other, the first to be stored counts. It may have been ended since, or be
      // of another version.
      const isOvertaken = values.some(
        (rival) =>
          rival !== other &&
          rival !== load &&
          rival.entry === entry &&
          rival.madeAt < until &&
          rival.ended + storingTime > other.askedAt &&
          (rival.version !== read.version || threats(rival, until).length > 0)
      )
      if (isOvertaken) continue
      const isNeighbour = other.by === by && !by.isPerRequest
      // In an outage, lookups fail at their own times, and only callers that ask together are sure to meet.
      const isUndisturbed = isCalm(by, theirs.began - by.lateness, until) && isCalm(other.by, theirs.began, until)
      const isReload = (one: Value) => one.read?.got.some((got) => got !== one && got.ended < one.askedAt)
      const isGivenUp = other.isAbandoned || (isReload(other) && until > other.askedAt + reloadPatience)
      const isShareable = !isGivenUp && (other.kind === "value" || (theirs.way === read.way && !entry.options.lock))
      if (
        isNeighbour &&
        isShareable &&
        read.began + (freshUntil(other, read) > until ? 0 : lookupTime) < other.ended &&
        (isUndisturbed || (theirs.step === read.step && !read.isNested && !theirs.isNested))
      ) {
        return ["a load that is not shared", `the same process was loading #${other.id}`]
      }
      if (
        entry.options.lock &&
        isUndisturbed &&
        until < other.ended &&
        until - read.began < 4000 &&
        until - theirs.began < 9000 &&
        !isMixed(other.by)
      ) {
        return ["a load in spite of the lock", `another process was loading #${other.id}`]
      }
      if (
        isNeighbour &&
        isUndisturbed &&
        other.kind === "failure" &&
        !other.isAbandoned &&
        isReload(other) &&
        isReload(load) &&
        !read.isNested &&
        until < other.ended + reloadBackoff - 1
      ) {
        return ["a reload without a pause", `the reload #${other.id} had just failed`]
      }
    }
    return undefined
  }

  const needless = reads.flatMap((read): Array<Finding> => {
    const load = values.find((value) => value.read === read)
    if (read.isInTransaction || (load === undefined && read.outcome !== "miss")) return []
    const found = waste(read, load)
    if (found === undefined) return []
    const isRecovery = read.step.isClosing && disturbances.length > 0
    const what = load === undefined ? "missed" : `loaded #${load.id}`
    return [
      {
        judge: isRecovery ? "recovery" : "no needless load",
        rule: found[0],
        detail: `${shown(read)} ${what}, but ${found[1]}`
      }
    ]
  })

  // A value that is served past its TTL is reloaded, unless a load has just failed or another process has the lock.
  const neglected = reads.flatMap((read): Array<Finding> => {
    const {
      began,
      by,
      entry,
      got: [value],
      step
    } = read
    if (value?.kind !== "value" || value.ttl === 0 || began < value.ended + value.ttl + storingTime) return []
    if (read.isNested || step.givesUpAfter !== undefined || entry.options.lock || isMixed(by)) return []
    const isReloaded = values.some(
      (other) => other !== value && other.entry === entry && other.ended > began - longestBackoff - by.lateness
    )
    if (isReloaded || !isCalm(by, began, read.ended + storingTime)) return []
    return [{ judge: "recovery", rule: "a stale value that nobody reloads", detail: `${shown(read)} got #${value.id}` }]
  })

  // Only an outage lets a call fail, and nothing lets it die or hang.

  const failed = mishaps.flatMap(
    ({ began, by, ended, isOutage, what }): Array<Finding> =>
      isOutage && !isCalm(by, began, ended)
        ? []
        : [{ judge: "recovery", rule: isOutage ? "an error without a trouble" : "a defect or a hang", detail: what }]
  )

  return [...old, ...needless, ...neglected, ...failed]
}

const shown = ({ began, by, entry }: Read) => `client ${by.client}'s read of ${entry.name} at ${began.toFixed(1)}`
