/** The data source of the page of `ghostdb ui`: everything that differs between nodes and Redis. */
import type * as Effect from "effect/Effect"
import type { Find } from "./entries.js"
import type * as Server from "./server.js"

export interface Source {
  /** The page's heading, without secrets. */
  readonly name: string
  readonly hasNodes: boolean
  /** Whether a node has told of programs that keep keys on other nodes. */
  readonly hasOtherRing: () => boolean
  readonly find: Find
  /** The requests that only this source answers. */
  readonly handlers: Readonly<Record<string, Server.PageHandler>>
  /** The events that a page gets when it opens. */
  readonly greeting: () => string
  /** Sends events to the open pages, until it is interrupted. */
  readonly follow: (server: Server.Server) => Effect.Effect<void>
}
