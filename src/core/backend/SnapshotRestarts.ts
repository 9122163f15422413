/**
 * Lists the times that a client's Redis servers have restarted from a snapshot, also before the client's start, and
 * tells listeners of new ones. A snapshot can be minutes old, so it may bring back entries that were invalidated since.
 */

export class SnapshotRestarts {
  /** The listeners are told of a restart before the server has answered any command on a key. */
  readonly listeners = new Set<() => void>()
  readonly #idsByServer = new Map<string, string>()

  /** The id of each server's latest restart. It is unique to that restart, and the same for all clients. */
  get ids(): ReadonlyArray<string> {
    return [...this.#idsByServer.values()]
  }

  add(server: string, id: string): void {
    this.#idsByServer.set(server, id)
    for (const listener of this.listeners) listener()
  }
}
