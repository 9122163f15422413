/**
 * Asks as many informants (Cluster nodes or Sentinels) for the masters as a query needs, and asks others in place of
 * those that fail or are late.
 */
import type { Fault } from "../../core/model/GhostDBError.js"
import { Connection, type Timeouts } from "../connection/Connection.js"
import { countdown, later } from "../connection/Timers.js"
import { type Address, type Inquiry, nameOf, type Source } from "./MasterSource.js"

export interface CanvassOptions {
  readonly inquiry: Inquiry
  readonly dial: Source["dial"]
  readonly timeouts: Timeouts
  /** After this many milliseconds, a query that has sufficient answers does not wait for further ones. */
  readonly limit: number
}

/** After this many milliseconds without an answer, another node or Sentinel is asked too. */
const headStart = 250

/**
 * How many milliseconds a query waits for further answers: enough for one node to be late, and for another to answer in
 * its place.
 */
export const fullPatience = 1.5 * headStart

const garbled: Fault = { reason: "BadReply", detail: "the reply names no master" }

/**
 * Runs a query for the masters, and calls `onEnd` once with its outcome, in a later turn of the event loop. Returns a
 * function that closes the connections and cancels that call.
 */
export const canvass = (
  { dial, inquiry, limit, timeouts }: CanvassOptions,
  onEnd: (outcome: ReturnType<Inquiry["conclude"]>) => void
): (() => void) => {
  const startedAt = performance.now()
  const asked = new Map<string, Address>()
  const faults: Array<Fault> = []
  /** The connections that owe an answer, each with the function that cancels the timer which marks it as late. */
  const open = new Map<Connection, () => void>()
  /** The open connections that are not late yet, each with the address of its node or Sentinel. */
  const awaited = new Map<Connection, Address>()
  let answers = 0
  let isOver = false

  const end = () => {
    if (isOver) return
    isOver = true
    const inTime = new Set(awaited.values())
    onEnd(
      inquiry.conclude(
        faults,
        [...asked.values()].filter((informant) => !inTime.has(informant))
      )
    )
  }
  const forget = (connection: Connection): boolean => {
    open.get(connection)?.()
    awaited.delete(connection)
    return open.delete(connection)
  }
  /**
   * Called after each answer, which took `took` milliseconds. If the answers are sufficient, it ends the query unless a
   * further answer comes in time.
   */
  const settleSoon = (took: number) => {
    const count = ++answers
    const patience = inquiry.patience()
    if (patience === undefined) return
    const millis = Math.min(patience + 2 * took, startedAt + limit - performance.now())
    countdown(Math.max(millis, 0), () => (!isOver && answers === count) || undefined, end)()
  }
  const ask = (informant: Address) => {
    const askedAt = performance.now()
    const onAnswer = () => {
      if (!forget(connection)) return
      connection.close()
      settleSoon(performance.now() - askedAt)
      proceed()
    }
    const connection: Connection = new Connection(() => dial(informant), timeouts, {
      onOpen: () =>
        void inquiry
          .ask(connection, informant)
          .then(onAnswer, (fault: Fault | Error) => connection.close(fault instanceof Error ? garbled : fault)),
      onClose: (fault) => {
        if (!forget(connection)) return
        faults.push(fault)
        proceed()
      }
    })
    const onLate = () => {
      awaited.delete(connection)
      proceed()
    }
    asked.set(nameOf(informant), informant)
    open.set(connection, later(headStart, onLate))
    awaited.set(connection, informant)
  }
  const proceed = () => {
    if (isOver) return
    const missing = inquiry.missing()
    if (missing <= 0) return asked.size === 0 ? void later(0, end) : end()
    for (const informant of inquiry.informants()) {
      if (awaited.size < missing + inquiry.spare && !asked.has(nameOf(informant))) ask(informant)
    }
    if (open.size === 0) later(0, end)
  }

  proceed()
  return () => {
    isOver = true
    for (const connection of [...open.keys()]) connection.close()
  }
}
