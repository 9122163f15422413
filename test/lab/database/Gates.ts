/** TCP proxies on loopback between the workers and the cache. The servers keep their entries while the gates are closed. */
import * as Net from "node:net"
import { Effect } from "effect"
import { listening } from "../../support/listening.ts"
import type { Assignment } from "./events.ts"

/** Gives the cache's addresses through the gates, and a way to close all gates for some milliseconds. */
export const before = (direct: Assignment["cache"]) =>
  Effect.gen(function* () {
    const sockets = new Set<Net.Socket>()
    let isOpen = true
    const setOpen = (value: boolean) => {
      isOpen = value
      if (!isOpen) for (const socket of sockets) socket.destroy()
    }
    const join = (from: Net.Socket, to: Net.Socket) => {
      sockets.add(from)
      from.on("error", () => {})
      from.on("close", () => sockets.delete(from) && to.destroy())
      from.pipe(to)
    }
    /** The address with the port of a new gate in place of its own. */
    const gated = (address: string) => {
      const port = Number(/\d+$/.exec(address))
      const server = Net.createServer({ noDelay: true }, (client) => {
        if (!isOpen) return void client.destroy()
        const upstream = Net.connect({ host: "127.0.0.1", port, noDelay: true })
        join(client, upstream)
        join(upstream, client)
      })
      return Effect.map(
        listening(server, "127.0.0.1", () => setOpen(false)),
        (own) => address.replace(/\d+$/, String(own))
      )
    }
    const cache: Assignment["cache"] =
      "redis" in direct ? { redis: yield* gated(direct.redis) } : { nodes: yield* Effect.forEach(direct.nodes, gated) }
    const cutCache = (millis: number) =>
      Effect.gen(function* () {
        setOpen(false)
        yield* Effect.sleep(millis)
        setOpen(true)
      })
    return { cache, cutCache }
  })
