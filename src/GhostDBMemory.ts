/** The client over one node in this process. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import * as Client from "./client/Client.ts"
import { type Connections, Transport } from "./client/transport/Transport.ts"
import type { LongPollConnections } from "./core/backend/Backend.ts"
import { unknownOptions } from "./core/model/GhostDBConfig.ts"
import type { GhostDBService } from "./core/model/GhostDBService.ts"
import { stringOf } from "./core/model/JsonCodec.ts"
import { logWarnings } from "./core/model/misuse.ts"
import { illegal, shown } from "./core/model/shown.ts"
import { textOf, withheld } from "./core/model/Wire.ts"
import { type GhostDB, tag } from "./GhostDB.ts"
import * as CacheNode from "./server/CacheNode.ts"

/**
 * The options of {@link GhostDBMemory}.
 *
 * @category options
 * @since 0.4.0
 */
export interface MemoryOptions {
  /**
   * The memory for keys and values. Beyond it, the least recently used entries are evicted. A value that is larger than
   * half of it is not stored. Default: 64 MiB.
   */
  readonly maxBytes?: number | undefined
}

/** The node's limit on entries. A `Map` can hold twice as many, but needs that room for its deleted entries. */
const maxEntries = 2 ** 23

/**
 * A transport that calls the node directly. It ignores the `earlier` requests that a client may ask it to send first,
 * such as a `delete` before a `put`, since this node's `put` needs none.
 */
const connectionsTo = (node: CacheNode.CacheNode): Connections & LongPollConnections & { readonly isMemory: true } => ({
  isInProcess: true,
  isMemory: true,
  handlesEarlier: true,
  answersAtOnce: () => true,
  post: (_, command, body) =>
    Effect.clockWith((clock) => {
      const text = textOf(body)
      if (text === undefined) return Effect.succeed(withheld)
      const reply = Effect.sync(() => node.unsafeHandle(command, text, clock.currentTimeMillisUnsafe()))
      // `writes` is a long poll, by which a near cache asks which keys were written. The reply waits until there is
      // something to report.
      return command === "writes" ? Effect.andThen(node.writes.awaitWrites(stringOf(text)), reply) : reply
    }),
  interrupt: () => Effect.void,
  release: () => Effect.void
})

/** @internal */
export const make = Effect.fnUntraced(function* (
  options: MemoryOptions
): Effect.fn.Return<GhostDBService, never, Scope.Scope> {
  const { maxBytes = 64 * 1024 * 1024 } = options
  if (!Number.isSafeInteger(maxBytes) || maxBytes < 1024) {
    return yield* Effect.die(illegal(`GhostDBMemory: maxBytes is a whole number, 1024 or more, not ${shown(maxBytes)}`))
  }
  yield* logWarnings(unknownOptions(options, (name) => name === "maxBytes", "maxBytes: 50_000_000"))
  const node = yield* CacheNode.make({ keyspaceSize: maxEntries, maxMemory: maxBytes })
  // A request may take half of the memory at most, since a larger value would evict most other entries.
  const client = Client.make({ nodes: ["memory"], maxRequestBytes: Math.floor(maxBytes / 2) })
  const requestLimit = { name: "half of maxBytes", annotations: { maxBytes } }
  const connections = { ...connectionsTo(node), requestLimit }
  return yield* Effect.orDie(Effect.provideService(client, Transport, { connect: () => Effect.succeed(connections) }))
})

/**
 * A cache in this process, with no server and no socket: for development, and for installations with one process. Other
 * processes do not see its entries, and cannot invalidate them. Invalid options are a defect.
 *
 * @example
 * import { GhostDBMemory } from "effect-ghostdb"
 *
 * const Cache = GhostDBMemory({ maxBytes: 50_000_000 })
 *
 * @category layers
 * @since 0.4.0
 */
export const GhostDBMemory = (options: MemoryOptions = {}): Layer.Layer<GhostDB> => Layer.effect(tag, make(options))
