/**
 * Two promises of the caching functions that the model test cannot judge: it has no raft clusters, which lack fences, and
 * does not see what is left on a server.
 */
import { troubles } from "../Troubles.ts"
import type { Entry, History } from "../World.ts"
import { found, type Invariant, isAnyTroubled, keyOf, line } from "./common.ts"

/** Whether there were no faults at all, and no flush, which would drop locks. */
const isUneventful = ({ executions, scenario }: History): boolean =>
  scenario.faults.length === 0 && executions.every(({ command }) => command !== "flush")

/**
 * After a process has deleted a key, it does not read a value that it began to compute before, unless it reads from any raft member:
 * a follower may lag behind.
 */
export const aDeletedValueDoesNotReturn: Invariant = (history) => {
  const all = troubles(history.scenario)
  const deletes = history.entries.filter(
    ({ operation: { command }, outcome }) => command._tag === "delete" && outcome?._tag === "ok"
  )
  const isExcused = (entry: Entry) =>
    isAnyTroubled(history, all, entry.operation.client, 0, entry.ended ?? history.scenario.closedAt) ||
    history.scenario.clients.some(
      ({ connections, name, readFrom }) =>
        name === entry.operation.client &&
        (connections > 1 || (readFrom === "any" && history.scenario.nodes.some(({ dialect }) => dialect === "raft")))
    )
  return history.entries.flatMap((entry) => {
    const value = entry.operation.command._tag === "getOrElse" ? found(entry) : undefined
    const run = typeof value === "string" ? history.runs.find((other) => other.value === value) : undefined
    if (run === undefined || run.client !== entry.operation.client || isExcused(entry)) return []
    return deletes
      .filter(
        (removal) =>
          removal.operation.client === run.client &&
          keyOf(removal) === run.key &&
          run.began < removal.began &&
          (removal.ended ?? Number.POSITIVE_INFINITY) < entry.began
      )
      .map((removal) => `${line(entry)}, computed from ${run.began.toFixed(1)} on, before ${line(removal)}`)
  })
}

/** Without faults, every lock is released, even if its callers have gone. */
export const everyLockIsReleased: Invariant = (history) => {
  if (!isUneventful(history)) return []
  const locks = history.executions.filter(({ key }) => key?.includes("lock") === true)
  return locks
    .filter(
      ({ command, message, time }) => command === "add" && message === "STORED" && time < history.scenario.healedAt
    )
    .filter(
      (taken) => !locks.some(({ command, key, time }) => command === "delete" && key === taken.key && time > taken.time)
    )
    .map(({ key, process, time }) => `${process} took ${key} at ${time.toFixed(1)}, and it was never deleted`)
}
