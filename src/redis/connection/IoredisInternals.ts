/**
 * All that this package uses of `ioredis` beyond its documented interface. Each function checks what it relies on, and
 * has a safe answer if a later version lacks that.
 */
import type { Socket } from "node:net"
import * as Predicate from "effect/Predicate"
import type { Cluster, ClusterNode, Redis } from "ioredis"

export const isCluster = (client: Redis | Cluster): client is Cluster => "nodes" in client

const startupNodes = (client: Cluster): ReadonlyArray<ClusterNode> | undefined => {
  const nodes: unknown = Reflect.get(client, "startupNodes")
  return Array.isArray(nodes) ? nodes : undefined
}

/** The nodes that a program's client was made with, or else those that it knows now. */
export const startupNodesOf = (client: Cluster): ReadonlyArray<ClusterNode> =>
  startupNodes(client) ?? client.nodes().map(({ options: { host, port } }) => ({ host, port }))

export const selectedBy = (client: Redis): number | undefined => {
  const condition: unknown = Reflect.get(client, "condition")
  return Predicate.hasProperty(condition, "select") ? Number(condition.select) : undefined
}

/** A warning for each private member of `ioredis` that a program's client lacks, which names the consequence. */
export const missingIn = (client: Redis | Cluster): ReadonlyArray<string> => {
  const lacks = (member: string, cost: string) => [`GhostDB: this version of ioredis has no ${member}, so ${cost}`]
  if (isCluster(client)) {
    return startupNodes(client) === undefined
      ? lacks("startupNodes", "the Cluster is found only while your client is connected: use the option url")
      : []
  }
  // A client has the member `condition` only from its first attempt to connect on.
  return client.status !== "ready" || selectedBy(client) !== undefined
    ? []
    : lacks("condition.select", "a database that your client has chosen by select is ignored, and not refused")
}

/**
 * Keeps `ioredis` from reading a socket, which it does by a listener for `data`. Returns whether that has worked: two
 * readers would each take the other's replies for their own.
 */
export const stopReading = (socket: Socket): boolean => {
  if (socket.listenerCount("data") === 0 || socket.listenerCount("readable") > 0) return false
  socket.removeAllListeners("data")
  return true
}
