/** Metrics of the client's commands, named after OpenTelemetry's conventions for database clients. */

import * as Metric from "effect/Metric"
import * as Option from "effect/Option"
import * as Record from "effect/Record"
import type * as Result from "effect/Result"
import { Hit, Miss } from "../model/Answer.ts"
import type { GhostDBService } from "../model/GhostDBService.ts"
import { counter, histogram, type Labels, upDownCounter } from "../runtime/Instrument.ts"
import { type Registry, Series } from "../runtime/Registry.ts"

/**
 * The commands, by their names in the service, and the `count` of a rate limiter.
 *
 * @category types
 * @since 0.1.0
 */
export type Operation = Exclude<keyof GhostDBService, "ping" | "leader" | "ring" | "topology"> | "count"

const memoize = <A>(make: (label: string) => A) => {
  const made = new Map<string, A>()
  return (label: string): A => {
    let one = made.get(label)
    if (one === undefined) {
      one = make(label)
      made.set(label, one)
    }
    return one
  }
}

/** The buckets in seconds: those of OpenTelemetry's conventions, and lower ones for a cache. */
const durations = Metric.boundariesFromIterable([
  0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 5, 10
])

/** Records the outcome and duration of each command of one kind, such as `get`. */
export interface Recorder {
  readonly operation: Operation
  readonly succeeded: (answer: unknown, seconds: number) => void
  /** `errorType` is the tag of the command's error. */
  readonly failed: (errorType: string, seconds: number) => void
}

/** The outcome of a command's answer, such as `hit`, `miss` or `STORED`. In lower case, it is the metric's label. */
const outcomeOf = (answer: unknown): string => {
  // The labels are those of the public service, which does not say why a value was not stored.
  if (typeof answer === "string") return answer === "REFUSED" || answer === "TOO_LARGE" ? "NOT_STORED" : answer
  if (answer instanceof Hit) return "hit"
  if (answer instanceof Miss) return "miss"
  return Option.isOption(answer) ? (answer._tag === "Some" ? "hit" : "miss") : "ok"
}

export const operationDuration = (operation: string, errorType?: string) =>
  histogram("db.client.operation.duration", durations, "Time that commands took, retries included", {
    "db.operation.name": operation,
    unit: "s",
    ...(errorType === undefined ? {} : { "error.type": errorType })
  })

const operationsWith = (operation: string, labels: Labels) =>
  counter("ghostdb.client.operations", "Commands, by outcome", { "db.operation.name": operation, ...labels })

export const operations = (operation: string, outcome: string) =>
  operationsWith(operation, { "ghostdb.outcome": outcome })

export const failedOperations = (operation: string, errorType: string) =>
  operationsWith(operation, { "ghostdb.outcome": "error", "error.type": errorType })

const instrumentsOf = memoize((operation) => ({
  duration: operationDuration(operation),
  done: memoize((outcome) => operations(operation, outcome.toLowerCase())),
  failed: memoize((errorType) => failedOperations(operation, errorType)),
  failedAfter: memoize((errorType) => operationDuration(operation, errorType))
}))

const nothing = () => {}

/** The recorder of a command; without a registry, it does nothing. It is meant to be kept for many commands. */
export const recorder = (operation: Operation, registry: Registry | undefined): Recorder => {
  if (registry === undefined) return { operation, succeeded: nothing, failed: nothing }
  const { done, duration, failed, failedAfter } = instrumentsOf(operation)
  const durations = new Series(duration, registry)
  const outcomes = memoize((outcome) => new Series(done(outcome), registry))
  return {
    operation,
    succeeded: (answer, seconds) => {
      durations.add(seconds)
      outcomes(outcomeOf(answer)).add(1)
    },
    failed: (errorType, seconds) => {
      failedAfter(errorType).updateUnsafe(seconds, registry)
      failed(errorType).updateUnsafe(1, registry)
    }
  }
}

/** The operation name of a batch, by OpenTelemetry's conventions. */
export const batchOf = (operation: Operation): `BATCH ${Operation}` => `BATCH ${operation}`

/** Records a batch that has ended: one observation of its duration, and one update for each outcome. */
export const recordBatch = (
  operation: Operation,
  registry: Registry | undefined,
  results: ReadonlyArray<Result.Result<unknown, { readonly _tag: string }>>,
  seconds: number
): void => {
  if (registry === undefined) return
  const { done, failed } = instrumentsOf(operation)
  const counts = new Map<ReturnType<typeof done>, number>()
  for (const result of results) {
    const counter = result._tag === "Success" ? done(outcomeOf(result.success)) : failed(result.failure._tag)
    counts.set(counter, (counts.get(counter) ?? 0) + 1)
  }
  for (const [counter, count] of counts) counter.updateUnsafe(count, registry)
  instrumentsOf(batchOf(operation)).duration.updateUnsafe(seconds, registry)
}

/** The attributes of a node: its address, as the nodes file has it, and the port, if that names one. */
export const nodeAttributes = (node: string): Readonly<Record<string, string | number>> => {
  const [, port] = /^(?:\[.*\]|[^:]*):(\d+)$/.exec(node) ?? []
  return { "server.address": node, ...(port === undefined ? {} : { "server.port": Number(port) }) }
}

/** The most nodes with a series of their own in a metric, as in OpenTelemetry's SDKs; further nodes share one. */
const maxNodes = 2000

const overflow: Labels = { "otel.metric.overflow": "true" }

/** Effect keeps a metric for the life of the process, so without `maxNodes`, nodes that come and go leak series. */
const memoizeNodes = <A>(make: (labels: Labels) => A) => {
  const made = new Map<string, A>()
  let others: A | undefined
  return (node: string): A => {
    let one = made.get(node)
    if (one !== undefined) return one
    if (made.size >= maxNodes) {
      others ??= make(overflow)
      return others
    }
    one = make(Record.map(nodeAttributes(node), String))
    made.set(node, one)
    return one
  }
}

export const attempts = memoizeNodes((labels) =>
  counter("ghostdb.client.attempts", "Requests sent to a node, retries included", labels)
)
const attemptFailuresOf = memoizeNodes((labels) =>
  memoize((reason) =>
    counter("ghostdb.client.attempt.failures", "Attempts that failed, by reason", { ...labels, "error.type": reason })
  )
)
export const attemptFailures = (node: string, reason: string) => attemptFailuresOf(node)(reason)

export const failovers = counter("ghostdb.client.failovers", "Commands that failed over to another node")

export const nodes = memoize((state) =>
  upDownCounter("ghostdb.client.nodes", "Nodes of all clients, by state", { "ghostdb.node.state": state })
)

export const networkIo = memoize((direction) =>
  counter("ghostdb.client.network.io", "Bytes of requests and replies", {
    "network.io.direction": direction,
    unit: "By"
  })
)
const sent = networkIo("transmit")
const received = networkIo("receive")

export interface Attempts {
  readonly attempted: (node: string, count: number) => void
  readonly failed: (node: string, reason: string) => void
  readonly failedOver: () => void
}

export const attemptsOf = (registry: Registry | undefined): Attempts =>
  registry === undefined
    ? { attempted: nothing, failed: nothing, failedOver: nothing }
    : {
        attempted: (node, count) => attempts(node).updateUnsafe(count, registry),
        failed: (node, reason) => attemptFailures(node, reason).updateUnsafe(1, registry),
        failedOver: () => failovers.updateUnsafe(1, registry)
      }

type NodeCounts = Readonly<Record<"live" | "dead", number>>

export const nodesChanged = (registry: Registry, before: NodeCounts, after: NodeCounts): void => {
  for (const state of ["live", "dead"] as const) {
    if (before[state] !== after[state]) nodes(state).updateUnsafe(after[state] - before[state], registry)
  }
}

export const wrote = (registry: Registry, bytes: number): void => sent.updateUnsafe(bytes, registry)
export const read = (registry: Registry, bytes: number): void => received.updateUnsafe(bytes, registry)
