/** Promises about time, and about resources that must not be left behind. */
import { revivalTakes } from "../Scenario.ts"
import type { Swallowed } from "../SimulatedNode.ts"
import { isTroubled, type Trouble, troubles } from "../Troubles.ts"
import type { Entry, History, View } from "../World.ts"
import {
  hasFiles,
  type Invariant,
  instant,
  isKilled,
  isLate,
  isSlowed,
  keyOf,
  line,
  memory,
  planOf,
  processOf,
  stalledIn,
  valueOf
} from "./common.ts"

/** Whether an operation is a single command. The others, such as `getOrElse`, run several, and an effect. */
const isOneCommand = ({ operation: { command } }: Entry): boolean =>
  !["getOrElse", "expireTags", "clear", "read", "change", "recall"].includes(command._tag)

export const everyCommandEndsByItsDeadline: Invariant = (history) =>
  history.entries.filter(isOneCommand).flatMap((entry) => {
    const { client } = entry.operation
    if (entry.ended === undefined) return isKilled(history, client) ? [] : [line(entry)]
    const deadline = planOf(history, client).deadline
    return isLate(history, client, entry.began, entry.ended, deadline) ? [`deadline ${deadline}: ${line(entry)}`] : []
  })

export const everyLookupEnds: Invariant = (history) =>
  history.entries
    .filter((entry) => !isOneCommand(entry) && entry.ended === undefined)
    .filter(({ operation }) => !isKilled(history, operation.client))
    .map(line)

export const interruptedCommandsEndAtOnce: Invariant = (history) =>
  history.entries.flatMap((entry) => {
    const { ended, interrupted, operation } = entry
    if (interrupted === undefined || operation.region !== "plain") return []
    // A lookup that ends releases its lock in the background.
    return ended !== undefined && !isLate(history, operation.client, interrupted, ended, 0)
      ? []
      : isKilled(history, operation.client) && ended === undefined
        ? []
        : [`given up at ${interrupted.toFixed(1)}: ${line(entry)}`]
  })

/** Whether no node is slow and there are few operations, so that nothing waits for long. */
const isQuick = ({ scenario }: History): boolean =>
  !scenario.faults.some(({ _tag }) => _tag === "paced" || _tag === "slow") && scenario.operations.length < 400

/** If the caller has gone before its request was written, the request is never written. */
export const interruptedRequestsAreNotSentLater: Invariant = (history) => {
  const all = troubles(history.scenario)
  return history.entries.flatMap((entry) => {
    const value = valueOf(entry)
    if (entry.interrupted === undefined || entry.operation.region !== "plain" || entry.ended === undefined) return []
    if (entry.operation.command._tag === "getOrElse") return []
    const { client } = entry.operation
    const late = history.executions.filter(
      ({ node, process, time, value: sent }) =>
        value !== undefined &&
        process === client &&
        sent === JSON.stringify(value) &&
        time > (entry.ended ?? 0) + 50 &&
        !isTroubled(all, client, node, entry.began, time)
    )
    return isQuick(history)
      ? late.map(({ node, time }) => `carried out by ${node} at ${time.toFixed(1)}: ${line(entry)}`)
      : []
  })
}

/** When the last trouble between a client and a node ended, as of `at`. */
const wellSince = (all: ReadonlyArray<Trouble>, client: string, node: string, at: number): number =>
  all.reduce(
    (latest, trouble) =>
      trouble.node === node && (trouble.client === undefined || trouble.client === client) && trouble.from <= at
        ? Math.max(latest, Math.min(trouble.until, at))
        : latest,
    0
  )

export const aNodeThatAnswersIsRevivedInTime: Invariant = (history) => {
  const all = troubles(history.scenario)
  return [...history.views].flatMap(([client, views]) => {
    if (isKilled(history, client)) return []
    const process = processOf(history, client)
    const takes = revivalTakes(planOf(history, client))
    const end = history.ends.get(client) ?? history.scenario.closedAt
    return views.flatMap(({ time, topology }, i) => {
      const until = Math.min(views[i + 1]?.time ?? end, end)
      return topology.dead.flatMap(({ failure, node }) => {
        const since = Math.max(wellSince(all, client, node, until), time)
        return until > process.runsAt(since + takes) + instant && hasFiles(history, client, since, until)
          ? [`${client}: ${node} dead by ${failure.reason} until ${until.toFixed(1)}, well since ${since.toFixed(1)}`]
          : []
      })
    })
  })
}

export const aClosedClientLeavesNothing: Invariant = (history) =>
  [...history.remains].flatMap(([client, { fibers, sleeping, sockets }]) =>
    !isKilled(history, client) && fibers + sleeping + sockets > 0
      ? [`${client}: ${fibers} fibers, ${sleeping} sleeps, ${sockets} sockets`]
      : []
  )

const viewsOf = (history: History, client: string): ReadonlyArray<View> => history.views.get(client) ?? []

export const noNodeIsForgotten: Invariant = (history) =>
  history.scenario.clients.flatMap(({ name }) => {
    const last = viewsOf(history, name).at(-1)
    if (last === undefined || isKilled(history, name) || (history.ends.get(name) ?? 0) < history.scenario.closedAt)
      return []
    const { dead, live } = last.topology
    return dead.length === 0 && live.length === history.scenario.nodes.length
      ? []
      : [`${name} ends with ${live.length} live and ${dead.length} dead nodes of ${history.scenario.nodes.length}`]
  })

/** A node is removed once the nodes file has lacked it for this long, in milliseconds. */
const confirmRemovals = 2000

/** A nodes file that is being written is incomplete for a moment: the nodes that it lacks then must stay. */
export const aNodeStaysUntilItsRemovalIsConfirmed: Invariant = (history) =>
  [...history.views].flatMap(([client, views]) =>
    views.flatMap(({ time, topology }) => {
      const seen = new Set([...topology.live, ...topology.dead].map(({ node }) => node))
      return history.scenario.nodes
        .filter(({ address }) => !seen.has(address))
        .filter(
          ({ address }) =>
            !history.scenario.faults.some(
              (fault) =>
                fault._tag === "nodes file" && fault.without.includes(address) && fault.at + confirmRemovals <= time
            )
        )
        .map(({ address }) => `${client} at ${time.toFixed(1)}: ${address} is gone`)
    })
  )

/** A node never has more pending requests on one connection than `pipelining` allows. */
export const requestsInFlightAreBounded: Invariant = (history) =>
  [...history.nodes].flatMap(([address, { mostPipelined }]) =>
    [...mostPipelined]
      .filter(([client, most]) => most > planOf(history, client).pipelining)
      .map(([client, most]) => `${address} had ${most} requests of ${client} at a time`)
  )

/** Whether the only trouble between a client and a node was that the node was frozen. */
const isFrozenOnly = (history: History, client: string, node: string, from: number, until: number): boolean =>
  !stalledIn(history, client, from - memory, until) &&
  hasFiles(history, client, from, until) &&
  !isSlowed(history, node, from, until) &&
  history.scenario.faults.every((fault) => {
    if (fault._tag === "frozen") return true
    if (fault._tag === "nodes file") return false
    return !("node" in fault) || fault.node !== node || fault.until + memory < from || fault.at > until
  })

/** The commands whose request a frozen node has swallowed while their caller waited. */
const swallowedBy = (history: History, { key, process: client, time }: Swallowed): ReadonlyArray<Entry> =>
  history.entries.filter(
    (entry) =>
      key !== undefined &&
      entry.operation.client === client &&
      keyOf(entry) === key &&
      entry.began <= time &&
      (entry.ended ?? Number.POSITIVE_INFINITY) > time
  )

/** Two attempts, whose timeouts may each be noticed a sixteenth late, and a delay between them. */
const twoAttempts = (attemptTimeout: number): number => 2.125 * attemptTimeout + 70

/** A frozen node is dead within two attempt timeouts after the first request that it swallows, whoever still waits. */
export const aFrozenNodeIsDeadInTwoAttempts: Invariant = (history) =>
  history.swallowed.flatMap((swallowed) => {
    const { node, process: client, time } = swallowed
    const { attemptTimeout } = planOf(history, client)
    const until = time + twoAttempts(attemptTimeout)
    const freezes = history.scenario.faults.filter((fault) => fault._tag === "frozen" && fault.node === node)
    if (!freezes.some(({ at, until: end }) => at <= time && end > until)) return []
    if (isKilled(history, client) || (history.ends.get(client) ?? 0) <= until) return []
    if (!isFrozenOnly(history, client, node, time, until) || swallowedBy(history, swallowed).length === 0) return []
    const isDead = viewsOf(history, client).some(
      (view, i, views) =>
        view.time <= until &&
        (views[i + 1]?.time ?? Number.POSITIVE_INFINITY) >= time &&
        view.topology.dead.some((dead) => dead.node === node)
    )
    return isDead
      ? []
      : [`${client}: ${node} has swallowed a request at ${time.toFixed(1)}, live at ${until.toFixed(1)}`]
  })

/** How quickly the other nodes answer the commands that fail over, in milliseconds. */
const failsOverIn = 100

/** When a frozen node is found dead, all commands that wait for it fail over at that moment. */
export const allFailOverFromADeadNodeAtOnce: Invariant = (history) => {
  const all = troubles(history.scenario)
  if (!isQuick(history) || history.scenario.nodes.some(({ dialect }) => dialect === "raft")) return []
  return history.swallowed.flatMap((swallowed) => {
    const { node, process: client, time } = swallowed
    const found = viewsOf(history, client).find(
      (view) => view.time > time && view.topology.dead.some((dead) => dead.node === node)
    )
    if (found === undefined || isKilled(history, client)) return []
    const until = found.time + failsOverIn
    const others = history.scenario.nodes.filter((other) => other.address !== node)
    if (found.topology.live.length === 0) return []
    if (stalledIn(history, client, time, until) || !hasFiles(history, client, time, until)) return []
    if (others.some(({ address }) => isTroubled(all, client, address, time - memory, until))) return []
    return swallowedBy(history, swallowed)
      .filter((entry) => isOneCommand(entry) && (entry.ended ?? Number.POSITIVE_INFINITY) > until)
      .map((entry) => `${node} found dead at ${found.time.toFixed(1)}: ${line(entry)}`)
  })
}

/** Fibers of an idle client that follow the state of the cluster. There are two more for each node. */
const idleFibers = 20

/** An idle client has accumulated neither fibers nor sleeps nor unsent bytes. */
export const nothingAccumulatesInAClient: Invariant = ({ idle, mostBuffered, scenario }) => {
  const most = idleFibers + 2 * scenario.nodes.length
  return [
    ...[...idle].flatMap(([client, { fibers, sleeping }]) =>
      fibers > most || sleeping > most ? [`${client} had ${fibers} fibers and ${sleeping} sleeps when it was idle`] : []
    ),
    ...(mostBuffered > mostWritten ? [`${mostBuffered} bytes were written to a connection and not sent`] : [])
  ]
}

/** Unused connections are closed, however many there are: an idle client has none. */
export const anIdleConnectionIsClosed: Invariant = (history) =>
  [...history.idle].flatMap(([client, { sockets }]) => {
    const { idleTimeout } = planOf(history, client)
    const { closedAt, worksAt } = history.scenario
    // The last commands begin 200 ms after `worksAt`.
    const since = worksAt + 500 + 1.1 * idleTimeout
    return sockets > 0 && since < closedAt ? [`${client} had ${sockets} connections when it was idle`] : []
  })

/** The most that a connection writes at once, or while its buffer is not full. */
const mostWritten = 256 * 1024
