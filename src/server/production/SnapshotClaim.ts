/**
 * Keeps two nodes that were configured with the same snapshot file from sharing it. The node that has the file first
 * owns it, which `SnapshotOwner` shows by a socket. The other restores and saves nothing, until the owner has been down
 * for long.
 */
import { hostname } from "node:os"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as SnapshotOwner from "./SnapshotOwner.ts"

/**
 * The longest time that a node's restart is assumed to take, in milliseconds. If the node that owns a snapshot file has
 * been down for longer, another node that is configured with the same file takes it over.
 */
const longestRestart = 600_000

/**
 * A snapshot lists the other nodes that were configured with the same file, so that none of them restores its entries.
 * This is the most names in that list.
 */
const maxOthers = 100

export const messageOf = (cause: unknown): string => (cause instanceof Error ? cause.message : String(cause))

export class SnapshotClaim {
  readonly #file: string
  readonly node: string
  /** The names of other nodes that were configured with the same file. */
  readonly #others = new Set<string>()
  /** The node that owns the file, if that is another node. */
  #rival: string | undefined
  /** When `#rival` was first found not to be running. */
  #awaySince: number | undefined
  #ownership: SnapshotOwner.Ownership | undefined

  constructor(file: string, host: string) {
    this.#file = file
    this.node = `${hostname()} ${host}`
  }

  get isForeign(): boolean {
    return this.#rival !== undefined
  }

  /** The names that a snapshot lists, its writer's first. */
  get nodes(): ReadonlyArray<string> {
    return [this.node, ...this.#others]
  }

  /**
   * Takes in the names that a snapshot lists. It is another node's only if its writer lists this node among the others.
   * Otherwise this node wrote it, perhaps under an earlier host or name.
   */
  readNodes(nodes: ReadonlyArray<string>): void {
    const isForeign = nodes.indexOf(this.node) > 0
    for (const name of isForeign ? nodes : nodes.slice(1)) this.#addOther(name)
    if (isForeign) this.#rival = nodes[0]
  }

  /**
   * Takes ownership, unless another running node has it. Not every file system supports the socket for that. Without
   * it, the operator must make sure that nodes do not share a file.
   */
  readonly acquire: Effect.Effect<void> = Effect.tryPromise({
    try: async () => {
      this.#rival = await SnapshotOwner.ownerOf(this.#file, this.node)
      if (this.#rival !== undefined) this.#addOther(this.#rival)
      else this.#ownership = await SnapshotOwner.acquire(this.#file, this.node, (name) => this.#addOther(name))
    },
    catch: messageOf
  }).pipe(Effect.catch((message) => Effect.logDebug(`cannot take ownership of the snapshot: ${message}`)))

  readonly release: Effect.Effect<void> = Effect.promise(async () => {
    await this.#ownership?.remove()
    this.#ownership = undefined
  })

  /** Takes ownership again if the node has lost its socket, as when the folder was moved. */
  readonly renew: Effect.Effect<void> = Effect.gen({ self: this }, function* () {
    if (this.isForeign || (yield* Effect.promise(async () => this.#ownership?.holds()))) return
    // The old socket is closed first, or it would go on answering wherever its folder has been moved.
    yield* this.release
    yield* this.acquire
  })

  readonly takeOver: Effect.Effect<void> = Effect.gen({ self: this }, function* () {
    const now = yield* Clock.currentTimeMillis
    const found = yield* Effect.promise(() => SnapshotOwner.ownerOf(this.#file, this.node).catch(() => undefined))
    this.#awaySince = found === undefined ? (this.#awaySince ?? now) : undefined
    if (this.#awaySince !== undefined && now - this.#awaySince >= longestRestart) yield* this.acquire
  })

  readonly check: Effect.Effect<void, string> = Effect.suspend(() =>
    this.isForeign
      ? Effect.fail(`it is that of another node, ${this.#rival}. Each node needs a folder or a port of its own`)
      : Effect.void
  )

  /** From now on, a node that asks for the owner waits until the file is released. */
  readonly beginShutdown: Effect.Effect<void> = Effect.sync(() => this.#ownership?.end())

  #addOther(name: string): void {
    if (name !== this.node && this.#others.size < maxOthers) this.#others.add(name)
  }
}
