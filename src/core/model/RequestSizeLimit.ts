/** The limits on a request's size, and how messages name them. */

/** The bytes that a request's body may have at most, on this package's nodes and on GhostDB's Go servers. */
export const nodeLimit = 4 * 1024 * 1024

/** The fault of a request over {@link nodeLimit} whose connection has broken. It does not count against the node. */
export const cutOff = { reason: "Reset", detail: "a request over the nodes' limit of 4 MiB was cut off" } as const

/** How messages name a client's limit, where the name `maxRequestBytes` alone would mislead. */
export interface RequestLimit {
  /** The words that follow "larger than". */
  readonly name: string
  /** The option that sets the limit, with its value, if that is not `maxRequestBytes`. */
  readonly annotations?: Readonly<Record<string, number>> | undefined
}

/** For a client of nodes, messages also name the nodes' limit, since raising the option alone gains nothing. */
export const ofNodes: RequestLimit = { name: "maxRequestBytes (nodes take 4 MiB at most)" }

export const nameOf = (limit: RequestLimit | undefined): string => limit?.name ?? "maxRequestBytes"
