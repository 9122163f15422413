/** Proxies on loopback whose replies share one link, which loses nothing and can be limited in its rate. */
import * as Net from "node:net"
import { Effect } from "effect"
import { listening } from "../support/listening.ts"

export const make = () => {
  let [bytesPerSecond, freeAt] = [Infinity, 0]

  /** Gives the port of a new proxy in front of a server. */
  const before = (port: number) => {
    const sockets = new Set<Net.Socket>()
    const proxy = Net.createServer({ noDelay: true }, (near) => {
      const far = Net.connect({ host: "127.0.0.1", port, noDelay: true })
      near.pipe(far).on("data", (data) => {
        near.write(data)
        // The link makes up for a timer that is a little late.
        freeAt = Math.max(freeAt, performance.now() - 50) + (1000 * data.length) / bytesPerSecond
        // Short replies go on at once, as they do in fair queueing.
        if (data.length < 1000 || freeAt <= performance.now()) return
        far.pause()
        setTimeout(() => far.resume(), freeAt - performance.now())
      })
      near.on("close", () => far.destroy())
      far.on("close", () => near.end())
      for (const socket of [near, far]) sockets.add(socket.on("error", () => {}))
    })
    return listening(proxy, "127.0.0.1", () => {
      for (const socket of sockets) socket.destroy()
    })
  }

  const limitTo = (rate: number) =>
    Effect.sync(() => {
      bytesPerSecond = rate
    })

  return { before, limitTo }
}

export type FullLink = ReturnType<typeof make>
