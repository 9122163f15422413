/**
 * `ghostdb ring`: which node holds which keys, and what adding or removing nodes would change. On the hash ring, each
 * node has `replicas` points. In a raft cluster, the ring places nothing, since every member holds every key.
 */

import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as NodesFile from "../../client/discovery/NodesFile.ts"
import type * as Probe from "../../client/operator/Probe.ts"
import * as RingPlan from "../../client/operator/RingPlan.ts"
import type { Dialect } from "../../core/model/Dialect.ts"
import * as NodeList from "../../core/model/NodeList.ts"
import * as Ring from "../../core/ring/Ring.ts"
import { type ConnectionOptions, ringOf, withProbe } from "../connect/nodeClient.ts"
import { noteSameServer, readNodes } from "../connect/nodeList.ts"
import { noteOverride } from "../connect/ringNotes.ts"
import { keyOf, tenantOf } from "../line/tenant.ts"
import { replicasTried, starved } from "../reports/starvedNodes.ts"
import { NoAnswer, UsageError } from "../terminal/exit.ts"
import {
  bar,
  type Cell,
  type Column,
  percent,
  print,
  printNote,
  printTable,
  stdoutPaint,
  toJson
} from "../terminal/output.ts"

export interface RingOptions {
  readonly connection: ConnectionOptions
  readonly json: boolean
  readonly key: Option.Option<string>
  readonly namespace: Option.Option<string>
  readonly live: boolean
  /** `add` and `remove` hold the addresses of nodes, separated by commas or line feeds. */
  readonly add: Option.Option<string>
  readonly remove: Option.Option<string>
}

const barWidth = 40

/**
 * The size limit, in points, of the trial rings that show how other values of `--replicas` would spread the keys.
 * Building a ring of a million points takes half a second.
 */
const maxTrialPoints = 2_000_000

interface AnsweringGroup {
  readonly members: ReadonlyArray<string>
  readonly leader: string | undefined
}

interface ShownNodes {
  readonly nodes: NodeList.NodeList
  /** Present if raft members hold the key. */
  readonly raft?: AnsweringGroup | undefined
  readonly note?: string | undefined
}

const raftNote = "these are raft members: every node holds every key, and the shares are those of reads from any node"

const silentNote = "no node answers: if these are raft members, each of them holds the key"

type AnsweredPing = readonly [node: string, dialect: Dialect]

/** The requests that this command sends to nodes. Any failure counts as no answer. */
interface Requests {
  readonly ping: (node: string) => Effect.Effect<AnsweredPing, unknown>
  readonly nodeSize: (node: string) => Effect.Effect<unknown, unknown>
}

const requestsOf = (probe: Probe.Probe): Requests => ({
  ping: (node) => Effect.map(probe.ping(node), ({ dialect }) => [node, dialect]),
  nodeSize: (node) => probe.nodeSize(node, "raft")
})

/** Gives the requests a timeout of one second, since the ring can be shown without an answer. */
const withShortTimeout = ({ nodeSize, ping }: Requests): Requests => ({
  ping: (node) => Effect.timeout(ping(node), "1 second"),
  nodeSize: (node) => Effect.timeout(nodeSize(node), "1 second")
})

const pingAll = ({ ping }: Requests, nodes: ReadonlyArray<string>): Effect.Effect<ReadonlyArray<AnsweredPing>> =>
  Effect.map(
    Effect.forEach(nodes, (node) => Effect.option(ping(node)), { concurrency: "unbounded" }),
    Arr.getSomes
  )

/** The raft members among the nodes, and their leader: the one that answers `nodeSize`, as only a leader does. */
const groupOf = ({ nodeSize }: Requests, pongs: ReadonlyArray<AnsweredPing>): Effect.Effect<AnsweringGroup> => {
  const members = pongs.flatMap(([node, dialect]) => (dialect === "raft" ? [node] : []))
  const leader = Effect.raceAll(members.map((node) => Effect.as(nodeSize(node), node)))
  return Effect.map(Effect.option(leader), (leader) => ({ members, leader: Option.getOrUndefined(leader) }))
}

/** The nodes that answer, for `--live`, and their raft group if one of its members owns `key`. */
const liveNodes = ({ connection }: RingOptions, key: Option.Option<string>) =>
  withProbe(connection, (probe, { nodes }, compareRing) =>
    Effect.gen(function* () {
      const pongs = yield* pingAll(requestsOf(probe), nodes)
      const answering = NodeList.make(
        pongs.map(([node]) => node),
        nodes.replicas
      )
      if (answering.length === 0) return yield* new NoAnswer({ message: "no node answers" })
      // Warns if the nodes say that running programs use another ring than this command, and so place keys elsewhere.
      yield* compareRing(answering)
      const ring = ringOf(connection, answering)
      const owner = Option.getOrUndefined(Option.flatMap(key, (key) => Ring.lookup(ring, key)))
      const raft = pongs.filter(([, dialect]) => dialect === "raft").map(([node]) => node)
      const shown: ShownNodes =
        owner === undefined
          ? { nodes: answering, note: raft.length === 0 ? undefined : raftNote }
          : { nodes: answering, raft: raft.includes(owner) ? yield* groupOf(requestsOf(probe), pongs) : undefined }
      return shown
    })
  )

/** `ghostdb ring KEY` pings this many of the key's first owners, to find out whether they are raft members. */
const ownersAsked = 3

const nodesWithKey = ({ connection }: RingOptions, key: string) =>
  withProbe(connection, (probe, { nodes }, compareRing) =>
    Effect.gen(function* () {
      const requests = withShortTimeout(requestsOf(probe))
      const owners = Ring.owners(ringOf(connection, nodes), key).slice(0, ownersAsked)
      const pongs = yield* pingAll(requests, owners)
      yield* compareRing(pongs.map(([node]) => node))
      const [first] = pongs
      const shown: ShownNodes =
        first === undefined
          ? { nodes, note: silentNote }
          : { nodes, raft: first[1] === "raft" ? yield* groupOf(requests, yield* pingAll(requests, nodes)) : undefined }
      return shown
    })
  )

const allNodes = ({ connection }: RingOptions) =>
  Effect.map(readNodes(connection.nodes, connection.timeout), (nodes): ShownNodes => ({ nodes }))

const addresses = (option: string, text: Option.Option<string>) =>
  Option.isNone(text)
    ? Effect.succeed<ReadonlyArray<string>>([])
    : Result.match(NodesFile.validate(text.value.split(/[,\n]/), `--${option}`), {
        onFailure: Effect.fail,
        onSuccess: ({ nodes }) => Effect.succeed(nodes)
      })

/** The ring after `--add` and `--remove`; undefined if neither is given. */
const changed = Effect.fnUntraced(function* (ring: Ring.Ring, options: RingOptions) {
  const [added, removed] = [yield* addresses("add", options.add), yield* addresses("remove", options.remove)]
  if (added.length + removed.length === 0) return undefined
  const nodes = new Set(Ring.nodes(ring))
  const unknownNode = removed.find((node) => !nodes.has(node))
  if (unknownNode !== undefined)
    return yield* new UsageError({ message: `--remove ${unknownNode}: it is not among the nodes` })
  const duplicate = added.find((node) => nodes.has(node))
  if (duplicate !== undefined)
    return yield* new UsageError({ message: `--add ${duplicate}: it is among the nodes already` })
  for (const node of added) nodes.add(node)
  for (const node of removed) nodes.delete(node)
  return nodes.size === 0
    ? yield* new UsageError({ message: "no node would be left" })
    : Ring.make(nodes, { replicas: ring.replicas })
})

export const ring = Effect.fnUntraced(function* (options: RingOptions) {
  const tenant = yield* tenantOf(options.namespace)
  const stored = Option.map(options.key, (key) => keyOf(tenant, key))
  const { nodes, note, raft } = yield* options.live
    ? liveNodes(options, stored)
    : Option.match(stored, { onNone: () => allNodes(options), onSome: (key) => nodesWithKey(options, key) })
  const ring = ringOf(options.connection, nodes)
  const after = yield* changed(ring, options)
  if (Option.isSome(options.key) && raft !== undefined) yield* showReplicatedKey(raft, options.key.value, options.json)
  else if (Option.isSome(options.key) && Option.isSome(stored))
    yield* showKey(options.key.value, Ring.owners(after ?? ring, stored.value), options.json)
  else if (after !== undefined) yield* showChange(ring, after, options.json)
  else yield* showShares(ring, options.json)
  if (Option.isNone(options.key) && raft === undefined && !options.json) yield* showStarved(after ?? ring)
  if (note !== undefined && !options.json) yield* printNote(`ghostdb: ${note}`)
  yield* noteOverride(nodes, options.connection.replicas)
  yield* noteSameServer(nodes, options.connection.port)
})

const showReplicatedKey = Effect.fnUntraced(function* (
  { leader, members }: AnsweringGroup,
  key: string,
  json: boolean
) {
  const paint = yield* stdoutPaint
  const leads = leader === undefined ? "no node leads" : `${paint("green", leader)} leads`
  yield* print(
    json
      ? toJson({ key, nodes: members, leader: leader ?? null })
      : `${toJson(key)} is on every node, since these are raft members; ${leads}`
  )
})

const showKey = Effect.fnUntraced(function* (key: string, [owner, next]: ReadonlyArray<string>, json: boolean) {
  const paint = yield* stdoutPaint
  yield* print(
    json
      ? toJson({ key, owner: owner ?? null, next: next ?? null })
      : `${toJson(key)} is on ${paint("green", owner ?? "")}; ${
          next === undefined ? "no other node takes over" : `if it dies, ${paint("yellow", next)} takes over`
        }`
  )
})

/** Prints advice if some nodes get less than half of an even share of the keys. */
const showStarved = Effect.fnUntraced(function* (ring: Ring.Ring) {
  const paint = yield* stdoutPaint
  const advice = starved(ring, percent)?.advice
  if (advice !== undefined) yield* print(`\n${paint("yellow", advice)}`)
})

const times = (ratio: number): string => `${ratio.toFixed(2)}x`

const showShares = Effect.fnUntraced(function* (ring: Ring.Ring, json: boolean) {
  const nodes = Ring.nodes(ring)
  const shares = [...Ring.shares(ring)]
  const deaths = RingPlan.deaths(ring)
  const tried = replicasTried.filter((replicas) => replicas * nodes.length <= maxTrialPoints)
  const evenness = RingPlan.evenness(
    nodes,
    [...new Set([...tried, ring.replicas])].sort((a, b) => a - b)
  )
  if (json) {
    return yield* print(
      toJson({
        replicas: ring.replicas,
        maxOverMean: RingPlan.imbalance(ring),
        nodes: shares.map(([node, share], i) => ({ node, share, onDeath: deaths[i] })),
        starved: starved(ring, percent)?.nodes ?? [],
        evenness
      })
    )
  }
  const largest = RingPlan.imbalance(ring) / nodes.length
  const rows = shares.map(([node, share], i): ReadonlyArray<Cell> => {
    const busiest = deaths[i]?.busiest
    const load = busiest === undefined ? "" : `${percent(busiest.share)} on ${busiest.node}`
    return [node, percent(share), load, { text: bar(share / largest, barWidth).trimEnd(), style: "cyan" }]
  })
  const columns: ReadonlyArray<Column> = [
    { title: "NODE" },
    { title: "SHARE", align: "right" },
    { title: "IF IT DIES, AT MOST" },
    { title: "" }
  ]
  yield* printTable(columns, rows)
  if (nodes.length === 1) return
  yield* print(`\nThe largest share is ${times(RingPlan.imbalance(ring))} the mean. With other --replicas:`)
  yield* printTable(
    ["REPLICAS", "SMALLEST", "LARGEST", "MAX/MEAN"].map((title) => ({ title, align: "right" as const })),
    evenness.map((one): ReadonlyArray<Cell> => {
      const style = one.replicas === ring.replicas ? "bold" : "dim"
      const texts = [String(one.replicas), percent(one.smallest), percent(one.largest), times(one.imbalance)]
      return texts.map((text) => ({ text, style }))
    })
  )
  yield* print("All clients of a cluster must use the same number: changing it moves most keys.")
})

const showChange = Effect.fnUntraced(function* (before: Ring.Ring, after: Ring.Ring, json: boolean) {
  const change = RingPlan.compare(before, after)
  if (json) {
    return yield* print(
      toJson({
        replicas: before.replicas,
        ...change,
        maxOverMean: { before: RingPlan.imbalance(before), after: RingPlan.imbalance(after) }
      })
    )
  }
  const right = (title: string): Column => ({ title, align: "right" })
  yield* printTable(
    [{ title: "NODE" }, right("BEFORE"), right("AFTER")],
    change.shares.map(
      ({ after, before, node }): ReadonlyArray<Cell> => [
        node,
        before === 0 ? "-" : percent(before),
        after === 0 ? "-" : { text: percent(after), style: after > before ? "yellow" : "dim" }
      ]
    )
  )
  yield* print(
    `\n${percent(change.moved)} of the keys move, and are misses until they are stored again. The largest share goes from ` +
      `${times(RingPlan.imbalance(before))} to ${times(RingPlan.imbalance(after))} the mean.`
  )
  yield* printTable(
    [{ title: "FROM" }, { title: "TO" }, right("SHARE")],
    change.moves.map(({ from, share, to }) => [from, to, percent(share)])
  )
})
