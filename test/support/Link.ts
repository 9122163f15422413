/** A network between a client and a server that a test can interrupt: a TCP proxy on loopback. */
import * as Net from "node:net"
import { Effect, type Scope } from "effect"
import { listening } from "./listening.ts"

/** A link to a server. */
export interface Link {
  /** The address to which a client connects. */
  readonly address: string
  /**
   * From now on, accepts connections and data but forwards nothing in either direction, not even the end of a connection: as if a
   * process were stopped, or a cable unplugged.
   */
  readonly freeze: Effect.Effect<void>
  /** Forwards what was held back. */
  readonly thaw: Effect.Effect<void>
  /** While the link is frozen, forwards so many bytes of the replies on each connection, and all requests. */
  readonly trickle: (bytes: number) => Effect.Effect<void>
  /** The bytes of the replies that are held back. */
  readonly backlog: () => number
  /** Waits until `count` requests of this command are held back. */
  readonly holding: (command: string, count: number) => Effect.Effect<void>
}

/** One connection through the link, with the data that is held back. */
class Tunnel {
  private readonly down: Net.Socket
  private readonly isFrozen: () => boolean
  private readonly onHeld: () => void
  private readonly up: Net.Socket
  private requests: Array<Buffer> = []
  private replies: Array<Buffer> = []
  private ended = false

  constructor(down: Net.Socket, port: number, isFrozen: () => boolean, onHeld: () => void) {
    this.down = down
    this.isFrozen = isFrozen
    this.onHeld = onHeld
    this.up = Net.connect({ host: "127.0.0.1", port, noDelay: true })
    down.setNoDelay(true)
    down.on("data", (chunk: Buffer) => {
      this.requests.push(chunk)
      this.pass()
    })
    this.up.on("data", (chunk: Buffer) => {
      this.replies.push(chunk)
      this.pass()
    })
    for (const socket of [down, this.up]) {
      socket.on("error", () => undefined)
      socket.on("close", () => {
        this.ended = true
        this.pass()
      })
    }
  }

  held(command: string): number {
    return Buffer.concat(this.requests).toString("latin1").split(`POST /${command} `).length - 1
  }

  get backlog(): number {
    return this.replies.reduce((sum, { length }) => sum + length, 0)
  }

  pass(): void {
    if (this.isFrozen()) {
      this.onHeld()
      return
    }
    for (const chunk of this.requests.splice(0)) this.up.write(chunk)
    for (const chunk of this.replies.splice(0)) this.down.write(chunk)
    if (this.ended) this.close()
  }

  trickle(bytes: number): void {
    for (const chunk of this.requests.splice(0)) this.up.write(chunk)
    const held = Buffer.concat(this.replies)
    this.down.write(held.subarray(0, bytes))
    this.replies = [held.subarray(bytes)]
  }

  close(): void {
    this.down.destroy()
    this.up.destroy()
  }
}

/** A link to a server on a port of `127.0.0.1`. It listens on a port of `host` that the system assigns. */
export const make = Effect.fnUntraced(function* (
  port: number,
  host = "127.0.0.1"
): Effect.fn.Return<Link, never, Scope.Scope> {
  const tunnels = new Set<Tunnel>()
  const waiting = new Set<() => void>()
  let frozen = false
  const look = () => {
    for (const ready of waiting) ready()
  }
  const server = Net.createServer((down) => {
    const tunnel = new Tunnel(down, port, () => frozen, look)
    tunnels.add(tunnel)
    down.once("close", () => {
      if (!frozen) tunnels.delete(tunnel)
    })
  })
  const own = yield* listening(server, host, () => {
    for (const tunnel of tunnels) tunnel.close()
  })
  return {
    address: `${host}:${own}`,
    freeze: Effect.sync(() => {
      frozen = true
    }),
    thaw: Effect.sync(() => {
      frozen = false
      for (const tunnel of tunnels) tunnel.pass()
    }),
    trickle: (bytes) => Effect.sync(() => tunnels.forEach((tunnel) => tunnel.trickle(bytes))),
    backlog: () => [...tunnels].reduce((sum, tunnel) => sum + tunnel.backlog, 0),
    holding: (command, count) =>
      Effect.callback<void>((resume) => {
        const ready = () => {
          const held = [...tunnels].reduce((sum, tunnel) => sum + tunnel.held(command), 0)
          if (held < count) return
          waiting.delete(ready)
          resume(Effect.void)
        }
        waiting.add(ready)
        ready()
        return Effect.sync(() => waiting.delete(ready))
      })
  }
})
