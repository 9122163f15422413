/**
 * Lists the times that a client's Redis servers have restarted from a snapshot, also before the client's start, and
 * tells listeners of new ones. A snapshot can be minutes old, so it may bring back entries that were invalidated since.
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
