/** Routes a key's commands in a Cluster: to the master of its slot, and then wherever that master redirects them. */
import type { Fault } from "../../core/model/GhostDBError.ts"
import type { OnReply } from "../connection/Connection.ts"
import { Redirection } from "../connection/Faults.ts"
import { mget } from "../connection/Gets.ts"
import { unknownHost } from "../discovery/Layout.ts"
import type { Address } from "../discovery/MasterSource.ts"
import type { Route, Server } from "./Server.ts"

export const slotCount = 16_384

/** The remainders of CRC-16/XMODEM for each byte. */
const crcTable = Uint16Array.from({ length: 256 }, (_, byte) => {
  let crc = byte << 8
  for (let bit = 0; bit < 8; bit++) crc = crc & 0x8000 ? (crc << 1) ^ 0x1021 : crc << 1
  return crc
})

/** The slot of a key, or of its hash tag, as the specification of Redis Cluster defines it. */
export const slotOf = (key: string): number => {
  const open = key.indexOf("{")
  const close = open < 0 ? -1 : key.indexOf("}", open)
  let crc = 0
  for (const byte of Buffer.from(close > open + 1 ? key.slice(open + 1, close) : key)) {
    crc = ((crc << 8) & 0xffff) ^ (crcTable[(crc >> 8) ^ byte] ?? 0)
  }
  return crc % slotCount
}

/**
 * The fault of a command that the target of a moving slot has redirected back, as it does unless `ASKING` came first.
 * The detail begins with `ASK`, not with `NOPERM`, because the command itself is allowed, and is served once the slot
 * has moved.
 */
const askLoop: Fault = {
  reason: "BadReply",
  detail:
    "ASK: the servers redirect the command to each other: while a slot moves, the user needs the ACL permission +asking"
}

const slotOwnerConflict: Fault = {
  reason: "BadReply",
  detail: "MOVED: the servers do not agree on who has the key's slot"
}

const missingHostname: Fault = {
  reason: "BadReply",
  detail: "MOVED: the key's server lacks a cluster-announce-hostname"
}

/** The fault of a command whose slot has moved to an unknown master. `cause` is why discovery fails, if it does. */
const undiscovered = (cause: Fault | undefined): Fault =>
  cause === undefined
    ? slotOwnerConflict
    : { reason: "Unreachable", detail: `the key's new master cannot be found: ${cause.detail}` }

const ignore = () => {}

/** The part of `Servers` that finds the servers which `MOVED` and `ASK` name, and asks for the masters anew. */
export interface Redirections {
  readonly moved: (slot: number, announced: Address) => Server | undefined
  readonly importing: (announced: Address) => Server
  readonly refresh: () => void
  readonly discoveryFault: Fault | undefined
}

export class ClusterRoute implements Route {
  private readonly servers: Redirections
  private readonly master: Server
  server: Server

  constructor(servers: Redirections, master: Server) {
    this.servers = servers
    this.master = master
    this.server = master
  }

  /** Reads are not batched, since several keys would need a request for each slot. */
  get(key: string, onReply: OnReply): void {
    mget(this, [key], [onReply])
  }

  send(name: string, args: Array<string | Buffer>, onReply: OnReply): void {
    const sendTo = (server: Server, isAskRedirect: boolean, before: ReadonlyArray<Server>) => {
      if (isAskRedirect) server.send("asking", [], ignore)
      server.send(name, args, (fault, reply) => {
        this.server = server
        if (!(fault instanceof Redirection)) return onReply(fault, reply)
        const { host, isPermanent, port, slot } = fault.target
        if (host === unknownHost) {
          this.servers.refresh()
          return onReply(missingHostname, undefined)
        }
        const address = { host: host || (server.address?.host ?? ""), port }
        const next = isPermanent ? this.servers.moved(slot, address) : this.servers.importing(address)
        const visited = [...before, server]
        if (next === undefined) return onReply(undiscovered(this.servers.discoveryFault), undefined)
        if (!visited.includes(next)) return sendTo(next, !isPermanent, visited)
        if (isAskRedirect || !isPermanent) return onReply(isAskRedirect ? askLoop : slotOwnerConflict, undefined)
        // The servers redirect in a circle, so their connections are renewed. If an address always leads to the current
        // master, an open connection may still lead to the master from before a failover.
        for (const one of visited) one.reconnectUnlessNew()
        onReply(slotOwnerConflict, undefined)
      })
    }
    sendTo(this.master, false, [])
  }
}
