/**
 * Requests over the 4 MiB that nodes take, which a client sends if its `maxRequestBytes` is raised. A node breaks their
 * connection, and a Go server may send status 400 first. That is no evidence against the node. But another server may
 * take such a request, and any connection can break. So the client sends the request once more, and takes it for too
 * large if it is cut off again while the node answers a ping.
 */
import type { Settings } from "../../core/model/GhostDBConfig.ts"
import type { Fault } from "../../core/model/GhostDBError.ts"
import { oversizeBytes } from "../../core/model/JsonCodec.ts"
import { cutOff, nodeLimit } from "../../core/model/RequestSizeLimit.ts"
import type { JsonText } from "../../core/model/Wire.ts"
import type { Redirected } from "../protocol/Protocol.ts"

export const isRaised = ({ maxRequestBytes }: Settings): boolean => maxRequestBytes > nodeLimit

export const isExceeded = (settings: Settings, body: JsonText): boolean =>
  isRaised(settings) && oversizeBytes(body, nodeLimit) !== undefined

/** The fault of a request over the nodes' limit: `cutOff` if its size may be the cause, and otherwise the same. */
export const blamingSize = <F extends Fault | Redirected>(fault: F): F | Fault =>
  fault.reason === "Reset" || ("status" in fault && fault.status === 400) ? cutOff : fault
