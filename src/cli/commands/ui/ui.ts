/** `ghostdb ui`: the cluster in a browser. */

import { readFileSync } from "node:fs"
import * as Clock from "effect/Clock"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as Reports from "../../../cache/stats/Reports.js"
import * as NodesFile from "../../../discovery/NodesFile.js"
import { GhostDB } from "../../../GhostDB.js"
import type { GhostDBService } from "../../../model/GhostDBService.js"
import type { NodeList } from "../../../model/NodeList.js"
import * as Monitor from "../../../operator/Monitor.js"
import type * as Probe from "../../../operator/Probe.js"
import * as RingPlan from "../../../operator/RingPlan.js"
import * as Ring from "../../../ring/Ring.js"
import { isLoopback } from "../../../server/NodeServer.js"
import { type ConnectionOptions, replicasOf, withCluster } from "../../connection.js"
import { signal, UsageError } from "../../exit.js"
import { parseValue } from "../../line/value.js"
import * as values from "../../line/values.js"
import { replicasTried, starved } from "../../starved.js"
import { noReports, summarize } from "../../stores.js"
import { takeSnapshot } from "../../takeSnapshot.js"
import { print, printNote, toJson } from "../../terminal/output.js"
import * as Server from "./server.js"
import type { AssumedReplicas, KeyLookup, Memories, Plan, Stores, StreamStart } from "./wire.js"

/** The options of `ghostdb ui`. */
export interface UiOptions {
  readonly connection: ConnectionOptions
  readonly host: string
  readonly interval: Duration.Duration
  readonly port: number
  /** Whether the page may put, delete and flush. */
  readonly write: boolean
}

/** The page, which the build puts next to this module. */
const readPage = Effect.try({
  try: () => readFileSync(new URL("./ui.html", import.meta.url), "utf8"),
  catch: () => new UsageError({ message: "the page has not been built: run npm run build" })
})

const textIn = (body: unknown, name: string): string => {
  const value = typeof body === "object" && body !== null ? Reflect.get(body, name) : undefined
  return typeof value === "string" ? value : ""
}

/** The key as it was typed: blanks at its ends belong to it. */
const keyIn = (body: unknown): Effect.Effect<string, UsageError> => {
  const key = textIn(body, "key")
  return key === "" ? new UsageError({ message: "a key is needed" }) : Effect.succeed(key)
}

const addressesIn = (body: unknown, name: string) => {
  const text = textIn(body, name)
  return text === ""
    ? Either.right<ReadonlyArray<string>>([])
    : Either.map(
        NodesFile.validate(
          text.split(/[,\s]+/).filter((part) => part !== ""),
          name
        ),
        ({ nodes }) => nodes
      )
}

/**
 * The most points of a ring that a page may ask for, unless the cluster itself has more: they take some tenths of a
 * second.
 */
const mostPoints = 200_000

/** The least cost of a node, counted in points of the ring. It covers parsing its address and listing it. */
const pointsOfNode = 20

const costOf = (nodes: number, replicas: number): number => nodes * Math.max(replicas, pointsOfNode)

/** Writes a share as the page does, whose modules the command does not load. */
const percent = (share: number): string => `${(share * 100).toFixed(1)} %`

/** The moves that the page shows. */
const mostMoves = 20

const assumedReplicas = (connection: ConnectionOptions, nodes: NodeList): AssumedReplicas => ({
  replicas: replicasOf(connection, nodes),
  source: Option.isSome(connection.replicas) ? "option" : nodes.replicas === undefined ? "default" : "file"
})

const planHandler =
  (monitor: Monitor.Monitor, assumedNow: () => AssumedReplicas): Server.PageHandler =>
  (body) =>
    Effect.gen(function* () {
      const state = yield* monitor.state
      const assumed = assumedNow()
      const nodes = [...state.nodes.keys()]
      const added = yield* addressesIn(body, "add")
      const removed = new Set(yield* addressesIn(body, "remove"))
      const stranger = [...removed].find((node) => !state.nodes.has(node))
      if (stranger !== undefined) return yield* new UsageError({ message: `${stranger} is not among the nodes` })
      const text = textIn(body, "replicas")
      const replicas = text === "" ? assumed.replicas : Number(text)
      if (!Number.isInteger(replicas) || replicas < 1 || replicas > 65536) {
        return yield* new UsageError({ message: "replicas is a whole number from 1 to 65536" })
      }
      const left = [...new Set([...nodes, ...added])].filter((node) => !removed.has(node))
      if (left.length === 0) return yield* new UsageError({ message: "no node would be left" })
      const most = Math.max(mostPoints, 2 * costOf(nodes.length, assumed.replicas))
      if (costOf(left.length, replicas) > most) {
        return yield* new UsageError({
          message: `too many to try: ${left.length} nodes with ${replicas} replicas each`
        })
      }
      const before = Ring.make(nodes, { replicas: assumed.replicas })
      const after = Ring.make(left, { replicas })
      const change = RingPlan.compare(before, after)
      const placement = Monitor.placement(state)
      const plan: Plan = {
        ...change,
        moves: change.moves.slice(0, mostMoves),
        placement,
        assumed,
        starved: placement === "ring" ? (starved(after, percent) ?? null) : null,
        imbalance: RingPlan.imbalance(after),
        evenness: RingPlan.evenness(
          left,
          [...new Set([...replicasTried, assumed.replicas, replicas])]
            .filter((replicas) => costOf(left.length, replicas) <= most)
            .sort((a, b) => a - b)
        )
      }
      return plan
    })

/** Which node to ask for a key, and its role. In a raft cluster it is the leader, or any node if there is none. */
const placeOf = (state: Monitor.MonitorState, key: string, replicas: number) => {
  const isDead = (node: string) => state.nodes.get(node)?.status === "dead"
  const owners = Ring.owners(Ring.make(state.nodes.keys(), { replicas }), key)
  const live = owners.filter((node) => !isDead(node))
  if (Monitor.placement(state) === "replicated") {
    const leader = live.find((node) => state.nodes.get(node)?.leads === true) ?? null
    return { owner: null, standIn: null, leader, asked: leader ?? live[0] }
  }
  const [owner = ""] = owners
  return { owner, standIn: live.find((node) => node !== owner) ?? null, leader: null, asked: live[0] }
}

const lookupHandler =
  (monitor: Monitor.Monitor, probe: Probe.Probe, replicas: () => number): Server.PageHandler =>
  (body) =>
    Effect.gen(function* () {
      const key = yield* keyIn(body)
      const { asked, ...place } = placeOf(yield* monitor.state, key, replicas())
      if (asked === undefined) return yield* new UsageError({ message: "no node answers" })
      const found = yield* Effect.flatMap(probe.ping(asked), ({ dialect }) => probe.get(asked, dialect, key)).pipe(
        Effect.mapError(({ detail, reason }) => new UsageError({ message: `${asked}: ${reason} ${detail}`.trimEnd() }))
      )
      const lookup: KeyLookup = {
        ...place,
        asked,
        found: Option.isSome(found),
        value: Option.match(found, { onNone: () => "", onSome: (value) => toJson(value, 2) })
      }
      return lookup
    })

const readStores = (db: GhostDBService): Effect.Effect<Stores> =>
  Effect.match(Reports.read(db), {
    onFailure: () => ({ stores: [], note: "The numbers cannot be read: no node serves them." }),
    onSuccess: (reports) => ({
      stores: summarize(reports),
      note: reports.length === 0 ? `${noReports}.` : "Summed over the processes that report, each since its start."
    })
  })

const readMemories = (monitor: Monitor.Monitor, probe: Probe.Probe): Effect.Effect<Memories> =>
  Effect.gen(function* () {
    const live = [...(yield* monitor.state).nodes.values()].filter(({ status }) => status !== "dead")
    const told = yield* Effect.forEach(
      live,
      ({ node }) =>
        Effect.match(probe.memory(node), {
          onFailure: (): Memories => [],
          onSuccess: (memory): Memories => (Option.isSome(memory) ? [[node, memory.value]] : [])
        }),
      { concurrency: "unbounded" }
    )
    return told.flat()
  })

const inQuotes = { notJson: "text goes in quotes", inexact: "put it in quotes" }

const writeHandlers = (db: GhostDBService): Readonly<Record<string, Server.PageHandler>> => ({
  put: (body) =>
    Effect.gen(function* () {
      const key = yield* keyIn(body)
      const ttl = yield* Either.mapLeft(
        values.ttl(textIn(body, "ttl") || "-1"),
        (expected) => new UsageError({ message: `the TTL is ${expected}` })
      )
      return { result: yield* db.put(key, yield* parseValue(textIn(body, "value"), inQuotes), ttl) }
    }),
  delete: (body) =>
    Effect.map(
      Effect.flatMap(keyIn(body), (key) => db.delete(key)),
      (result) => ({ result })
    ),
  flush: () => Effect.map(db.flush, (result) => ({ result }))
})

const refused: Server.PageHandler = () => new UsageError({ message: "writing needs ghostdb ui --write" })

const broadcastEvery = "250 millis"

/** `ghostdb ui` */
export const ui = (options: UiOptions) =>
  withCluster(options.connection, { interval: options.interval }, (monitor, probe, listed) =>
    Effect.gen(function* () {
      const { connection } = options
      const started: StreamStart = { nodes: NodesFile.redact(connection.nodes), writes: options.write }
      const write = options.write ? writeHandlers(yield* GhostDB) : { put: refused, delete: refused, flush: refused }
      const stores = yield* Effect.cachedWithTTL(readStores(yield* GhostDB), options.interval)
      const memories = yield* Effect.cachedWithTTL(readMemories(monitor, probe), options.interval)
      const assumed = () => assumedReplicas(connection, listed())
      let latest = ""
      let lastRing = ""
      const server = yield* Server.serve({
        host: options.host,
        port: options.port,
        page: yield* readPage,
        handlers: {
          ...write,
          stores: () => stores,
          memory: () => memories,
          ring: planHandler(monitor, assumed),
          lookup: lookupHandler(monitor, probe, () => assumed().replicas)
        },
        greeting: () => Server.event("started", started) + latest
      })
      if (!isLoopback(options.host)) {
        yield* printNote(
          `warning: other machines can reach this page, without encryption: who has its address may view${options.write ? ", put, delete and flush" : ""} all data`
        )
      }
      yield* print(server.url)
      yield* printNote("open it in a browser; Ctrl-C ends it")
      // One poller, however many pages are open.
      return yield* Stream.runForEach(monitor.changes, (state) =>
        Effect.gen(function* () {
          latest = Server.event("snapshot", takeSnapshot(state, yield* Clock.currentTimeMillis))
          server.broadcast(latest)
          // This event makes open pages ask for the ring again, after a change of the nodes file.
          const ring = Server.event("ring", { ...assumed(), nodes: [...state.nodes.keys()] })
          if (ring !== lastRing) server.broadcast(ring)
          lastRing = ring
          yield* Effect.sleep(broadcastEvery)
        })
      )
    })
  ).pipe(
    Effect.raceFirst(signal),
    Effect.flatMap(() => printNote("ended"))
  )
