/** Opens a socket to a host that may have several addresses. */
import type * as Net from "node:net"
import { failureOfSystemError } from "./SystemError.ts"

/** The connection that has asked for the addresses of a host. */
export interface AddressUser {
  /** The time limit for looking up the addresses and connecting, together, in milliseconds. */
  readonly attemptTimeout: number
  /** Whether the connection still waits for the addresses, or uses one of them. */
  readonly isWaiting: () => boolean
  /** Gets the result of a slow DNS lookup, if the connection was given the host's previous addresses meanwhile. */
  readonly onCorrection: (addresses: ReadonlyArray<string>) => void
}

export interface Dialer {
  /**
   * Finds the addresses of the node's host, the preferred one first; calls back at once if it is an IP address. With
   * `areCached`, they are those of an earlier lookup.
   */
  readonly resolve: (
    callback: (error: Error | null, addresses: ReadonlyArray<string>, areCached?: boolean) => void,
    user: AddressUser
  ) => void
  readonly connect: (address: string, onread: Net.OnReadOpts) => Net.Socket
  readonly readyEvent: "connect" | "secureConnect"
  /** Milliseconds. */
  readonly attemptTimeout: number
  /** Milliseconds of a monotonic clock. */
  readonly now: () => number
}

/** The milliseconds after which the next address is tried as well, as RFC 8305 recommends. */
const headStart = 250

/**
 * One connection to a host that may have several addresses, of which some may be dead. They are tried in their order,
 * each shortly after the previous address or as soon as that has failed. No attempt is given up: the first that is
 * ready wins. Node.js would drop each address but the last after 250 ms.
 */
export class Dialing {
  private readonly dialer: Dialer
  private readonly onread: Net.OnReadOpts
  private readonly onReady: (socket: Net.Socket) => void
  /** Called once no address is left. The error is undefined if the node closed the connection. */
  private readonly onError: (error: Error | undefined) => void
  isResolving = true
  private readonly sockets = new Set<Net.Socket>()
  private readonly dialled = new Map<Net.Socket, string>()
  private addresses: ReadonlyArray<string> = []
  private tried = 0
  private triedAt = 0
  private error: Error | undefined
  private ended = false

  constructor(
    dialer: Dialer,
    onread: Net.OnReadOpts,
    onReady: (socket: Net.Socket) => void,
    onError: (error: Error | undefined) => void
  ) {
    this.dialer = dialer
    this.onread = onread
    this.onReady = onReady
    this.onError = onError
    const onAnswer = (error: Error | null, addresses: ReadonlyArray<string>) => {
      if (this.ended) return
      this.isResolving = false
      this.addresses = addresses
      if (error !== null) this.fail(error)
      else this.tryNext()
    }
    dialer.resolve(onAnswer, {
      attemptTimeout: dialer.attemptTimeout,
      isWaiting: () => !this.ended || [...this.dialled.keys()].some(({ destroyed }) => !destroyed),
      onCorrection: (addresses) => {
        for (const [socket, address] of this.dialled) if (!addresses.includes(address)) socket.destroy()
        if (this.ended) return
        const tried = [...this.dialled.values()]
        this.addresses = [...tried, ...addresses.filter((address) => !tried.includes(address))]
      }
    })
  }

  /** Tries the next address if the previous address has had its head start. */
  proceed(): void {
    const delay = Math.min(headStart, this.dialer.attemptTimeout / this.addresses.length)
    if (this.tried < this.addresses.length && this.dialer.now() >= this.triedAt + delay) this.tryNext()
  }

  cancel(): void {
    this.ended = true
    this.addresses = []
    for (const socket of this.sockets) socket.destroy()
    this.sockets.clear()
  }

  private tryNext(): void {
    const address = this.addresses[this.tried]
    if (address === undefined) return
    this.tried += 1
    this.triedAt = this.dialer.now()
    const socket = this.dialer.connect(address, this.onread)
    let error: Error | undefined
    this.sockets.add(socket)
    this.dialled.set(socket, address)
    socket.once(this.dialer.readyEvent, () => {
      // The dialer may have refused the certificate in an earlier listener.
      if (socket.destroyed || !this.sockets.delete(socket)) return
      this.cancel()
      this.onReady(socket)
    })
    socket.on("error", (cause) => {
      error = cause
    })
    socket.once("close", () => {
      if (this.sockets.delete(socket)) this.fail(error)
    })
  }

  /** `Unreachable` says least, so other errors replace it. */
  private fail(error: Error | undefined): void {
    if (this.error === undefined || failureOfSystemError(this.error).reason === "Unreachable") this.error = error
    if (this.tried < this.addresses.length) this.tryNext()
    else if (this.sockets.size === 0) {
      this.ended = true
      this.onError(this.error)
    }
  }
}
