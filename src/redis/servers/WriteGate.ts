/**
 * Keeps writes from a server that answers reads, but may not take writes: it has paused them, or has become a replica.
 * A paused write would hold up all reads behind it, and a new connection says nothing about writes. So a probe on a
 * connection of its own finds out when writes work again.
 */
import type { Fault } from "../../core/model/GhostDBError.ts"
import type { Connection } from "../connection/Connection.ts"
import { isDemoted, replyTimedOut } from "../connection/Faults.ts"
import { leasePrefix } from "../connection/LeaseScripts.ts"
import { later } from "../connection/Timers.ts"

export interface GateEnvironment {
  /** Makes another connection to the server's address. */
  readonly connect: (onReady: () => void, onClose: (fault: Fault) => void) => Connection
  /** Calls `f` after so many milliseconds. Returns a function that cancels it. */
  readonly after: (millis: number, f: () => void) => () => void
  /** Called when the gate opens, and when writes have waited in vain (`failsFast`). */
  readonly changed: () => void
}

/**
 * The milliseconds between two probes of a server that has become a replica: `waiting` while writes wait for the gate
 * to open, `failing` once they fail at once, and `idle` if in that state no write has come since the last probe.
 */
const pauses = { waiting: 50, failing: 250, idle: 1000 }

/** The key of a write or a script, which Redis holds back while it pauses writes; undefined for other commands. */
const keyOfWrite = (name: string, args: ReadonlyArray<string | Buffer>): string | Buffer | undefined => {
  if (name === "set" || name === "unlink" || name === "lrem") return args[0]
  return name === "evalsha" || name === "eval" ? args[2] : undefined
}

export class WriteGate {
  private readonly env: GateEnvironment
  /** Why writes are not sent; undefined while they are. */
  fault: Fault | undefined
  /** Whether writes have waited in vain, so that further ones fail at once. */
  failsFast = false
  /** The probe uses the last written key, since the server's slots and the user's ACL permissions cover it. */
  private lastKey: string | Buffer | undefined
  private hasWriteSinceProbe = false
  private cancelProbe = () => {}
  private cancelTimeout = () => {}

  constructor(env: GateEnvironment) {
    this.env = env
  }

  refusalOf(name: string, args: ReadonlyArray<string | Buffer>): Fault | undefined {
    const key = keyOfWrite(name, args)
    if (key === undefined) return undefined
    this.lastKey = key
    this.hasWriteSinceProbe = true
    return this.fault
  }

  /** Starts to hold writes back, because the server's connection has ended in a way that a write may have caused. */
  shut(fault: Fault): void {
    if (this.lastKey !== undefined) this.fault = fault
  }

  /** Starts a probe if writes are held back. They wait up to `maxWait` milliseconds for it, and then fail at once. */
  onConnection(maxWait: number): void {
    this.stop()
    this.failsFast = false
    if (this.fault === undefined) return
    this.cancelTimeout = this.env.after(maxWait, () => {
      this.failsFast = true
      this.env.changed()
    })
    this.probe()
  }

  /** Ends the probe, because the server has no connection. */
  stop(): void {
    this.cancelProbe()
    this.cancelTimeout()
  }

  /**
   * Sends the probe, which is a write that changes nothing: an `LREM` of a value that no list has. A paused server
   * answers it as soon as the pause ends.
   */
  private probe(): void {
    let isOver = false
    const cancel = () => {
      isOver = true
      probe.close()
    }
    const end = (fault: Fault | undefined) => {
      if (isOver) return
      cancel()
      if (fault === replyTimedOut) return this.probe()
      // Any failure but `READONLY` opens the gate, so that a probe that cannot work holds back no writes.
      if (fault === undefined || !isDemoted(fault)) return this.open()
      const pause = this.failsFast ? (this.hasWriteSinceProbe ? pauses.failing : pauses.idle) : pauses.waiting
      this.fault = fault
      this.hasWriteSinceProbe = false
      this.cancelProbe = later(pause, () => this.probe())
    }
    const probe = this.env.connect(() => probe.send("lrem", [this.lastKey ?? "", "1", leasePrefix], end), end)
    this.cancelProbe = cancel
  }

  private open(): void {
    this.cancelTimeout()
    this.fault = undefined
    this.failsFast = false
    this.env.changed()
  }
}
