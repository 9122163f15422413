/** What the hook of each driver gives to `Driver.ts`. */
import type { Lender } from "./Lender.js"

/** A wrapped driver. The user gets the `proxy`, and a layer on this driver gets its connections from the `lender`. */
export interface Hooked {
  readonly proxy: object
  readonly lender: Lender
  // COMPAT(0.6.0, programs): The other members are also absent if a copy of that release has made the hook.
  /** The driver's {@link addressOf}, once it is known. */
  readonly address?: () => string | undefined
  /** How a write can be lost if a layer shares this driver with the application. It is absent if none can. */
  readonly risk?: string
  /** A layer calls this when it starts on the driver. On pg, errors of idle connections then no longer end the process. */
  readonly onLayer?: (isShared: boolean) => void
}

/** Where a driver connects to. postgres.js has lists of hosts and ports. */
export interface Place {
  readonly host?: unknown
  readonly port?: unknown
  readonly database?: unknown
  readonly user?: unknown
}

/**
 * A text that is equal for drivers that connect to one database in the same way, also with different roles. It has the
 * part of the user's name from a dot or an at sign on, since hosted poolers choose the server by that.
 */
export const addressOf = ({ database, host, port, user }: Place): string =>
  JSON.stringify([host, port, database, String(user).replace(/^[^.@]*/, "")].map(String))
