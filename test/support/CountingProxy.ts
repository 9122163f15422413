/** A proxy on loopback that counts what clients send: its bytes, and its round trips. Data that follows an answer begins a new one. */
import * as Net from "node:net"
import { Effect } from "effect"
import { listening } from "./listening.ts"

/** `rewrite` changes each piece of the server's answers. */
export const before = (direct: { readonly port: number; readonly url: string }, rewrite?: (answer: string) => string) =>
  Effect.gen(function* () {
    const sockets = new Set<Net.Socket>()
    const counts = { trips: 0, bytes: 0 }
    const connections = { open: 0, most: 0 }
    const proxy = Net.createServer({ noDelay: true }, (near) => {
      connections.most = Math.max(connections.most, ++connections.open)
      near.on("close", () => connections.open--)
      const far = Net.connect({ host: "127.0.0.1", port: direct.port, noDelay: true })
      let isAnswered = true
      near.on("data", ({ length }) => {
        counts.bytes += length
        if (isAnswered) counts.trips++
        isAnswered = false
      })
      near.pipe(far)
      far.on("data", (data) => {
        isAnswered = true
        near.write(rewrite ? Buffer.from(rewrite(data.toString("latin1")), "latin1") : data)
      })
      for (const [from, to] of [
        [near, far],
        [far, near]
      ] as const) {
        sockets.add(from)
        from.on("error", () => {}).on("close", () => to.destroy())
      }
    })
    const port = yield* listening(proxy, "127.0.0.1", () => {
      for (const socket of sockets) socket.destroy()
    })
    /** A count on all connections while an effect runs. */
    const during =
      (name: keyof typeof counts) =>
      <E, R>(effect: Effect.Effect<unknown, E, R>) =>
        Effect.suspend(() => {
          const first = counts[name]
          return Effect.map(effect, () => counts[name] - first)
        })
    const server = { port, url: direct.url.replace(`:${direct.port}`, `:${port}`) }
    return {
      server,
      tripsOf: during("trips"),
      bytesOf: during("bytes"),
      /** The most connections that were open at one time. */
      mostConnections: () => connections.most
    }
  })
