/** Tells whether the address of a single server still leads to the process that the connection has reached. */
import type { Server } from "../connection/Server.js"
import { type Address, movedAway, type Seeded } from "./Source.js"

/** A server is known by its `run_id`. */
export const seeded = (
  server: Server,
  address: Address,
  dial: Seeded<string>["dial"],
  warn: (message: string) => void
): Seeded<string> => {
  let bytesRead = 0
  return {
    seeds: () => [address],
    dial,
    // An idle process reads nothing old. A Unix socket does not move, and a program's connector chooses for itself.
    needsLook: () => {
      const before = bytesRead
      bytesRead = server.connection?.socket?.bytesRead ?? 0
      const isIdle = bytesRead === before || bytesRead === server.greetingBytes
      return !isIdle && Boolean(server.run) && server.connection?.canDiscard === true
    },
    look: async (connection) => {
      const [, run] = /^run_id:(\w+)/m.exec(String(await connection.ask("info", "server"))) ?? []
      if (run === server.run) return { _tag: "Confirmed" }
      if (run === undefined || !server.run || server.connection?.canDiscard !== true) return { _tag: "Unclear" }
      const isMaster = /^role:master/m.test(String(await connection.ask("info", "replication")))
      return isMaster ? { _tag: "Elsewhere", servers: run } : { _tag: "Unclear" }
    },
    areAlike: (one, other) => one === other,
    follow: () => {
      warn(movedAway([address], "another server"))
      server.renew()
    }
  }
}
