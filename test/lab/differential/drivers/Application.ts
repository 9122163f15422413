/** What a program needs of a driver. */
import type { Layer } from "effect"
import type { GhostDB } from "effect-ghostdb"
import type { Query, Setting } from "../Program.ts"
import type * as Subject from "../subject.ts"

/** A pool, a connection or a transaction. Results are given as the driver gives them. */
export interface Sql {
  readonly query: (query: Query) => Promise<unknown>
  readonly cursor: (text: string) => Promise<unknown>
  readonly copyIn?: (text: string, lines: ReadonlyArray<string>) => Promise<unknown>
  readonly copyOut?: (text: string) => Promise<unknown>
  /** The driver's own transaction or savepoint, if it has one here. It is rolled back if `body` fails. */
  readonly transaction?: ((body: (sql: Sql) => Promise<void>) => Promise<unknown>) | undefined
}

export interface Application {
  readonly sql: Sql
  /** Runs `body` on one connection. If it fails, nobody gets that connection in the state in which it was left. */
  readonly hold: (body: (sql: Sql) => Promise<void>, listens: boolean) => Promise<void>
  /** Calls the driver's `end()` while the query is under way, as far as the driver promises its result then. */
  readonly endDuring?: (query: Query) => Promise<unknown>
  /** The outbox's layer. It is absent on the bare driver. */
  readonly layer: Layer.Layer<never, unknown, GhostDB> | undefined
  /** Ends the pools that are still open. */
  readonly close: () => Promise<unknown>
}

export interface Surroundings {
  readonly setting: Setting
  /** The address of the database for the application, and that for the layer's own pool. */
  readonly url: string
  readonly layerUrl: string
  /** The package under test. It is absent on the bare driver. */
  readonly subject: typeof Subject | undefined
}

export type Open = (surroundings: Surroundings) => Promise<Application>

export const declared = ({ Outbox }: typeof Subject, { ignoredColumns }: Setting) => [
  Outbox.table("items", { unit: "integer" }, ignoredColumns && { ignoredColumns })
]

export const optionsOf = ({ pollMillis }: Setting) => ({ pollInterval: `${pollMillis} millis`, listen: false }) as const

/** The messages of an error and of its causes. */
export const described = (error: unknown): string => {
  const { cause, code, message = error } = Object(error)
  return [code, String(message), cause && `(${described(cause)})`].filter(Boolean).join(" ")
}

/** Whether an error says that the client has given up waiting, or that the connection is gone. */
export const lossOf = (error: unknown): "timeout" | "disconnection" | undefined => {
  const text = described(error)
  if (/Query read timeout|timeout exceeded when trying to connect|due to connection timeout/.test(text))
    return "timeout"
  const gone =
    /57P01|ECONNRESET|EPIPE|CONNECTION_CLOSED|Connection terminated unexp|not queryable|Connection (is )?closed/
  return gone.test(text) ? "disconnection" : undefined
}
