/** The first commands on a new connection to a master, which find out whether the server is ready, and who it is. */
import type { Fault } from "../../core/model/GhostDBError.ts"
import type { Connection } from "../connection/Connection.ts"
import { isForbidden, isTransient } from "../connection/Faults.ts"
import type { Deployment } from "../deployment/Deployment.ts"
import { type History, historyOf, isFromSnapshot } from "./Info.ts"

export const notReady: Fault = {
  reason: "Reset",
  detail: "the server is not ready: it may be loading its data, or be a proxy that hangs up at INFO"
}
export const noMaster: Fault = { reason: "Reset", detail: "the Sentinels name a server that is a replica" }
export const foreignNode: Fault = { reason: "Reset", detail: "a server of another Cluster has the master's address" }

/** Whether `INFO` is refused by a server that serves other commands. */
const lacksInfo = (fault: Fault): boolean =>
  isForbidden(fault.detail) || (fault.detail.startsWith("ERR") && !isTransient(fault))

export interface Handshake {
  /** The `run_id` from `INFO`, or "" if that is not available. */
  readonly runId: string
  /** The number by which the server knows the connection, unless a proxy hides it. */
  readonly clientId: unknown
  readonly isOneProcess: boolean
  readonly isFromSnapshot: boolean
  readonly history: History
}

export interface HandshakeEnvironment {
  readonly deployment: Deployment
  readonly onIgnoredSetting: (warning: string) => void
}

const select = (env: HandshakeEnvironment, connection: Connection, db: number): Promise<unknown> =>
  connection.ask("select", `${db}`).catch((fault: Fault) => {
    const isPermanent = !isTransient(fault) && !fault.detail.startsWith("NOAUTH")
    if (!isPermanent || env.deployment.isDbOptional !== true) return Promise.reject(fault)
    return env.onIgnoredSetting(`GhostDB ignores the client's db: ${db}, as the client itself does: ${fault.detail}`)
  })

/** The promise is rejected with a `Fault`. In a Cluster, `clusterNodeId` is the ID of the expected master. */
export const runHandshake = async (
  env: HandshakeEnvironment,
  connection: Connection,
  clusterNodeId: string | undefined
): Promise<Handshake> => {
  const { db, isUnderSentinel } = env.deployment
  if (db !== 0) await select(env, connection, db)
  const [info, hello, nodes] = await Promise.all([
    connection.ask("info").then(String, (fault) => (lacksInfo(fault) ? "" : Promise.reject(fault))),
    // `HELLO` gives the connection's id. Unlike `CLIENT ID`, it needs no ACL permission.
    connection.ask("hello").catch(() => undefined),
    clusterNodeId === undefined ? "" : connection.ask("cluster", "NODES").then(String, () => "")
  ])
  if (/^loading:1/m.test(info)) return Promise.reject(notReady)
  if (isUnderSentinel && /^role:slave/m.test(info)) return Promise.reject(noMaster)
  // A node that does not know the expected ID belongs to another Cluster: another pod may have got the address.
  if (clusterNodeId !== undefined && nodes.includes("myself") && !nodes.includes(clusterNodeId))
    return Promise.reject(foreignNode)
  const [, runId = ""] = /^run_id:(\w+)/m.exec(info) ?? []
  const clientId = Array.isArray(hello) && hello.includes("id") ? hello[hello.indexOf("id") + 1] : undefined
  // Redis Cloud's proxy and Dragonfly answer `INFO` too, but without this field of Redis and Valkey.
  const isOneProcess = /^configured_hz:/m.test(info)
  return { runId, clientId, isOneProcess, isFromSnapshot: isFromSnapshot(info), history: historyOf(info) }
}
