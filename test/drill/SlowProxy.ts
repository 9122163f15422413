/** A proxy on loopback that can make PostgreSQL's answers late, or take its clients to another server. */
import * as Net from "node:net"
import { setTimeout as sleep } from "node:timers/promises"
import { Effect } from "effect"
import { listening } from "../support/listening.ts"

export const before = (directUrl: string) =>
  Effect.gen(function* () {
    const directPort = Number(new URL(directUrl).port)
    const sockets = new Set<Net.Socket>()
    const silent = new WeakSet<Net.Socket>()
    const reset = () => {
      for (const socket of sockets) socket.destroy()
      sockets.clear()
    }
    let delay = 0
    let target: number | undefined = directPort
    const proxy = Net.createServer({ noDelay: true }, (near) => {
      if (target === undefined) return void near.destroy()
      const far = Net.connect({ host: "127.0.0.1", port: target, noDelay: true })
      // Each answer also waits for the one before it, so that a shorter delay keeps their order.
      let sent: Promise<unknown> = Promise.resolve()
      near.pipe(far).on("data", (data) => {
        if (silent.has(near)) return
        sent = Promise.all([sent, delay > 0 && sleep(delay)]).then(() => near.write(data))
      })
      near.on("close", () => far.destroy())
      far.on("close", () => void sent.then(() => near.end()))
      for (const socket of [near, far]) sockets.add(socket.on("error", () => {}))
    })
    const port = yield* listening(proxy, "127.0.0.1", reset)
    return {
      url: directUrl.replace(`:${directPort}/`, `:${port}/`),
      delayBy: (millis: number) => {
        delay = millis
      },
      /** The open connections get no further answer. New ones do. */
      silence: () => {
        for (const socket of sockets) silent.add(socket)
      },
      /** Ends all connections. New ones go to the server on this port, or end at once if there is none. */
      moveTo: (port: number | undefined) => {
        target = port
        reset()
      }
    }
  })
