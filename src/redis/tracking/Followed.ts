/**
 * Checks that a near cache's **channel**, the connection on which Redis reports writes to it, leads to the same Redis
 * process as its client's commands. A single address may move to another server while the old one runs, and each
 * connection stays where it was made. The near cache would then listen to a server that answers as usual, but reports
 * none of the writes.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Fault } from "../../core/model/GhostDBError.ts"
import type { Server } from "../servers/Server.ts"

export type CommandServer = Pick<Server, "connection" | "name" | "process">

export const otherServer: Fault = {
  reason: "Reset",
  detail: "the address has led the channel to another server than the commands: close the old server's connections"
}

export class Followed {
  private readonly own: Server | undefined
  /** A server is listed once for each near cache of its client. */
  readonly #servers: Array<CommandServer> = []

  /** `own` is the channel's server; undefined under Sentinel and in a Cluster, where discovery finds the masters. */
  constructor(own: Server | undefined) {
    this.own = own
  }

  /** Follows a client until the scope closes, unless it has another address: a channel may listen to a replica. */
  add(server: CommandServer | undefined): Effect.Effect<void, never, Scope.Scope> {
    if (server === undefined || server.name !== this.own?.name) return Effect.void
    return Effect.acquireRelease(
      Effect.sync(() => void this.#servers.push(server)),
      () => Effect.sync(() => this.#servers.splice(this.#servers.indexOf(server), 1))
    )
  }

  /** Whether a client's commands are known to reach another Redis process than the channel does. */
  get areElsewhere(): boolean {
    const own = this.own?.process
    return own !== undefined && this.#servers.some(({ process = own }) => process !== own)
  }

  /**
   * Whether the channel's server may confirm that all writes have been reported. Commands without a connection may be
   * on their way to another server.
   */
  get allowConfirming(): boolean {
    return this.#servers.every(({ connection }) => connection !== undefined) && !this.areElsewhere
  }
}
