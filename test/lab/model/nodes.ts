import { Effect, Layer, Queue, Stream } from "effect"
import { type CacheNode, RaftGroup, Ring } from "effect-ghostdb"
import { jsonText, stringOf } from "../../../src/core/model/JsonCodec.ts"
import * as Keyspace from "../../../src/server/node/Keyspace.ts"
import { OffHeapKeyspace } from "../../../src/server/production/OffHeapKeyspace.ts"
import * as Clocks from "../../support/Clocks.ts"
import { Network } from "../simulation/Network.ts"
import { epoch } from "../simulation/Process.ts"
import * as Random from "../simulation/Random.ts"
import { type Execution, SimulatedNode } from "../simulation/SimulatedNode.ts"
import { Channels } from "./Channels.ts"
import { type Loop, subnet } from "./Loop.ts"
import { maxRequestBytesOf, type Program } from "./Program.ts"
import type { Code, Servers } from "./Servers.ts"

/** A node that is given its keyspace leaves it to that to copy values out of their requests. */
const copying = (entries: Keyspace.Keyspace): Keyspace.Keyspace => {
  const apply = entries.apply.bind(entries)
  const copied = (write: Keyspace.Write): Keyspace.Write =>
    "entry" in write ? { ...write, entry: { ...write.entry, value: jsonText(stringOf(write.entry.value)) } } : write
  return Object.assign(entries, { apply: (write: Keyspace.Write, now: number) => apply(copied(write), now) })
}

const replicas = 20

/** Only the channel of a near cache sends such requests, on connections of its own. */
const asksForWrites = /POST \/writes |\{"Writes":null/

export const nodes = (
  { clients, seed, server, troubles }: Program,
  loop: Loop,
  code: Code,
  trace: ((line: string) => void) | undefined
): Servers => {
  const { time } = loop
  const maxRequestBytes = maxRequestBytesOf(server)
  const now = () => Math.floor(epoch + time.now)
  const random = Random.make(seed, "network")
  const clock = Clocks.make({
    wall: now,
    monotonic: () => BigInt(Math.floor(time.now * 1e6)),
    sleep: () => Effect.never
  })
  const raftGroup = Effect.runSync(RaftGroup.make())
  const used = new Set<string>()
  const executed = ({ answer, command, key, message, node, process, value }: Execution) => {
    if (key) used.add(key)
    if (command !== "writes")
      trace?.(
        `${node}: ${command} ${JSON.stringify(key ?? "")} ${value ?? ""} for ${process}: ${message} ${command === "get" ? answer : ""}`
      )
  }

  const keyspaces: Array<Keyspace.Keyspace> = []
  const makeEntries = (limits: Keyspace.Limits) => {
    const entries =
      server.kind === "production"
        ? new OffHeapKeyspace({ ...limits, maxMemory: 1 << 18 })
        : copying(Keyspace.make(limits))
    keyspaces.push(entries)
    return entries
  }
  const make: typeof CacheNode.make = ({ dialect } = {}) => code.CacheNode.make({ dialect, makeEntries })
  const addresses = (server.isCluster ? [0, 1, 2] : [0]).map((at) => `${subnet}${at + 1}:7991`)
  const all = addresses.map((address) =>
    SimulatedNode.make(
      { address, dialect: "v2", keyspaceSize: undefined, make, raftGroup },
      time,
      random,
      clock,
      executed
    )
  )
  const network = new Network(time, random, new Map(all.map((node) => [node.address, node])), () => {})
  const chosen = <A>(from: ReadonlyArray<A>, node: number | undefined) =>
    from.filter((_, at) => node === undefined || at === node % from.length)
  const channels = new Channels(loop)
  loop.connect = (process, options) => {
    const socket = network.connect(process, options)
    const [write, reply] = [socket.write.bind(socket), socket.reply.bind(socket)]
    const lane = channels.lane(process, (node) => chosen(all, node)[0] === socket.node)
    let isChannel = false
    socket.write = (data) => {
      isChannel ||= asksForWrites.test(Buffer.from(data).toString())
      return write(data)
    }
    socket.reply = (...args) => (isChannel ? lane(() => reply(...args)) : reply(...args))
    return socket
  }

  let listed = addresses
  const followers: Array<Queue.Queue<ReadonlyArray<string>>> = []
  const list = (nodes: Array<string>) => {
    listed = nodes
    for (const queue of followers) Queue.offerUnsafe(queue, Object.assign([...nodes], { replicas }))
  }

  return {
    channels,
    unlist: (node) => {
      list(addresses.filter((address) => address !== chosen(addresses, node)[0]))
      return () => list(addresses)
    },
    client: ({ Client, NodesFile, SocketTransport }, plan) =>
      Effect.gen(function* () {
        const { failOpen, failover } = plan
        const { nodes } = yield* Effect.fromResult(
          NodesFile.parse("gdb.conf", [`# ghostdb: replicas=${replicas}`, ...listed].join("\n"))
        )
        // Every other process takes the ring from the file.
        const ring = clients.indexOf(plan) % 2 === 1 ? { nodes: listed, replicas } : { nodes }
        const queue = troubles.some(({ is }) => is === "unlisted")
          ? yield* Queue.unbounded<ReadonlyArray<string>>()
          : undefined
        if (queue !== undefined) followers.push(queue)
        const changes = queue && Stream.fromQueue(queue)
        return yield* Effect.provide(
          Client.make({ ...ring, changes, metrics: false, keysInLogs: true, failOpen, failover, maxRequestBytes }),
          yield* Layer.build(SocketTransport.layer)
        )
      }),
    invalidations: ({ Invalidations }) => Invalidations.throughNodes,
    // No request evicts a chosen key, so this does to the keyspace what a lack of memory does.
    evict: (matches, node) => {
      for (const entries of chosen(keyspaces, node)) {
        for (const [key, { value }] of entries.list(now())) {
          if (!matches(key)) continue
          if (key.charCodeAt(0) === 1) entries.onEvict?.(key, value)
          entries.apply({ _tag: "Delete", key }, now())
        }
      }
    },
    reset: (node) => {
      for (const one of chosen(all, node)) one.breakConnections()
    },
    cut: (process, node) => {
      const mends = chosen(all, node).map((one) => network.cut(network.link(process, one), ["request", "reply"]))
      return () => {
        for (const mend of mends) mend()
      }
    },
    lag: (process, node, delay) => {
      const links = chosen(all, node).map((one) => network.link(process, one))
      for (const link of links) link.lag += delay
      return () => {
        for (const link of links) link.lag -= delay
      }
    },
    keysOf: (node) => {
      const ring = Ring.make(addresses, { replicas })
      return [...used].filter((key) => chosen(addresses, node).some((one) => one === Ring.owner(ring, key)))
    },
    stop: (node) => {
      for (const one of chosen(all, node)) one.stop()
    },
    start: (node, loses) => {
      for (const one of chosen(all, node)) one.start(!loses)
    }
  }
}
