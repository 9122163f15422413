/** The failures that the transports over `fetch` and `HttpClient` report. The socket transport has its own. */
import type { Fault } from "../../core/model/GhostDBError.ts"

/** The deadline passed before the request was sent. */
export const queueTimeout: Fault = {
  reason: "QueueTimeout",
  detail: "the deadline passed while the request waited to be sent"
}

/** The client has released the node, or was closed. */
export const closed: Fault = { reason: "Reset", detail: "the connection was closed by the client" }

/** The request was sent, but the deadline passed before the reply came. */
export const lateForDeadline: Fault = { reason: "Deadline", detail: "no reply before the command's deadline" }

/** The client has found the node dead, and ends its requests. */
export const foundDead: Fault = { reason: "Reset", detail: "the node has been found dead" }
