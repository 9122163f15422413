/** The bodies of requests and replies, as clients and transports pass them to each other. */

/**
 * A whole HTTP reply, as far as the protocol reads it.
 *
 * @category models
 * @since 0.1.0
 */
export interface Reply {
  /** The HTTP status code. */
  readonly status: number
  readonly body: string
}

/**
 * A JSON document, as a string or, if it is long, as UTF-8 bytes. Bytes lie outside the heap, whereas each garbage
 * collection would copy the strings of all commands in flight.
 *
 * @category models
 * @since 0.1.0
 */
export type JsonText = string | Uint8Array

/**
 * The body of a request, or a function that makes it when the request can be written, so that a waiting request holds
 * no encoded copy of its value. If the function returns undefined, the request is withheld: it is not sent, and its
 * reply is {@link withheld}. An exception of the function is a defect of the command.
 *
 * @category models
 * @since 0.1.0
 */
export type Body = JsonText | (() => JsonText | undefined)

/**
 * Returns the text of a request's body, and calls the body first if it is a function.
 *
 * @category functions
 * @since 0.1.0
 */
export const textOf = (body: Body): JsonText | undefined => (typeof body === "function" ? body() : body)

/**
 * The reply to a request that its {@link Body} withheld. No other reply has its status.
 *
 * @category constants
 * @since 0.1.0
 */
export const withheld: Reply = { status: 0, body: "" }

/**
 * The prefix under which a node tells near caches that it has evicted a tag's version, the small entry that changes
 * when the tag expires. Under the plain key, the report would count as a write, and clients would drop a version that
 * is still valid.
 */
export const evictedPrefix = "\u0001evicted:"
