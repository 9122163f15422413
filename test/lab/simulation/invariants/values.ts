/** Promises about values that are read and written. */
import { fallbackPrefix } from "../../../../src/server/handoff/FallbackTerms.ts"
import type { Execution } from "../SimulatedNode.ts"
import { isTroubled, troubles } from "../Troubles.ts"
import { attemptOf, type Entry, type History } from "../World.ts"
import {
  found,
  type Invariant,
  isAnyTroubled,
  isReplicated,
  isSlowed,
  keyOf,
  line,
  ownerByFile,
  ownerThroughout,
  planOf,
  stalledIn,
  valueOf
} from "./common.ts"

export const aReadValueWasWrittenToThatKey: Invariant = ({ entries }) => {
  const written = new Set(entries.map((entry) => `${keyOf(entry)} ${valueOf(entry)}`))
  return entries
    .filter((entry) => {
      const value = found(entry)
      return typeof value === "string" && !written.has(`${keyOf(entry)} ${value}`)
    })
    .map(line)
}

const isWrite = ({ operation: { command } }: Entry): boolean => ["put", "add", "delete"].includes(command._tag)

const isAcknowledged = ({ operation: { command }, outcome }: Entry): boolean =>
  outcome?._tag === "ok" && (command._tag !== "add" || outcome.answer === "STORED")

/**
 * The last time at which a write may have replaced another: when its call ended. Only if it had no answer may that be
 * later (V2): by a tenth of `attemptTimeout`, or by any time if its client's clock was wrong or it was late before.
 */
const lastEffect = (history: History, entry: Entry): number => {
  const { client, command } = entry.operation
  const ended = entry.ended ?? Number.POSITIVE_INFINITY
  if (entry.outcome?._tag === "ok") return ended
  const own = history.executions.filter(
    (done) => done.process === client && done.command === command._tag && done.key === keyOf(entry)
  )
  const isLoose =
    history.scenario.faults.some((fault) => fault._tag === "wall clock" && fault.client === client) ||
    own.some(({ message, time }) => message?.startsWith("Returned @") && time >= entry.began && time <= ended)
  const limit = isLoose ? Number.POSITIVE_INFINITY : ended + planOf(history, client).attemptTimeout / 10 + 2
  return Math.max(ended, ...own.map(({ time }) => time).filter((time) => time <= limit))
}

/**
 * Whether a read after the acknowledged write `last` may return this value: that of `last`, or of a write that may have followed
 * it.
 */
const isExplained = (history: History, writes: ReadonlyArray<Entry>, last: Entry, value: string | null): boolean => {
  const isDelete = last.operation.command._tag === "delete"
  if (value === null) {
    return writes.some((write) => write.operation.command._tag === "delete" && lastEffect(history, write) >= last.began)
  }
  return writes.some(
    (write) => valueOf(write) === value && ((write === last && !isDelete) || lastEffect(history, write) >= last.began)
  )
}

/** Whether both clients saw the same owner of the key all the time, and the owner kept its data. */
const isOneLife = (history: History, read: Entry, last: Entry, key: string): boolean => {
  const [from, until] = [last.began, read.ended ?? read.began]
  const node = ownerThroughout(history, read.operation.client, key, from, until)
  if (node === undefined || node !== ownerThroughout(history, last.operation.client, key, from, until)) return false
  const lost = history.nodes.get(node)?.lostMemoryAt ?? []
  return !lost.some((time) => time >= from - 1 && time <= until)
}

/** Whether a client lost a node that may have gone on serving. Its stand-ins may then give up their entries. */
const wasLostWhileRunning = ({ views }: History, owner: string | undefined, until: number): boolean =>
  [...views.values()]
    .flat()
    .some(
      ({ time, topology }) =>
        time <= until && topology.dead.some(({ failure, node }) => node === owner && failure.reason !== "Refused")
    )

/**
 * Whether the node that served both had to drop the entry, which may have been replaced elsewhere: it was told so; or it
 * stood in for a node that has returned; or it was away while another one, which may have stood in, had trouble too.
 */
const isHandedOver = (history: History, read: Entry, last: Entry, key: string): boolean => {
  const [from, until] = [last.began, read.ended ?? read.began]
  const served = ownerThroughout(history, read.operation.client, key, from, until)
  const standsIn = served !== ownerByFile(history, key)
  if (standsIn && found(read) === null && wasLostWhileRunning(history, ownerByFile(history, key), until)) return true
  return history.executions.some(({ handover, node, process, time }) => {
    if (handover === undefined || node !== served || time < from || time > until) return false
    const { IsBack, Known, Written } = handover
    if (Written !== undefined)
      return Written?.some((one) => one === key || (standsIn && one === fallbackPrefix)) ?? true
    if (Known === undefined) return standsIn && IsBack === true
    const isUnsure = (other: string) =>
      other !== node && isTroubled(troubles(history.scenario), process, other, 0, time)
    return standsIn || [...history.nodes.keys()].some(isUnsure)
  })
}

/** How long a client may read from a deposed leader, in milliseconds: for a lease, until it asks again. */
const leaderIsKnownAfter = 8000

/** Whether one member led for long enough that the reader knew it, and the reader could reach all members. */
const isOneLeadership = (history: History, read: Entry, last: Entry): boolean => {
  const until = read.ended ?? read.began
  const from = Math.min(last.began, read.began - leaderIsKnownAfter)
  const first = history.leaders.findLastIndex(({ time }) => time <= from)
  const seen = history.leaders.slice(Math.max(first, 0)).filter(({ time }) => time <= until)
  return (
    seen.length === 1 &&
    seen[0]?.node !== undefined &&
    planOf(history, read.operation.client).readFrom !== "any" &&
    // If a leader does not answer in time, the client takes it that there is none, and reads from followers.
    !history.scenario.nodes.some(({ address }) => isSlowed(history, address, from, until)) &&
    !isAnyTroubled(history, troubles(history.scenario), read.operation.client, from, until)
  )
}

/** The maximum age of a value from the near cache. */
const nearAge = (history: History, read: Entry): number => planOf(history, read.operation.client).nearCache?.ttl ?? 0

/** The last acknowledged write that a read must reflect. A near cache may miss recent writes of other clients. */
const lastWriteBefore = (history: History, writes: ReadonlyArray<Entry>, read: Entry): Entry | undefined => {
  const { client } = read.operation
  const near = nearAge(history, read)
  return writes
    .filter((write) => {
      const seenBy = read.began - (write.operation.client === client ? 0 : near)
      return isAcknowledged(write) && (write.ended ?? Number.POSITIVE_INFINITY) < seenBy
    })
    .reduce<Entry | undefined>((latest, write) => ((latest?.began ?? -1) < write.began ? write : latest), undefined)
}

/**
 * While a key has the same owner, or the group the same leader, a read is not older than the last acknowledged write that ended
 * before it began. Read and write may come from two clients, if both see the same owner all the time.
 */
export const aReadIsNotOlderThanTheLastAcknowledgedWrite: Invariant = (history) => {
  const byKey = new Map<string, Array<Entry>>()
  for (const entry of history.entries) {
    const key = keyOf(entry)
    if (key === undefined || key.startsWith("store-")) continue
    byKey.set(key, [...(byKey.get(key) ?? []), entry])
  }
  const flushes = history.executions.filter(({ command }) => command === "flush").map(({ time }) => time)
  const isReplica = isReplicated(history)
  if (!isReplica && history.scenario.nodes.some(({ dialect }) => dialect === "raft")) return []
  return [...byKey].flatMap(([key, entries]) => {
    const writes = entries.filter(isWrite)
    return entries.flatMap((read) => {
      const value = found(read)
      const last = value === undefined ? undefined : lastWriteBefore(history, writes, read)
      if (value === undefined || last === undefined) return []
      if (flushes.some((time) => time >= last.began && time <= (read.ended ?? read.began))) return []
      if (!(isReplica ? isOneLeadership(history, read, last) : isOneLife(history, read, last, key))) return []
      if (value === null && isHandedOver(history, read, last, key)) return []
      return isExplained(history, writes, last, value) ? [] : [`${line(read)}, after ${line(last)}`]
    })
  })
}

/** How long a search for the leader may take beyond the lease if all members answer, in milliseconds. */
const searchTakes = 1500

/** Whether the group always had a leader, not necessarily the same one, and the client could reach all nodes. */
const isLedThroughout = (history: History, client: string, from: number, until: number): boolean => {
  const first = history.leaders.findLastIndex(({ time }) => time <= from)
  return (
    first >= 0 &&
    !history.scenario.nodes.some(({ address }) => isSlowed(history, address, from, until)) &&
    history.leaders.slice(first).every(({ node, time }) => time > until || node !== undefined) &&
    !isAnyTroubled(history, troubles(history.scenario), client, from, until)
  )
}

/**
 * In a raft group a read misses at most the writes of the last lease, whatever happens to the members: always with `readFrom:
 * "leader"`, and with `"leaderPreferred"` while there is a leader that can be found.
 */
export const aReadIsAtMostALeaseOld: Invariant = (history) => {
  if (!isReplicated(history)) return []
  const flushes = history.executions.filter(({ command }) => command === "flush").map(({ time }) => time)
  const writesOf = new Map<string, ReadonlyArray<Entry>>()
  for (const entry of history.entries) {
    const key = keyOf(entry)
    if (key !== undefined && isWrite(entry)) writesOf.set(key, [...(writesOf.get(key) ?? []), entry])
  }
  return history.entries.flatMap((read) => {
    const [key, value] = [keyOf(read), found(read)]
    const { leaderLease, readFrom } = planOf(history, read.operation.client)
    if (key === undefined || value === undefined || key.startsWith("store-") || readFrom === "any") return []
    const age = leaderLease + nearAge(history, read) + (readFrom === "leader" ? 0 : searchTakes)
    const ended = read.ended ?? read.began
    if (readFrom === "leaderPreferred" && !isLedThroughout(history, read.operation.client, read.began - age, ended)) {
      return []
    }
    const writes = writesOf.get(key) ?? []
    const last = writes
      .filter((write) => isAcknowledged(write) && (write.ended ?? Number.POSITIVE_INFINITY) < read.began - age)
      .reduce<Entry | undefined>((latest, write) => ((latest?.began ?? -1) < write.began ? write : latest), undefined)
    if (last === undefined || flushes.some((time) => time >= last.began && time <= ended)) return []
    if (isLostByAll(history, last.began, ended)) return []
    return isExplained(history, writes, last, value) ? [] : [`${line(read)}, after ${line(last)}`]
  })
}

/** Whether the group has only one member, and that one lost its data. */
const isLostByAll = ({ nodes }: History, from: number, until: number): boolean =>
  nodes.size === 1 &&
  [...nodes.values()].some(({ lostMemoryAt }) => lostMemoryAt.some((time) => time >= from && time <= until))

/** How long a client may take, once the owner is back, to delete the values that it put on the stand-in. */
const cleanUpTakes = (history: History, client: string): number => 3 * planOf(history, client).attemptTimeout + 500

/**
 * If a client has put a value on a stand-in, it does not read it there after the owner has been back. The stand-in must have been
 * healthy in the meantime, so that the value could be deleted.
 */
export const aStandInDoesNotServeOldValues: Invariant = (history) => {
  const { faults } = history.scenario
  if (isReplicated(history) || faults.some(({ _tag }) => _tag === "nodes file" || _tag === "upgraded")) return []
  const all = troubles(history.scenario)
  return history.executions.flatMap((read) => {
    const { answer, key, node, process: client, time } = read
    if (read.command !== "get" || key === undefined || answer === undefined || answer === "null") return []
    if (history.nodes.get(node)?.dialect === "raft" || ownerByFile(history, key) === node) return []
    const given = history.executions.findLast(
      (put) => put.node === node && put.key === key && put.value === answer && put.time <= time
    )
    if (given === undefined || given.process !== client || given.message !== "STORED") return []
    const owner = ownerByFile(history, key)
    const views = history.views.get(client) ?? []
    const back = views.findLast(
      (view) => view.time > given.time && view.time <= time && view.topology.live.some((live) => live.node === owner)
    )
    const took = cleanUpTakes(history, client)
    if (back === undefined || time - back.time < took || stalledIn(history, client, given.time, time)) return []
    return isTroubled(all, client, node, given.time, time)
      ? []
      : [
          `${client} read ${answer} of ${key} on ${node} at ${time.toFixed(1)}, given at ${given.time.toFixed(1)}, before ${owner} was back at ${back.time.toFixed(1)}`
        ]
  })
}

/** A node's executions of an add, which are recognized by its unique value. */
const addsOf = ({ executions }: History, { operation: { command } }: Entry): ReadonlyArray<Execution> => {
  const value = "value" in command ? JSON.stringify(command.value) : undefined
  return executions.filter((done) => done.command === "add" && done.value === value && done.message?.endsWith("STORED"))
}

export const anAddThatAnswersStoredHasStored: Invariant = (history) =>
  history.entries
    .filter(({ operation, outcome }) => operation.command._tag === "add" && outcome?._tag === "ok")
    .filter(({ outcome }) => outcome?._tag === "ok" && outcome.answer === "STORED")
    .filter((entry) => !addsOf(history, entry).some(({ message }) => message === "STORED"))
    .map(line)

/** An add does not answer `NOT_STORED` because its node has the value of its own earlier attempt. */
export const anAddDoesNotDenyItsOwnValue: Invariant = (history) =>
  history.entries
    .filter(({ outcome }) => outcome?._tag === "ok" && outcome.answer === "NOT_STORED")
    .filter((entry) => {
      const adds = addsOf(history, entry).filter(({ time }) => time <= (entry.ended ?? 0))
      const last = adds.at(-1)
      const lostAt = history.nodes.get(last?.node ?? "")?.lostMemoryAt ?? []
      const isDenied = ({ message, node, time }: Execution) =>
        message === "STORED" && node === last?.node && !lostAt.some((at) => at >= time && at <= last.time)
      return last?.message === "NOT_STORED" && adds.some(isDenied)
    })
    .map(line)

/** The members of a raft group get a flush from their leader, and a client need not flush a node that it does not list. */
export const aFlushThatAnswersFlushedHasReachedEveryNode: Invariant = ({ entries, executions, scenario }) => {
  const { faults, nodes } = scenario
  if (nodes.some(({ dialect }) => dialect === "raft") || faults.some(({ _tag }) => _tag.endsWith("nodes file")))
    return []
  const flushes = executions.filter(({ command }) => command === "flush")
  const hasReached = ({ began, ended = began, operation }: Entry, address: string) =>
    flushes.some(
      ({ node, process, time }) => node === address && process === operation.client && began <= time && time <= ended
    )
  return entries
    .filter(({ outcome }) => outcome?._tag === "ok" && outcome.answer === "FLUSHED")
    .filter((entry) => !nodes.every(({ address }) => hasReached(entry, address)))
    .map(line)
}

/** A raft member's answers to a `delete` that it does not carry out: in the v1 dialect, or while it does not lead. */
const refusals: ReadonlySet<string | undefined> = new Set([
  'the request body has no "Gobj" object',
  "Error commiting to raft cluster"
])

const keyedCommands: ReadonlySet<string> = new Set(["get", "put", "add", "delete"])

/** The attempts that a request may belong to: published servers get a delete before each put. */
const asked = (attempt: string): ReadonlyArray<string> =>
  attempt.startsWith("delete ") ? [attempt, attempt.replace("delete", "put")] : [attempt]

/** The key of the entry that a flush of a v1 server adds and removes first. */
const flushKey = "\u0001flush"

/** The key that a probe reads. Its span names no key. */
const probeKey = "\u0001probe"

const stampKeys = ["\u0001tag:tag", "\u0001prefix:clearable:"]

/**
 * Every request that a node executes is an attempt in the command's span: there are no silent retries. Not checked: commands that
 * the client also sends as part of a command on many keys, which has one span for all of them; the parts of a flush; and deletes on
 * a node that does not own the key, which remove values from a stand-in. If a raft member sends garbage, the client may take it for
 * a stand-in; requests that it refuses as malformed are not executed.
 */
export const everyRequestIsAnAttempt: Invariant = (history) => {
  const traced = history.scenario.clients.filter((plan) => plan.traced).map(({ name }) => name)
  const isMoved = history.scenario.faults.some(({ _tag }) => _tag === "nodes file")
  const isOwners = ({ command, message, node }: Execution, key: string) =>
    command !== "delete" ||
    (isReplicated(history) ? !refusals.has(message) : !isMoved && ownerByFile(history, key) === node)
  return traced.flatMap((client) => {
    const ofMany = new Set(
      history.entries
        .filter(({ isPart, operation }) => isPart && operation.client === client)
        .flatMap((entry) => {
          const { _tag } = entry.operation.command
          return (_tag === "getOrElse" ? ["get", "put"] : [_tag]).map((name) => attemptOf(name, keyOf(entry) ?? ""))
        })
    )
    // A store with tags reads its entry and their versions by one such command.
    for (const key of ["store-4", "clearable:store-5", ...stampKeys]) ofMany.add(attemptOf("get", key))
    // The retries of failed expiries write their versions by one such command.
    if (history.attempts.get(client)?.has(attemptOf("BATCH put"))) {
      for (const key of stampKeys) ofMany.add(attemptOf("put", key))
    }
    const sent = new Map<string, number>()
    for (const done of history.executions) {
      const { command, key } = done
      if (done.process !== client || key === undefined || key === flushKey || !keyedCommands.has(command)) continue
      if (!isOwners(done, key)) continue
      const attempt = attemptOf(command, key === probeKey ? undefined : key)
      if (!asked(attempt).some((one) => ofMany.has(one))) sent.set(attempt, (sent.get(attempt) ?? 0) + 1)
    }
    return [...sent].flatMap(([attempt, times]) => {
      const told = asked(attempt).reduce((sum, one) => sum + (history.attempts.get(client)?.get(one) ?? 0), 0)
      return times > told ? [`${client}: ${attempt} was carried out ${times} times in ${told} attempts`] : []
    })
  })
}

/** Without trouble, an add is executed once, and it stores its value if nobody else uses the key. */
export const anAddIsSentOnce: Invariant = (history) => {
  const all = troubles(history.scenario)
  return history.entries.flatMap((entry) => {
    const { client, command } = entry.operation
    if (command._tag !== "add") return []
    const [from, until] = [entry.began - 20_000, (entry.ended ?? entry.began) + 20_000]
    if (isAnyTroubled(history, all, client, from, until)) return []
    const { length } = addsOf(history, entry)
    if (length > 1) return [`carried out ${length} times: ${line(entry)}`]
    const isNew = command.key.startsWith("fresh-")
    return isNew && entry.outcome?._tag === "ok" && entry.outcome.answer === "NOT_STORED" ? [line(entry)] : []
  })
}

const valueOfOperation = ({ command }: Entry["operation"]): string | undefined =>
  "value" in command ? command.value : undefined

export const afterHealingEverythingWorks: Invariant = ({ entries, scenario }) =>
  entries
    .filter(({ operation }) => operation.healed)
    .filter(({ operation: { client, command }, outcome }) => {
      if (outcome?._tag !== "ok") return true
      if (command._tag === "put") return outcome.answer !== "STORED"
      if (command._tag === "delete") return outcome.answer !== "REMOVED"
      // A follower may not have the value yet.
      const plan = scenario.clients.find(({ name }) => name === client)
      if (plan?.readFrom === "any" && outcome.answer === null) return false
      return (
        typeof outcome.answer !== "string" ||
        scenario.operations.every((other) => valueOfOperation(other) !== outcome.answer)
      )
    })
    .map(line)
