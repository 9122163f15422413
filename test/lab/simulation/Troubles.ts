/** The troubles that clients could have with a node: the invariants accept them as reasons for a failure. */
import type { FailureReason } from "effect-ghostdb"
import type { ClientPlan, Fault, Scenario } from "./Scenario.ts"

/** A period in which a client could not use a node, and the failure reasons that it may correctly report. */
export interface Trouble {
  readonly node: string
  /** Undefined means every client. */
  readonly client: string | undefined
  readonly from: number
  readonly until: number
  readonly reasons: ReadonlyArray<FailureReason>
}

/** Requests that are in flight when a fault ends may still fail for this long, in milliseconds. */
const aftermath = 5

/** Whether a node with this latency answers a client too late: connecting takes two messages, a command two more. */
const isTooSlow = (latency: number, { attemptTimeout }: ClientPlan): boolean =>
  4 * (latency + 0.5) > 0.9 * attemptTimeout

const silent: ReadonlyArray<FailureReason> = ["AttemptTimeout", "ConnectTimeout", "Deadline"]
const broken: ReadonlyArray<FailureReason> = ["Reset", "Unreachable"]

const troublesOf = (fault: Fault, { clients, faults }: Scenario): ReadonlyArray<Trouble> => {
  const during = { from: fault.at, until: fault.until + aftermath, client: undefined }
  switch (fault._tag) {
    case "down":
      return [{ ...during, node: fault.node, reasons: ["Refused", ...broken] }]
    case "frozen":
      return [{ ...during, node: fault.node, reasons: silent }]
    case "slow": {
      // Simultaneous delays add up.
      const latency = faults.reduce(
        (sum, other) => (other._tag === "slow" && other.node === fault.node ? sum + other.latency : sum),
        0
      )
      return clients.flatMap((client) =>
        isTooSlow(latency, client)
          ? [{ ...during, until: fault.until + 4 * latency, node: fault.node, client: client.name, reasons: silent }]
          : []
      )
    }
    case "garbage":
      return [{ ...during, node: fault.node, reasons: ["BadReply", ...broken] }]
    case "closing":
      return fault.announced ? [] : [{ ...during, node: fault.node, reasons: broken }]
    case "reset":
      return [{ ...during, until: fault.at + aftermath, node: fault.node, reasons: broken }]
    case "upgraded":
      return [{ ...during, until: fault.at + aftermath, node: fault.node, reasons: ["Refused", "BadReply", ...broken] }]
    case "cut":
      return [{ ...during, node: fault.node, client: fault.client, reasons: [...silent, ...broken] }]
    case "lossy":
      return [{ ...during, node: fault.node, client: fault.client, reasons: broken }]
    case "nodes file":
      // Connections to a removed node are closed, and each client reads the file a little later.
      return fault.without.map((node) => ({ ...during, until: fault.until + 200, node, reasons: broken }))
    default:
      return []
  }
}

/** All troubles of a scenario. */
export const troubles = (scenario: Scenario): ReadonlyArray<Trouble> =>
  scenario.faults.flatMap((fault) => troublesOf(fault, scenario))

/** Whether a client could have trouble with a node at any moment from `from` to `until`. */
export const isTroubled = (
  all: ReadonlyArray<Trouble>,
  client: string,
  node: string,
  from: number,
  until: number,
  reason?: FailureReason
): boolean =>
  all.some(
    (trouble) =>
      trouble.node === node &&
      (trouble.client === undefined || trouble.client === client) &&
      trouble.from <= until &&
      trouble.until >= from &&
      (reason === undefined || trouble.reasons.includes(reason))
  )
