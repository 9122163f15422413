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

export type CommandServer = Pick<Server, "connection" | "name" | "processId">

export const otherServer: Fault = {
  reason: "Reset",
  detail: "the address has led the channel to another server than the commands: close the old server's connections"
}

export class Followed {
  private readonly channelServer: Server | undefined
  /** A server is listed once for each near cache of its client. */
  readonly #commandServers: Array<CommandServer> = []

  /** `channelServer` is undefined under Sentinel and in a Cluster, where discovery finds the masters. */
  constructor(channelServer: Server | undefined) {
    this.channelServer = channelServer
  }

  /** Watches a client's server until the scope closes. A channel with another address may be meant for a replica. */
  add(server: CommandServer | undefined): Effect.Effect<void, never, Scope.Scope> {
    if (server === undefined || server.name !== this.channelServer?.name) return Effect.void
    return Effect.acquireRelease(
      Effect.sync(() => void this.#commandServers.push(server)),
      () => Effect.sync(() => this.#commandServers.splice(this.#commandServers.indexOf(server), 1))
    )
  }

  /** Whether a client's commands are known to reach another Redis process than the channel does. */
  get commandsGoElsewhere(): boolean {
    const ofChannel = this.channelServer?.processId
    return ofChannel !== undefined && this.#commandServers.some(({ processId = ofChannel }) => processId !== ofChannel)
  }

  /**
   * Whether the channel's server may confirm that all writes have been reported. Commands without a connection may be
   * on their way to another server.
   */
  get mayConfirm(): boolean {
    return this.#commandServers.every(({ connection }) => connection !== undefined) && !this.commandsGoElsewhere
  }
}
