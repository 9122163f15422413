/** The promises about needless loss. */
import type { History } from "../World.ts"
import { found, type Invariant, instant, keyOf, line, ownerByFile, valueOf } from "./common.ts"

/** Whether a cut has held a `Settle` for so long that the peers' hints seem to begin after the owner stopped. */
const hintsLookTooYoung = ({ executions, scenario }: History, owner: string): boolean => {
  const faults = scenario.faults.filter((fault) => "node" in fault && fault.node === owner)
  return executions.some(({ handover, node, process, time }) => {
    if (node !== owner || handover?.Known === undefined) return false
    const hintsBegin = time - Math.min(...Object.values({ ...handover.Kept, ...handover.Unreached }))
    const wasHeld = faults
      .filter((fault) => fault._tag === "cut" && fault.client === process && fault.directions.includes("request"))
      .some(({ until }) => until <= time && time < until + instant)
    return wasHeld && faults.some(({ _tag, at }) => _tag === "down" && at < hintsBegin)
  })
}

/** Whether a node may have lost entries, or may rightly believe that they were replaced. */
const mayHaveLost = ({ executions, nodes, scenario, views }: History, owner: string): boolean => {
  const lostMemory = [...nodes.values()].filter(({ lostMemoryAt }) => lostMemoryAt.length > 0)
  const wasAway =
    scenario.faults.some((fault) => (fault._tag === "down" || fault._tag === "frozen") && fault.node === owner) ||
    [...views.values()].flat().some(({ topology }) => topology.dead.some(({ node }) => node === owner))
  return (
    scenario.keyspaceSize !== undefined ||
    executions.some(
      ({ command, node, handover }) => node === owner && (command === "flush" || handover?.Written === null)
    ) ||
    // A node that has left the list may have stood in, and cannot be asked what it wrote.
    (wasAway && scenario.faults.some(({ _tag }) => _tag === "nodes file")) ||
    // A node that has lost its memory may have stood in.
    lostMemory.some(({ address }) => address === owner || wasAway)
  )
}

/** An entry that nobody replaced, and whose node kept it, is served again once the trouble is over. */
export const whatNobodyReplacedIsServedAgain: Invariant = (history) => {
  const last = history.entries.findLast(({ operation }) => operation.command._tag === "recall")
  if (last === undefined) return []
  if (last.outcome?._tag !== "ok" || !Array.isArray(last.outcome.answer)) return ["the kept entries could not be read"]
  return last.outcome.answer.flatMap((key) => {
    const owner = ownerByFile(history, key) ?? ""
    return mayHaveLost(history, owner) || hintsLookTooYoung(history, owner) ? [] : [`${key} is missing on ${owner}`]
  })
}

/**
 * Where clients take turns, a read gets what the last write has left. A value on the owner may be missing while that is
 * away, and one on a fallback node once the owner is back.
 */
export const theLastWriteStays: Invariant = (history) => {
  const { entries, executions, scenario } = history
  if (scenario.takesTurns !== true) return []
  const writes = entries.filter(
    ({ operation: { command }, outcome }) =>
      command._tag !== "get" && outcome?._tag === "ok" && outcome.answer !== "NOT_STORED"
  )
  return entries.flatMap((read) => {
    const [key, value] = [keyOf(read), found(read)]
    const last = writes.findLast((write) => keyOf(write) === key && write.began < read.began)
    if (key === undefined || value === undefined || last === undefined || value === (valueOf(last) ?? null)) return []
    const stored = executions.find((one) => one.value === JSON.stringify(valueOf(last)) && one.message === "STORED")
    const isBack = scenario.faults.some(({ until }) => last.began < until && until < read.began)
    const isAway = scenario.faults.some(({ at, until }) => at < read.began && read.began < until)
    const mayMiss = stored?.node === ownerByFile(history, key) ? isAway : isBack
    return value === null && mayMiss ? [] : [`${line(read)}, after ${line(last)}`]
  })
}
