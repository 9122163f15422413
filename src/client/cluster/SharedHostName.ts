/**
 * Detects several nodes behind one host name, as behind a headless service or a load balancer, or after a name has
 * moved while its old node still runs. Each process stays with the node that it has reached, and misses the writes on
 * the other nodes. A **survey** pings every address of the name, and compares the nodes' identities, which are part of
 * the fence (a token for conditional writes) in each answer. Times are milliseconds of the monotonic clock.
 */

import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { UnreliableHostNames } from "../../core/backend/NodeAccess.ts"
import * as Fence from "../../core/model/Fence.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Dialects from "../protocol/Dialects.ts"
import type { Connections, Names } from "../transport/Transport.ts"
import { request } from "./ownRequest.ts"

/** A name is looked up at this interval while its node gets commands. */
const lookupInterval = 5000

/** A survey runs when a name's addresses change, and once in this many lookups. */
const lookupsPerSurvey = 12

/** A survey makes at least this many connections, since a load balancer hides its nodes behind one address. */
const minConnections = 4

const maxAddresses = 8

interface PingAnswer {
  /** The address that has answered; undefined for the connection that is in use. */
  readonly address: string | undefined
  readonly greeting: Dialects.Greeting
}

/** Pings the node in use, and each address on a new connection. Addresses that do not answer are left out. */
const pingAll = (
  connections: Connections,
  names: Names,
  node: string,
  at: ReadonlyArray<string>,
  ping: typeof Dialects.greet
) =>
  Effect.forEach(
    [undefined, ...at],
    (address) =>
      request(address === undefined ? connections : { post: names.postAt(address) }, node, ping).pipe(
        Effect.match({ onFailure: () => [], onSuccess: (greeting): Array<PingAnswer> => [{ address, greeting }] })
      ),
    { concurrency: "unbounded" }
  ).pipe(Effect.map((answers) => answers.flat()))

/**
 * Describes the problem if the pings of one host name were answered by different nodes; otherwise undefined. Several
 * gateways or raft members are no problem, since gateways hold no entries, and raft members all hold the same entries.
 */
const problemIn = (answers: ReadonlyArray<PingAnswer>): string | undefined => {
  const unreplicated = answers.filter(({ greeting }) => greeting.dialect !== "raft")
  const where = [...new Set(unreplicated.map(({ address }) => address))]
    .filter((address) => address !== undefined)
    .sort()
  const identities = new Set(unreplicated.map(({ greeting }) => Fence.issuerOf(greeting.fence)))
  if (identities.size > 1) {
    const atAddresses = unreplicated.filter(({ address }) => address !== undefined)
    const count = new Set(atAddresses.map(({ greeting }) => Fence.issuerOf(greeting.fence))).size
    return count > 1
      ? `leads to several nodes, at ${where.join(", ")}`
      : `leads to another node than the one in use, which still runs: now to ${where.join(", ")}`
  }
  // GhostDB's Go servers send no identity, so only the number of addresses can show that there are several. IPv4
  // and IPv6 are counted separately, since a single server may have one address of each.
  const ofIPv6 = where.filter((address) => address.includes(":")).length
  const isAmbiguous = identities.has(undefined) && Math.max(ofIPv6, where.length - ofIPv6) > 1
  return isAmbiguous ? `seems to lead to several nodes, at ${where.join(", ")}` : undefined
}

/**
 * Surveys a node's host name. If different nodes answer, `mistake` in the result describes that, and with `tellsNodes`
 * those nodes are told. `isReported` is true if one of the nodes has recently been told so by any client.
 */
export const survey = Effect.fnUntraced(function* (
  connections: Connections,
  names: Names,
  node: string,
  addresses: ReadonlyArray<string>,
  tellsNodes: boolean
) {
  const times = Math.ceil(minConnections / Math.max(addresses.length, 1))
  const at = addresses.slice(0, maxAddresses).flatMap((address) => Array.from({ length: times }, () => address))
  const ask = (isReport: boolean) => pingAll(connections, names, node, at, Dialects.greetAboutHostName(isReport))
  const answers = yield* ask(false)
  // A mistake is confirmed by a second round of pings. A node that restarts between two pings also shows two
  // identities, but not in both rounds.
  const mistake = problemIn(answers) && problemIn(yield* ask(false))
  if (mistake !== undefined && tellsNodes) yield* ask(true)
  return { mistake, isReported: answers.some(({ greeting }) => greeting.hasSharedName) }
})

export const advice =
  "Processes that reach different nodes miss each other's writes and deletes: list each node by a name of its own, and stop a node before its name moves"

interface NameState {
  dueAt: number
  lookups: number
  /**
   * The addresses at the last lookup, sorted and joined. Undefined if they led to several nodes, so that the next
   * lookup checks them again.
   */
  addresses?: string | undefined
}

export interface HostNameChecks extends UnreliableHostNames {
  /**
   * Records that the node has answered a command that began at `at`, and checks the node's host name if that is due.
   * Commands trigger the checks instead of a timer, so that an idle client sends nothing.
   */
  readonly onAnswered: (node: string, at: number) => void
  /** The node has left the list. */
  readonly forget: (node: string) => void
}

export const make = Effect.fnUntraced(function* (
  connections: Connections,
  onMistake: ((node: string, mistake: string) => Effect.Effect<void>) | undefined
): Effect.fn.Return<HostNameChecks, never, Scope.Scope> {
  const { names } = connections
  const [shared, listeners] = [new Set<string>(), names?.wrongAddressListeners ?? new Set<(node: string) => void>()]
  if (names === undefined || onMistake === undefined)
    return { shared, listeners, onAnswered: () => {}, forget: () => {} }
  const clock = yield* Clock.Clock
  const scope = yield* Effect.scope
  const runtime = yield* Effect.context()
  const nodes = new Map<string, NameState>()

  const setShared = (node: string, isShared: boolean) => {
    if (isShared) shared.add(node)
    else if (!shared.delete(node)) return
    for (const listener of listeners) listener(node)
  }

  const checkName = Effect.fnUntraced(function* (node: string, state: NameState) {
    const addresses = yield* names.addressesOf(node)
    if (addresses === undefined) return
    const text = addresses.toSorted().join()
    // If the first lookup finds a single address, it is not pinged, so that a short program makes no further
    // connection.
    const isNew = state.lookups === 0 ? addresses.length > 1 : text !== state.addresses
    const isDue = state.lookups++ % lookupsPerSurvey === 1
    const found = isNew || isDue ? yield* survey(connections, names, node, addresses, true) : undefined
    // After a name has moved, only the clients of its old node reach both nodes. Other clients rely on their report.
    const isShared = found?.mistake !== undefined || found?.isReported === true
    state.addresses = isShared ? undefined : text
    setShared(node, isShared)
    state.dueAt = Fibers.now(clock) + lookupInterval
    if (found?.mistake !== undefined) yield* onMistake(node, found.mistake)
  })

  return {
    shared,
    listeners,
    onAnswered: (node, at) => {
      const state = nodes.get(node) ?? { dueAt: at, lookups: 0 }
      if (at < state.dueAt) return
      // For an IP address, `dueAt` stays infinite, so the node is never checked again.
      state.dueAt = Infinity
      nodes.set(node, state)
      Effect.runForkWith(runtime)(Fibers.forkIn(scope)(Effect.interruptible(checkName(node, state))))
    },
    forget: (node) => {
      nodes.delete(node)
      setShared(node, false)
    }
  }
})
