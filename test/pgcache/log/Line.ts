/** A proxy between a layer and PostgreSQL. It can hold answers back, since loopback is too fast to show some faults. */
import * as Net from "node:net"
import { Effect } from "effect"
import { listening } from "../../support/listening.ts"
import { until } from "../../support/until.ts"

/** How the message ends by which PostgreSQL finishes an answer outside a transaction. */
const readyForQuery = Buffer.from("Z\0\0\0\x05I")

export const to = (port: number) =>
  Effect.gen(function* () {
    const sockets = new Set<Net.Socket>()
    const state = { connections: 0, sent: 0, isRefusing: false }
    let held: Array<readonly [Net.Socket, Buffer]> | undefined
    const cut = () => {
      for (const socket of sockets) socket.destroy()
    }
    const proxy = Net.createServer({ noDelay: true }, (near) => {
      state.connections++
      if (state.isRefusing) return void near.destroy()
      const far = Net.connect({ host: "127.0.0.1", port, noDelay: true })
      near.on("data", (data) => {
        state.sent += data.length
        far.write(data)
      })
      far.on("data", (data: Buffer) => (held === undefined ? near.write(data) : held.push([near, data])))
      for (const socket of [near, far]) {
        sockets.add(socket)
        socket.on("error", () => {})
        socket.on("close", () => {
          sockets.delete(socket)
          ;(socket === near ? far : near).end()
        })
      }
    })
    return {
      port: yield* listening(proxy, "127.0.0.1", cut),
      state,
      /** Holds all answers back until `release`. */
      hold: () => {
        held = []
      },
      /** Waits until the server has answered a query, and that answer is held. */
      holdsAnswer: until("an answer is held", () => held?.some(([, data]) => data.includes(readyForQuery)) === true),
      release: () => {
        for (const [socket, data] of held ?? []) socket.write(data)
        held = undefined
      },
      /** Drops the open connections, and new ones too until `admit`. */
      refuse: () => {
        state.isRefusing = true
        cut()
      },
      admit: () => {
        state.isRefusing = false
      },
      cut
    }
  })
