/** The failures that the transports over `fetch` and `HttpClient` report. The socket transport has its own. */
import type { Fault } from "../../core/model/GhostDBError.ts"

export const queueTimeout: Fault = {
  reason: "QueueTimeout",
  detail: "the deadline passed while the request waited to be sent"
}

/** The client has released the node, or was closed. */
export const closed: Fault = { reason: "Reset", detail: "the connection was closed by the client" }

export const lateForDeadline: Fault = { reason: "Deadline", detail: "no reply before the command's deadline" }

export const foundDead: Fault = { reason: "Reset", detail: "the node has been found dead" }
