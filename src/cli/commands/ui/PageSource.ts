/** The data source of the page of `ghostdb ui`: everything that differs between nodes and Redis. */
import type * as Effect from "effect/Effect"
import type { Find } from "./entries.ts"
import type * as Server from "./server.ts"

export interface Source {
  /** The page's heading, without secrets. */
  readonly name: string
  readonly hasNodes: boolean
  /**
   * Whether a node has reported that running programs use another hash ring than this command, and so map keys to other
   * nodes.
   */
  readonly hasOtherRing: () => boolean
  readonly find: Find
  /** The handlers of the page's requests that only this source supports, such as `ring` for nodes. */
  readonly handlers: Readonly<Record<string, Server.PageHandler>>
  /** The text of the server-sent events that a page gets when it opens. */
  readonly greeting: () => string
  /** Sends events to the open pages, until it is interrupted. */
  readonly follow: (server: Server.Server) => Effect.Effect<void>
}
