/** A proxy before PostgreSQL whose connections can fall silent without closing, as they do after a failover. */
import * as Net from "node:net"
import { Effect } from "effect"
import { listening } from "../support/listening.ts"
import type * as Postgres from "../support/postgres.ts"

export const before = (direct: Postgres.Server) =>
  Effect.gen(function* () {
    const [sockets, speaking] = [new Set<Net.Socket>(), new Set<Net.Socket>()]
    let held: Array<() => void> | undefined
    const join = (from: Net.Socket, to: Net.Socket) => {
      speaking.add(from)
      from.on("data", (data) => speaking.has(from) && to.write(data))
      from.on("close", () => speaking.has(from) && to.destroy())
    }
    const kept = (socket: Net.Socket) => {
      sockets.add(socket)
      return socket.on("error", () => {})
    }
    const proxy = Net.createServer({ noDelay: true }, (near) => {
      kept(near)
      const connect = () => {
        const far = kept(Net.connect({ host: "127.0.0.1", port: direct.port, noDelay: true }))
        join(near, far)
        join(far, near)
      }
      if (held === undefined) connect()
      else held.push(connect)
    })
    const port = yield* listening(proxy, "127.0.0.1", () => {
      for (const socket of sockets) socket.destroy()
    })
    return {
      server: { port, url: direct.url.replace(`:${direct.port}/`, `:${port}/`) },
      /** The open connections stay silent for good, and new ones wait for `admit`. */
      silence: () => {
        speaking.clear()
        held = []
      },
      admit: () => {
        for (const connect of held ?? []) connect()
        held = undefined
      }
    }
  })
