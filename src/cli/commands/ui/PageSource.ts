/** The data source of the page of `ghostdb ui`: everything that differs between nodes and Redis. */
import type * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Located } from "../../../client/operator/Locate.ts"
import type { NodesFileError } from "../../../core/model/GhostDBError.ts"
import type { GhostDBService } from "../../../core/model/GhostDBService.ts"
import type { Route } from "../../entries/Route.ts"
import type { ServerKind } from "./outages.ts"
import type * as Server from "./server.ts"

/** Where a client has asked for a key. */
export interface KeyLocation extends Located, Route {
  /** A text such as "on HOST:PORT.". The page shows it after "Found" or "Not found". */
  readonly where: string
}

export interface Source {
  /** The page's heading, without secrets. */
  readonly name: string
  readonly hasNodes: boolean
  /** The client for writes. It lasts as long as the command, and so can clean up after an outage. */
  readonly db: GhostDBService
  /** The client for one lookup. */
  readonly reader: Effect.Effect<GhostDBService, NodesFileError, Scope.Scope>
  /** The server that `db` or a `reader` has just asked for a key. The key includes its namespace. */
  readonly locationOf: (db: GhostDBService, key: string) => Effect.Effect<KeyLocation>
  readonly kind: Effect.Effect<ServerKind>
  /** Whether running programs use another hash ring than this command, and so map keys to other nodes. */
  readonly hasOtherRing: Effect.Effect<boolean>
  /** The handlers of the page's requests that only this source supports, such as `ring` for nodes. */
  readonly handlers: Readonly<Record<string, Server.PageHandler>>
  /** The server-sent events that tell the latest state. They wait for no server. */
  readonly events: Effect.Effect<string>
}
