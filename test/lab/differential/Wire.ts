/** A proxy on loopback whose connections can stall and drop, and which tells what passes through it. */
import { once } from "node:events"
import * as Net from "node:net"
import { setImmediate } from "node:timers/promises"

/** PostgreSQL's message ReadyForQuery, without its last byte, which is "I" outside a transaction. */
const ready = "Z\0\0\0\x05"

interface Tunnel {
  readonly near: Net.Socket
  readonly far: Net.Socket
  /** What the client has been given. */
  replies: string
}

/** Lets this process, which also has the clients, act on all that it has been sent. */
const turns = async () => {
  for (let turn = 0; turn < 10; turn++) await setImmediate()
}

export class Wire {
  readonly #server: Net.Server
  readonly #tunnels = new Set<Tunnel>()
  readonly #onReply = new Set<(tunnel: Tunnel) => void>()
  #held: Array<() => void> | undefined
  /** While this holds, new connections are closed at once. */
  refuses = false
  /** Gets each request. It calls `forward`, before or after a stall. */
  onRequest: ((text: string, forward: () => void) => void) | undefined

  private constructor(port: number, latency: number) {
    this.#server = Net.createServer({ noDelay: true }, (near) => {
      if (this.refuses) return void near.destroy()
      const far = Net.connect({ host: "127.0.0.1", port, noDelay: true })
      const tunnel = { near, far, replies: "" }
      const late = (send: () => void) => this.#pass(() => (latency === 0 ? send() : setTimeout(send, latency)))
      this.#tunnels.add(tunnel)
      near.on("data", (bytes) => {
        const forward = () => late(() => far.write(bytes))
        if (this.onRequest === undefined) forward()
        else this.onRequest(bytes.toString("latin1"), forward)
      })
      far.on("data", (bytes) =>
        this.#pass(() => {
          if (!near.writable) return
          near.write(bytes)
          tunnel.replies += bytes.toString("latin1")
          for (const look of this.#onReply) look(tunnel)
        })
      )
      near.on("close", () => {
        this.#tunnels.delete(tunnel)
        late(() => far.end())
      })
      far.on("close", () => this.#pass(() => near.end()))
      for (const socket of [near, far]) socket.on("error", () => {})
    })
  }

  /** A wire to a port of loopback. Requests take `latency` milliseconds. */
  static async to(port: number, latency = 0): Promise<Wire> {
    const wire = new Wire(port, latency)
    await once(wire.#server.listen(0, "127.0.0.1"), "listening")
    return wire
  }

  get port(): number {
    return (this.#server.address() as Net.AddressInfo).port
  }

  #pass(send: () => void): void {
    if (this.#held === undefined) send()
    else this.#held.push(send)
  }

  stall(): void {
    this.#held ??= []
  }

  resume(): void {
    const held = this.#held ?? []
    this.#held = undefined
    for (const send of held) send()
  }

  /** Resolves when a client has been given a reply with this text, and then the news that its transaction is over. */
  confirms(text: string): Promise<void> {
    return new Promise((resolve) => {
      const look = ({ replies }: Tunnel) => {
        const at = replies.indexOf(text)
        if (at === -1 || !replies.includes(`${ready}I`, at)) return
        this.#onReply.delete(look)
        resolve()
      }
      this.#onReply.add(look)
    })
  }

  /**
   * Ends the connections that have had so many answers of PostgreSQL, and waits until their clients know. It takes one
   * at a time, since postgres.js never recovers from a query that it is given just as a connection closes. `end` has the
   * server do it, and gets the port by which the server knows the connection.
   */
  async drop(answers: number, end?: (port: number) => Promise<unknown>): Promise<void> {
    await turns()
    for (const tunnel of [...this.#tunnels]) {
      const { far, near, replies } = tunnel
      if (!this.#tunnels.has(tunnel) || replies.split(ready).length <= answers) continue
      const closed = new Promise((resolve) => near.once("close", resolve))
      if (end === undefined) near.end()
      else if (far.localPort !== undefined) await end(far.localPort)
      await closed
      await turns()
    }
  }
}
