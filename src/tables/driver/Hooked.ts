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
  /** The driver's identity and address. By these a write finds the outbox layers whose invalidation it must await. */
  readonly writer: Writer
  /**
   * Says to which connection a statement such as `SET` is attributed, since session state can change a query's result.
   *
   * - `one`: the driver has a single connection.
   * - `known`: it has several, and its hook tracks each connection's session itself, as for a pool of pg.
   * - `unknown`: it has several that cannot be told apart, as in postgres.js, so a change counts for all of them.
   */
  readonly connections: "one" | "known" | "unknown"
  /** The oid of the type with which the driver sends a parameter. If absent, the server infers all types. */
  readonly typeOf?: (value: unknown) => number
  /**
   * Set if a layer's queries on the application's connections can disturb some statements and lose their writes. It
   * names those statements for a warning, as "a transaction that is sent by pool.query".
   */
  readonly atRisk?: string
  /** A layer calls this when it starts on the driver. On pg, the hook then handles idle connections' errors. */
  readonly onLayer?: () => void
}

/**
 * Whether the application has asked for a driver's proxy, and so uses the driver too. Until then only layers use it,
 * and they need not take care of the application's statements or errors.
 */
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
