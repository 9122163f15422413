/** A proxy on loopback that can make PostgreSQL's answers late. */
import * as Net from "node:net"
import { setTimeout as sleep } from "node:timers/promises"
import { Effect } from "effect"
import { listening } from "../support/listening.js"

export const before = (directUrl: string) =>
  Effect.gen(function* () {
    const directPort = Number(new URL(directUrl).port)
    const sockets = new Set<Net.Socket>()
    let delay = 0
    const proxy = Net.createServer({ noDelay: true }, (near) => {
      const far = Net.connect({ host: "127.0.0.1", port: directPort, noDelay: true })
      // Each answer also waits for the one before it, so that a shorter delay keeps their order.
      let sent: Promise<unknown> = Promise.resolve()
      near.pipe(far).on("data", (data) => {
        sent = Promise.all([sent, delay > 0 && sleep(delay)]).then(() => near.write(data))
      })
      near.on("close", () => far.destroy())
      far.on("close", () => void sent.then(() => near.end()))
      for (const socket of [near, far]) sockets.add(socket.on("error", () => {}))
    })
    const port = yield* listening(proxy, "127.0.0.1", () => {
      for (const socket of sockets) socket.destroy()
    })
    return {
      url: directUrl.replace(`:${directPort}/`, `:${port}/`),
      delayBy: (millis: number) => {
        delay = millis
      }
    }
  })
