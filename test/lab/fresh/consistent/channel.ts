/**
 * Disturbs the connections on which this process's near cache hears of writes, and no others. It does so at the sockets,
 * since a proxy would have to translate the addresses that a Cluster and Sentinels announce.
 */
import { Socket } from "node:net"

/** Only a channel sends one of these: to Redis, or to a node. */
const marks = /\r\nTRACKING\r\n|POST \/writes |\{"Writes":null/

const sockets = new Set<Socket>()
let isHeld = false

/** From now on, notes each socket that turns out to be a channel. */
export const watch = (): void => {
  const { write } = Socket.prototype
  Socket.prototype.write = function (this: Socket, ...args: [string | Uint8Array]) {
    if (!sockets.has(this) && marks.test(Buffer.from(args[0]).toString())) {
      sockets.add(this.once("close", () => sockets.delete(this)))
      if (isHeld) this.pause()
    }
    return write.apply(this, args)
  }
}

/** What the servers send is not read until {@link release}. */
export const hold = (): void => {
  isHeld = true
  for (const socket of sockets) socket.pause()
}

export const release = (): void => {
  isHeld = false
  for (const socket of sockets) socket.resume()
}

/** Ends the connections, and loses what has not been read. */
export const cut = (): void => {
  for (const socket of sockets) socket.destroy(Object.assign(new Error("ECONNRESET"), { code: "ECONNRESET" }))
}
