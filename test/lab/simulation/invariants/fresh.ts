/** The promise about old values, of all processes together. */
import { longPause } from "../../../../src/server/handoff/HandoffState.ts"
import { describe, Judge, type Old } from "../../fresh/judge.ts"
import { isMarked } from "../../fresh/ways.ts"
import type { Fault } from "../Scenario.ts"
import type { History } from "../World.ts"
import type { Invariant } from "./common.ts"

/** Faults for which a client may find a node dead that still serves others. */
const hiding: ReadonlySet<Fault["_tag"]> = new Set(["cut", "lossy", "frozen", "slow", "garbage", "closing", "reset"])

/** The times in which a client used other nodes in place of one that ran. */
const divisionsOf = ({ scenario: { clients, faults }, views }: History, client: string) => {
  const all = views.get(client) ?? []
  if (clients.some(({ failover, name }) => name === client && failover !== "standIn")) return []
  return all.flatMap(({ time, topology }, at) =>
    topology.dead.flatMap(({ node }) => {
      const until = all[at + 1]?.time ?? Number.POSITIVE_INFINITY
      const back = all.slice(at).find(({ topology }) => topology.live.some((live) => live.node === node))?.time
      const hidden = faults.filter(
        (fault) =>
          fault.at <= until &&
          (!("client" in fault) || fault.client === client) &&
          ("node" in fault ? fault.node === node && hiding.has(fault._tag) : fault._tag === "no files")
      )
      // A node notices a long pause of its own, and catches up before it serves.
      const isNoticed = hidden.every(({ _tag, at, until }) => _tag === "frozen" && until - at > longPause)
      return hidden.length > 0 ? [{ from: time, until, back, isNoticed }] : []
    })
  )
}

/** Whether an attempt that timed out has carried a version's `put` to a node without its receipt (V2). */
const isRepeated = ({ executions, scenario: { faults }, seen }: History, { read: [key, version] }: Old) => {
  const [, , , answeredAt = 0, writer] = seen.writes.find((write) => write[0] === key && write[1] === version) ?? []
  const puts = executions.filter(({ command, process }) => command === "put" && process === writer)
  const own = puts.filter(({ time }) => time <= answeredAt).at(-1)
  const lacksReceipt = (node: string) =>
    node !== own?.node ||
    faults.some((fault) => (fault._tag === "down" || fault._tag === "upgraded") && fault.node === node)
  return puts.some(
    ({ isAbandoned, key, node, time, value }) =>
      time > answeredAt && key === own?.key && value === own?.value && isAbandoned && lacksReceipt(node)
  )
}

/** Whether an old value has the mark of a load. */
const isLoaded = ({ seen }: History, { read: [key, version] }: Old): boolean =>
  isMarked(key) && !seen.writes.some((one) => one[0] === key && one[1] === version && one[2].startsWith("put"))

/** Clients with different lists of nodes hear of each other within so many milliseconds (V20). */
const ledgerTakes = 10_000

/** Whether a change of the nodes file excuses an old value: a written one for ever, and a loaded one for a while. */
const isMoved = (history: History, old: Old, until: number): boolean =>
  history.scenario.faults.some(({ _tag, at }) => _tag === "nodes file" && at <= until) &&
  (!isLoaded(history, old) || old.age <= ledgerTakes)

/** Gossip ends an old value within so many milliseconds. */
const gossipTakes = 1500

/** Whether gossip has had the time and the means to tell the reader of the write (V18). */
const isTold = (history: History, old: Old): boolean => {
  const { clients, faults, nodes } = history.scenario
  const [{ age }, [, , , readAt, reader], [, , , , writer]] = [old, old.read, old.write]
  const plans = clients.filter(({ name }) => name === reader || name === writer)
  const begun = faults.filter(({ at }) => at <= readAt)
  const own = begun.filter((fault) => !("client" in fault) || fault.client === reader || fault.client === writer)
  const skew = begun.reduce((sum, fault) => sum + (fault._tag === "wall clock" ? Math.abs(fault.step) : 0), 0)
  const reaches = (client: string) =>
    !own.some((fault) => "node" in fault && (!("client" in fault) || fault.client === client))
  return (
    age > gossipTakes + skew + Math.max(...plans.map(({ nearCache }) => nearCache?.ttl ?? 0)) &&
    plans.every(({ failover }) => failover !== "none") &&
    own.every((fault) => "node" in fault || fault._tag === "wall clock") &&
    nodes.some(({ address }) => own.every((fault) => !("node" in fault) || fault.node !== address)) &&
    // A written value on a fallback node ends only if the writer reaches that node.
    (isLoaded(history, old) || reaches(reader) || reaches(writer))
  )
}

/** Whether an old value is within the bounds of the guarantee, which `src/specification.md` lists. */
const isExcused = (history: History, old: Old) => {
  const [{ age }, [, , , readAt, reader], [, , , writtenAt, writer]] = [old, old.read, old.write]
  const { clients, worksAt } = history.scenario
  const plan = clients.find(({ name }) => name === reader)
  const late = plan?.nearCache?.ttl ?? 0
  const [from, until] = [readAt - late, readAt + (plan?.deadline ?? 0)]
  if (age <= late || isMoved(history, old, until)) return true
  if (isTold(history, old)) return false
  return (
    divisionsOf(history, reader).some((one) => one.from <= until && from <= one.until) ||
    // If the writer has ended, others tell the node.
    divisionsOf(history, writer).some((one) => !one.isNoticed && one.from <= writtenAt && from < (one.back ?? worksAt))
  )
}

/** When a write has answered, no read that begins later gets what it replaced. */
export const noReadGetsWhatAWriteReplaced: Invariant = (history) => {
  const judge = new Judge()
  judge.add(history.seen)
  return judge
    .old()
    .filter((old) => !isExcused(history, old) && !isRepeated(history, old))
    .map(describe)
}
