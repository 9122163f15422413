/**
 * Reads entries by `MGET`. Unlike `GET`, it reports a miss for a key that holds only a lease: the list by which a
 * running load marks an empty key.
 */
import type { Fault } from "../../core/model/GhostDBError.ts"
import type { OnReply, ServerConnection } from "./Connection.ts"
import { isTransient, lacksCommand, refusalOf } from "./Faults.ts"

type Sender = Pick<ServerConnection, "send">

const noop: OnReply = () => {}

/** An `MGET` has at most this many keys, because the server serves nobody else meanwhile. */
const maxGets = 128

/** Passes on what an `MGET` says of one key. A proxy that sends a `GET` for each key puts errors among the values. */
const answer = (key: string, fault: Fault | undefined, value: unknown, onReply: OnReply): void => {
  const keyFault: Fault | undefined =
    value instanceof Error ? { reason: "BadReply", detail: refusalOf(value, [key]) } : fault
  if (keyFault === undefined) onReply(undefined, value)
  // A lease is a list, and must be a miss, as it is for a server's own `MGET`.
  else if (keyFault.detail.startsWith("WRONGTYPE")) onReply(undefined, null)
  else onReply(keyFault, undefined)
}

/** Whether an `MGET` may be refused for only some of its keys, such as one outside the user's ACL permissions. */
const mayBeKeySpecific = (fault: Fault): boolean =>
  fault.reason === "BadReply" && !isTransient(fault) && !lacksCommand(fault)

export const mget = (to: Sender, keys: Array<string>, callbacks: Array<OnReply>): void =>
  to.send("mget", keys, (fault, values) => {
    const isSplit = fault !== undefined && keys.length > 1 && mayBeKeySpecific(fault)
    keys.forEach((key, i) => {
      const onReply = callbacks[i] ?? noop
      if (isSplit) mget(to, [key], [onReply])
      else answer(key, fault, Array.isArray(values) ? values[i] : undefined, onReply)
    })
    // The callbacks are cleared: V8 may have taken the array for long-lived, and would then keep them all until the
    // next full garbage collection.
    callbacks.fill(noop)
  })

/** Collects the gets of one turn of the event loop, because one request for all of them is a fraction of the work. */
export const batched = (to: Sender): ServerConnection["get"] => {
  let keys: Array<string> = []
  let callbacks: Array<OnReply> = []
  const flush = () => {
    if (keys.length === 0) return
    mget(to, keys, callbacks)
    keys = []
    callbacks = []
  }
  return (key, onReply) => {
    if (keys.length === 0) process.nextTick(flush)
    keys.push(key)
    callbacks.push(onReply)
    if (keys.length === maxGets) flush()
  }
}
