/**
 * The restarts from a snapshot of a client's servers, also those from before the client's start. A snapshot can be
 * minutes old, so it may bring back entries whose invalidations no process remembers.
 */

export class SnapshotRestarts {
  /** The listeners are told of a restart before the server has answered any command on a key. */
  readonly listeners = new Set<() => void>()
  readonly #idsByServer = new Map<string, string>()

  /** The id of each server's latest restart. All clients have the same id for a restart, and no other restart has it. */
  get ids(): ReadonlyArray<string> {
    return [...this.#idsByServer.values()]
  }

  add(server: string, id: string): void {
    this.#idsByServer.set(server, id)
    for (const tell of this.listeners) tell()
  }
}
