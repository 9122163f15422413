/** Keeps track of the sockets that this process opens while a file of this folder runs. `setup.ts` has the hooks. */
import { subscribe, unsubscribe } from "node:diagnostics_channel"
import type { Socket } from "node:net"
import { setTimeout as sleep } from "node:timers/promises"

/** Node.js publishes each socket of `net.connect` here, whichever library or copy of the package has called it. */
const channel = "net.client.socket"

/** The sockets that have not closed, each with the tests that were running when it was opened. */
const sockets = new Map<Socket, string>()

/** A socket that this process has ended does not count, because a frozen server never confirms that. */
const open = () => [...sockets.keys()].filter(({ destroyed, writableEnded }) => !destroyed && !writableEnded)

/**
 * Calls `stop` once no socket to a port is open. A server that ended earlier would close a leaked socket, and so hide
 * the leak. The caller does not wait, because a client that is older than its server is closed after it.
 */
export const afterLastTo = (port: number, stop: () => void): void => {
  const socket = open().find(({ remotePort }) => remotePort === port)
  if (socket === undefined) stop()
  else socket.once("close", () => afterLastTo(port, stop))
}

/**
 * Watches new sockets until the returned function is called. That describes those which are left open, and destroys
 * them. They first get `pauses` of 10 ms to close. Those are counted, so a busy machine gets more time.
 */
export const watch = (running: () => string) => {
  const onSocket = (message: unknown) => {
    const { socket } = message as { readonly socket: Socket }
    sockets.set(socket, running())
    socket.once("close", () => sockets.delete(socket))
  }
  subscribe(channel, onSocket)
  return async (pauses = 1000): Promise<ReadonlyArray<string>> => {
    for (let left = pauses; left > 0 && open().length > 0; left--) await sleep(10)
    unsubscribe(channel, onSocket)
    const leaks = open().map((socket) => `to port ${socket.remotePort}, opened during ${sockets.get(socket)}`)
    // The servers that wait for these sockets must be stopped before the runner ends this process.
    await Promise.all(Array.from(sockets.keys(), (socket) => new Promise((end) => socket.once("close", end).destroy())))
    return leaks
  }
}
