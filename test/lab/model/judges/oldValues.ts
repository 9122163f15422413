/** The judge of the first guarantee, R1 to R7, and of R15, R17, R19 and R21: which values a read may get. */
import type { Caller, Change, Read, Value } from "../History.ts"
import { tagOfStore } from "../Program.ts"
import { type Finding, shown } from "./Finding.ts"
import {
  asOutside,
  crossesFrom,
  crossesTo,
  followsKeys,
  isPrivate,
  latenessOf,
  names,
  type Timeline,
  within
} from "./Timeline.ts"

/** The version that an `expireTags` writes lasts at least so long (V10). */
const versionLife = 600_000

/** Gossip ends an old value within so many milliseconds, and an outer one within as many more (V18). */
const gossipTakes = 1500

/** V18, V19: whether gossip covers a value. It needs clients that take part, and a node that they all reach. */
const isOnRoll = ({ history: { program } }: Timeline, { entry: { options }, isWritten }: Value): boolean =>
  isWritten !== true &&
  options.expiry !== undefined &&
  options.transactional !== false &&
  program.clients.every(({ failover, isReleased }) => failover !== "none" && isReleased !== true) &&
  program.troubles.length === 1 &&
  program.troubles[0]?.node !== undefined

/** From when on a reader without a near cache must see a change; `Infinity` if it need never see it. */
const holdsFrom = (time: Timeline, change: Change, observer: Caller, value?: Value): number => {
  const { began, by, ended, isConfirmed, isDone, isInTransaction } = change
  const isRetried = time.isRetried(change)
  // V1: an invalidation that has failed, and is not sent again, has invalidated nothing.
  if (!(isDone || isRetried) || by === undefined) return Infinity
  // R22: nobody sees when a second removal is sent, and a trouble may delay it.
  if (change.isSecond && time.history.program.troubles.length > 0) return Infinity
  const troubles = time.troubles(by, time.placeOf(change), began, ended)
  const isDisturbed = troubles.some(
    ({ client = by.client, from, rollsBackAt = from }) => client === by.client && rollsBackAt <= ended
  )
  const mayHaveFailed = !isDone || (isDisturbed && (isInTransaction || (by.failsOpen && !isConfirmed)))
  // V1: nor has one that `failOpen` may have dropped.
  if (mayHaveFailed && !isRetried) return Infinity
  // V18: the writer and the reader may use different nodes.
  const isApart = troubles.some(
    ({ client, isPartition }) => isPartition && (client === by.client || client === observer.client)
  )
  const toldBy =
    value !== undefined && !mayHaveFailed && isOnRoll(time, value)
      ? ended + gossipTakes * within(value).length
      : Infinity
  // V19: a client for one request is closed while it is cut off.
  if (by.isPerRequest && isDisturbed && isApart) return toldBy
  // V3: the invalidation is sent again when the server is back.
  return Math.max(
    mayHaveFailed ? time.retriedBy(by, change) : ended,
    isApart ? Math.min(time.calmAfter(ended), toldBy) : ended
  )
}

/** R15: whether a caller's own client hides the entries of a change until its retry. V18 holds all the same. */
const isHiddenFrom = (time: Timeline, change: Change, by: Caller): boolean =>
  change.by === by &&
  !change.isSecond &&
  time.isRetried(change) &&
  !by.isPerRequest &&
  !time
    .troubles(by, time.placeOf(change), change.began, change.ended)
    .some(({ client, isPartition }) => isPartition && client === by.client)

/** The times at which Redis has stopped, to return without a change (V25). */
const rollbacksOf = (time: Timeline, change: Change): ReadonlyArray<number> =>
  time.history.disturbances.flatMap(({ from, rollsBackAt }) =>
    rollsBackAt !== undefined &&
    change.began < rollsBackAt &&
    from < time.reachOf(change) &&
    isWrittenAfter(time, change, from)
      ? rollsBackAt
      : []
  )

const isWrittenAfter = (time: Timeline, change: Change, from: number) =>
  change.by !== undefined && time.lastsUntil(change.by, {}, change.began, change.ended) >= from

/** Whether a change holds for a caller from its answer on, without any exception. */
export const isOrderly = (time: Timeline, change: Change, observer: Caller): boolean =>
  holdsFrom(time, change, observer) === change.ended && rollbacksOf(time, change).length === 0

/**
 * R17: whether a tenant's write surely ends a value outside any namespace. Plain JSON counts as written, and so does
 * what the previous release has loaded. V3: after an outage or an interruption, other clients read it until the retry.
 */
const endsOutside = (time: Timeline, change: Change, value: Value): boolean => {
  const { by, entry, isWritten } = value
  const crosses =
    (crossesTo(change, entry) && !change.isAdd) || (entry.owner === undefined && names(asOutside(change), value))
  if (isWritten || change.by === undefined || !crosses || entry.options.expiry === undefined) return false
  const { program } = time.history
  return (
    change.isDone &&
    !program.clients.some(({ isReleased }) => isReleased) &&
    [by, change.by].every((one) => time.isCalm(one, {}, value.askedAt, Infinity))
  )
}

/** R17: whether a write outside any namespace surely ends what a tenant has loaded, in whichever process. */
const endsInside = ({ history }: Timeline, change: Change, { entry, isWritten }: Value): boolean =>
  crossesFrom(change, entry) &&
  change.by !== undefined &&
  !change.hasLeft &&
  !change.isAdd &&
  (isWritten ? entry.options.transactional === true : entry.options.transactional !== false) &&
  !history.program.clients.some(({ isReleased }) => isReleased)

/**
 * R22: whether a change may spare a value that was put or added, because the removal that it repeats has come before.
 * R7: an untracked commit spares none of a store with `transactional: true`.
 */
export const maySpare = ({ isRepeat, isSecond }: Change, { entry, isWritten }: Value): boolean =>
  isRepeat === true && isWritten === true && (isSecond === true || entry.options.transactional !== true)

/** R1: whether the write of a value has had its answer, after which no repeat of it can change anything. */
const isAnsweredOnce = ({ history: { changes, program } }: Timeline, value: Value): boolean =>
  !program.clients.some(({ isReleased }) => isReleased) && changes.some((own) => own.value === value && own.isConfirmed)

/** Whether a change ends a value. */
export const ends = (time: Timeline, change: Change, value: Value): boolean => {
  if (change.value === value || maySpare(change, value)) return false
  const { by, entry, reads } = value
  const parts = reads.flatMap(({ got }) => (got.length === 1 ? got : []))

  // R5: a tag ends what has inherited it, and a key what has read it, also by a read that got no value. The previous
  // release knows no versions of keys.
  const isOfKey =
    change.entry !== undefined &&
    followsKeys(value) &&
    !time.history.program.clients.some(({ isReleased }) => isReleased)
  if (isOfKey || (change.tag !== undefined && entry.options.inheritTags)) {
    if (parts.some((part) => ends(time, change, part))) return true
    const wasAsked = ({ ended, entry, fixedTags: tags, got }: Read) =>
      got.every(({ kind }) => kind === "absence") && ended < change.began && names(change, { entry, tags })
    if (reads.some(wasAsked)) return true
  }
  if (!names(change, value) && !endsOutside(time, change, value) && !endsInside(time, change, value)) return false

  // R1: it ends what was read from the source before it began. V2: a write that had no answer may come later, and so
  // may the repeat of one that the previous release has sent.
  const isOver = value.read !== undefined || isAnsweredOnce(time, value)
  const madeAt = isOver ? value.madeAt : time.lastsUntil(by, value, value.askedAt, value.madeAt)
  if (Math.max(madeAt, value.declaredAt ?? 0) < change.began) return true

  // R4: it ends an outer value if the same tag, or an earlier call of the same fiber, has ended the inner one. V4: without
  // `inheritTags`, that takes an order, which the keys of one call lack.
  if (!isOrderly(time, change, by)) return false
  const earlier = change.after.filter((one) => !one.keepsStale && isOrderly(time, one, by))
  return [...earlier, ...(change.tag === undefined ? [] : [change])].some((one) =>
    parts.some((part) => ends(time, one, part))
  )
}

/**
 * R15: by when a change has ended an outer value, although an earlier call of its fiber for an inner one had to be retried.
 * V4: that needs a removal that may be repeated. A write that stores a value takes its place.
 */
const repeatedBy = (time: Timeline, change: Change, value: Value): number => {
  const { by, entry } = change
  const isSure = (one: Change) =>
    time.isRetried(one) &&
    !one.keepsStale &&
    one.value === undefined &&
    rollbacksOf(time, one).length === 0 &&
    Number.isFinite(holdsFrom(time, one, value.by))
  if (by === undefined || !names(change, value) || !isSure(change)) return Infinity
  const isWritten = time.history.changes.some((one) => one.value?.entry === value.entry && one.ended > change.began)
  const mayBeApart = time.history.disturbances.some(({ isPartition, rollsBackAt }) => isPartition || rollsBackAt)
  const ofStore = time.history.program.stores.some(
    (store, at) => change.tag === tagOfStore(at) && store.transactional === false
  )
  if (isWritten || mayBeApart || ofStore || entry?.options.transactional === false) return Infinity
  const parts = value.reads.flatMap(({ got }) => (got.length === 1 ? got : []))
  const isMadeOfOld = change.after.some((one) => isSure(one) && parts.some((part) => ends(time, one, part)))
  return isMadeOfOld ? time.repeatedBy(by, change) : Infinity
}

/**
 * R28: whether a read loads a value again after its server's fault. That takes the mark of a load, which plain JSON and
 * the previous release lack, and on Redis the right to ask for `INFO`.
 */
export const mayEndByEpoch = (
  { history: { program } }: Timeline,
  { by, entry, isWritten }: Value,
  read: Read
): boolean =>
  isWritten !== true &&
  entry.options.expiry !== undefined &&
  entry.options.transactional !== false &&
  program.server.refusesInfo !== true &&
  [by, read.by].every(({ client }) => program.clients[client]?.isReleased !== true)

/** From when on a read must know of a change. */
export const dueFor = (time: Timeline, change: Change, read: Read, value: Value): number => {
  const { by } = read
  // V25: Redis has forgotten the change until its client repairs it. L13: a load that was running then is not stored.
  const isBack = (stoppedAt: number) =>
    stoppedAt < read.ended && (change.entry === undefined || value.read === undefined || value.ended < stoppedAt)
  const repairs = rollbacksOf(time, change)
    .filter((stoppedAt) => isBack(stoppedAt) && !mayEndByEpoch(time, value, read))
    .map((stoppedAt) => (change.by?.isPerRequest ? Infinity : time.calmAfter(stoppedAt)))
  const holds = Math.max(isHiddenFrom(time, change, by) ? change.ended : holdsFrom(time, change, by, value), ...repairs)
  // V7: a near cache is late, but not for its own caller's changes. R4: a load does not read from it.
  return read.isNested || (change.by === by && holds === change.ended) ? holds : time.knownTo(read, holds)
}

/** Why a read must not get a value; undefined if it may. */
const objection = (time: Timeline, read: Read, value: Value): readonly [rule: string, why: string] | undefined => {
  const { began, entry } = read
  if (value.entry !== entry || value.version !== read.version)
    return ["R2, another entry's value", `it is of ${value.entry.name}`]
  if (value.read === read) return undefined
  // L15: a cached resolver merges the requests of one batch, which has one namespace.
  const isOfBatch =
    read.way === "resolve" &&
    value.read?.way === "resolve" &&
    value.read.namespace === read.namespace &&
    began < value.ended
  if (time.history.program.server.kind === "off" && !isOfBatch)
    return ["R19, a cached value without a cache", "every read must load"]
  if (isPrivate(value, "every") && !isOfBatch)
    return ["R2, another caller's private value", "it is made of a tenant's entry"]
  if (value.isUncommitted) return ["R7, a transaction's value", "a transaction has made it"]
  if (read.isInTransaction) return ["R7, a cached value in a transaction", "the store must be empty there"]

  if (value.kind === "failure" && read.way === "load many" && value.read?.way === "load")
    return ["R21, a failure that is not the batch's", "a read of one key has cached it"]

  // R1: a read heeds its own tags too. V10: for a written value, that needs their versions, which end, and which a
  // trouble may lose.
  const { clients, troubles } = time.history.program
  const isMarked = value.isWritten !== true && !clients.some(({ isReleased }) => isReleased)
  const heeds = (change: Change) =>
    isMarked || (troubles.every(({ is }) => is === "lag" || is === "stall") && read.ended < change.began + versionLife)
  const isEnded = (change: Change) =>
    ends(time, change, value) ||
    (heeds(change) &&
      !maySpare(change, value) &&
      change.tag !== undefined &&
      value.madeAt < change.began &&
      names(change, { entry, tags: read.fixedTags }))

  const staleFor = read.way === "look" || read.way === "resolve" ? 0 : (entry.options.staleFor ?? 0)
  // R3: the TTL counts from when the value is stored, and the reply that says what is left of it takes a round trip.
  const storedBy = time.storedBy(value) + (latenessOf(read.by) > 0 ? time.margin(read.by, began) : 1)
  if (began > storedBy + value.ttl + (value.ttl === 0 ? 0 : staleFor))
    return ["R3, an expired value", `its TTL was ${value.ttl}`]

  for (const change of time.history.changes) {
    const due = dueFor(time, change, read, value)
    if (began <= due) continue
    if (began > time.knownTo(read, repeatedBy(time, change, value)))
      return ["R15, retries out of order", `${change.name} came after the invalidation of its part`]
    // V6: `keepStale` keeps the value for `staleFor`. R6: all who wait for a later load get what it makes of that value.
    const keptUntil = change.keepsStale ? Math.max(due + staleFor, value.madeAt > change.began ? value.ended : 0) : due
    if (began > keptUntil && isEnded(change))
      return [read.isNested ? "R4, an old value within a load" : "R1, an old value", `${change.name} has ended it`]
    const isStalePart = ({ began, got }: Read) =>
      began > change.ended && got.length === 1 && got.every((part) => ends(time, change, part))
    if (
      change.keepsStale &&
      began > storedBy + staleFor &&
      isOrderly(time, change, value.by) &&
      value.reads.some(isStalePart)
    )
      return ["R6, a stale value made fresh", `${change.name} had made a part of it stale`]
  }
  return undefined
}

export const oldValues = (time: Timeline): ReadonlyArray<Finding> =>
  time.history.reads.flatMap((read) => {
    // R1: a read cannot tell which load an absence came from, so one valid absence of the key is enough.
    const objections = (one: Read) => one.got.map((value) => objection(time, one, value))
    const [first] = objections(read)
    // R1: a failure fails the whole call, so it is enough that it is valid for one of the keys.
    const alike =
      read.got[0]?.kind === "failure" ? time.history.reads.filter(({ asked }) => asked === read.asked) : [read]
    if (first === undefined || alike.flatMap(objections).includes(undefined)) return []
    return { rule: first[0], detail: `${shown(read)} got #${read.got[0]?.id}, but ${first[1]}` }
  })
