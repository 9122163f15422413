/**
 * What `Outbox.driver` and `PgCache.driver` make of a database driver: a wrapper, or **hook**, that sees the
 * application's statements. A layer is an `Outbox.layer` or `PgCache.layer` that sends its own queries on that driver.
 */
import type { Writer } from "../../cache/transactions/Outboxes.ts"
import type { Lender } from "./Lender.ts"

/** A wrapped driver. The user gets the `proxy`, and a layer on this driver gets its connections from the `lender`. */
export interface Hooked {
  readonly proxy: object
  readonly lender: Lender
  /** The driver's identity and address, by which a write finds the outboxes that it must wait for. */
  readonly writer: Writer
  /** `known`: it has several, and its hook tracks each one's session itself. `unknown`: they cannot be told apart. */
  readonly connections: "one" | "known" | "unknown"
  /** The oid of the type with which it sends a parameter. Without this, it leaves all types to the server. */
  readonly typeOf?: (value: unknown) => number
  /** For a warning, the kind of statement whose writes can be lost if a layer shares this driver, if there is one. */
  readonly atRisk?: string
  /** A layer calls this when it starts on the driver. On pg, it then listens to the errors of idle connections. */
  readonly onLayer?: () => void
}

/** Whether the application has asked for a driver's proxy, which shows that it uses the driver too. */
export class Usage {
  isWrapped = false
  readonly #wrapping = Promise.withResolvers<void>()
  /** Resolves when `isWrapped` becomes true, which may be after a layer has started. */
  readonly wrapped = this.#wrapping.promise

  wrap(): void {
    this.isWrapped = true
    this.#wrapping.resolve()
  }
}

/** Where a driver connects to. postgres.js has lists of hosts and ports. */
export interface ConnectionTarget {
  readonly host?: unknown
  readonly port?: unknown
  readonly database?: unknown
  readonly user?: unknown
}

/**
 * A text that is equal for drivers that connect to one database in the same way, also with different roles. It has the
 * part of the user's name from a dot or an at sign on, since hosted poolers choose the server by that.
 */
export const addressOf = ({ database, host, port, user }: ConnectionTarget): string =>
  JSON.stringify([host, port, database, String(user).replace(/^[^.@]*/, "")].map(String))
