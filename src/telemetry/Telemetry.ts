/** Metrics of the client's commands, named after OpenTelemetry's conventions for database clients. */
import * as Option from "effect/Option"
import * as Record from "effect/Record"
import type { GhostDBService } from "../model/GhostDBService.js"
import { boundaries, counter, histogram, type Labels, upDownCounter } from "../runtime/Instrument.js"
import type { Registry } from "../runtime/Registry.js"

/**
 * The commands, by their names in the service.
 *
 * @category types
 * @since 0.1.0
 */
export type Operation = Exclude<keyof GhostDBService, "ping" | "leader" | "topology">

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

/** In seconds, from 0.05 ms to 10 s: those of the conventions, and lower ones for a cache. */
const durations = boundaries([
  0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 5, 10
])

/** Records the outcomes of the commands with one name. */
export interface Recorder {
  readonly operation: Operation
  readonly succeeded: (answer: unknown, seconds: number) => void
  /** `errorType` is the tag of the command's error. */
  readonly failed: (errorType: string, seconds: number) => void
}

/** An answer as a label: `hit`, `miss`, `stored`, `not_stored`, … */
const outcomeOf = (answer: unknown): string => {
  if (typeof answer === "string") return answer.toLowerCase()
  return Option.isOption(answer) ? (answer._tag === "Some" ? "hit" : "miss") : "ok"
}

/** The duration of commands in seconds; with an error type, of commands that failed with it. */
export const operationDuration = (operation: string, errorType?: string) =>
  histogram("db.client.operation.duration", durations, "Time that commands took, retries included", {
    "db.operation.name": operation,
    unit: "s",
    ...(errorType === undefined ? {} : { "error.type": errorType })
  })

const operationsWith = (operation: string, labels: Labels) =>
  counter("ghostdb.client.operations", "Commands, by outcome", { "db.operation.name": operation, ...labels })

/** Commands, by outcome. */
export const operations = (operation: string, outcome: string) =>
  operationsWith(operation, { "ghostdb.outcome": outcome })

/** Commands that failed, by the tag of their error. */
export const failedOperations = (operation: string, errorType: string) =>
  operationsWith(operation, { "ghostdb.outcome": "error", "error.type": errorType })

const recorderOf = memoize((operation: string) => {
  const done = {
    duration: operationDuration(operation),
    count: memoize((outcome) => operations(operation, outcome))
  }
  const failed = memoize((errorType) => ({
    duration: operationDuration(operation, errorType),
    count: failedOperations(operation, errorType)
  }))
  return {
    counted: done.count,
    countedErrors: (errorType: string) => failed(errorType).count,
    in: (registry: Registry) => ({
      succeeded: (answer: unknown, seconds: number) => {
        done.duration.unsafeUpdate(seconds, registry)
        done.count(outcomeOf(answer)).unsafeUpdate(1, registry)
      },
      failed: (errorType: string, seconds: number) => {
        failed(errorType).duration.unsafeUpdate(seconds, registry)
        failed(errorType).count.unsafeUpdate(1, registry)
      }
    })
  }
})

const nothing = () => {}

/** The recorder of a command; without a registry, it does nothing. */
export const recorder = (operation: Operation, registry: Registry | undefined): Recorder =>
  registry === undefined
    ? { operation, succeeded: nothing, failed: nothing }
    : { operation, ...recorderOf(operation).in(registry) }

/** Counts the outcomes of a batch's commands: one observation of its duration, and one update for each outcome. */
export interface BatchRecorder {
  readonly succeeded: (answer: unknown) => void
  /** `errorType` is the tag of a command's error. */
  readonly failed: (errorType: string) => void
  /** The batch has ended. */
  readonly ended: (seconds: number) => void
}

/** The operation name of a batch, by OpenTelemetry's conventions. */
export const batchOf = (operation: Operation): `BATCH ${Operation}` => `BATCH ${operation}`

/** The recorder of one batch; without a registry, it does nothing. */
export const batchRecorder = (operation: Operation, registry: Registry | undefined): BatchRecorder => {
  if (registry === undefined) return { succeeded: nothing, failed: nothing, ended: nothing }
  return new BatchCounts(operation, registry)
}

/**
 * A class and not a literal, which V8 may take for long-lived: it would keep the counts of each batch until a full
 * garbage collection.
 */
class BatchCounts implements BatchRecorder {
  private readonly outcomes = new Map<string, number>()
  private errors: Map<string, number> | undefined

  constructor(
    private readonly operation: Operation,
    private readonly registry: Registry
  ) {}

  succeeded(answer: unknown): void {
    // String answers are counted as they are: their labels are created once.
    count(this.outcomes, typeof answer === "string" ? answer : outcomeOf(answer))
  }

  failed(errorType: string): void {
    this.errors ??= new Map()
    count(this.errors, errorType)
  }

  ended(seconds: number): void {
    const { errors = [], operation, outcomes, registry } = this
    const { counted, countedErrors } = recorderOf(operation)
    batchDuration(operation).unsafeUpdate(seconds, registry)
    for (const [outcome, count] of outcomes) counted(outcome.toLowerCase()).unsafeUpdate(count, registry)
    for (const [errorType, count] of errors) countedErrors(errorType).unsafeUpdate(count, registry)
  }
}

const count = (counts: Map<string, number>, name: string) => counts.set(name, (counts.get(name) ?? 0) + 1)

const batchDuration = memoize((operation: string) => operationDuration(`BATCH ${operation}`))

/** The attributes of a node: its address, as the nodes file has it, and the port, if that names one. */
export const nodeAttributes = (node: string): Readonly<Record<string, string | number>> => {
  const [, port] = /^(?:\[.*\]|[^:]*):(\d+)$/.exec(node) ?? []
  return { "server.address": node, ...(port === undefined ? {} : { "server.port": Number(port) }) }
}

/** The most nodes with a series of their own in a metric, as in OpenTelemetry's SDKs; further nodes share one. */
const maxNodes = 2000

const overflow: Labels = { "otel.metric.overflow": "true" }

/** Effect keeps a metric for the life of the process: without a bound, nodes that come and go would leak series. */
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

/**
 * Requests sent to a node. Nodes after the first 2,000 of the process are counted together, as in OpenTelemetry's SDKs.
 */
export const attempts = memoizeNodes((labels) =>
  counter("ghostdb.client.attempts", "Requests sent to a node, retries included", labels)
)
const attemptFailuresOf = memoizeNodes((labels) =>
  memoize((reason) =>
    counter("ghostdb.client.attempt.failures", "Attempts that failed, by reason", { ...labels, "error.type": reason })
  )
)
/** Attempts on a node that failed, by reason. */
export const attemptFailures = (node: string, reason: string) => attemptFailuresOf(node)(reason)

/** Commands that failed over to another node. */
export const failovers = counter("ghostdb.client.failovers", "Commands that failed over to another node")

/** The nodes in a state. */
export const nodes = memoize((state) =>
  upDownCounter("ghostdb.client.nodes", "Nodes of all clients, by state", { "ghostdb.node.state": state })
)

/** Bytes, by direction. */
export const networkIo = memoize((direction) =>
  counter("ghostdb.client.network.io", "Bytes of requests and replies", {
    "network.io.direction": direction,
    unit: "By"
  })
)
const sent = networkIo("transmit")
const received = networkIo("receive")

/** Counts the attempts of commands. */
export interface Attempts {
  /** `count` requests are sent to a node. */
  readonly attempted: (node: string, count: number) => void
  /** An attempt failed. */
  readonly failed: (node: string, reason: string) => void
  /** A command leaves a node for another one. */
  readonly failedOver: () => void
}

/** The counters of attempts; they count nothing without a registry. */
export const attemptsOf = (registry: Registry | undefined): Attempts =>
  registry === undefined
    ? { attempted: nothing, failed: nothing, failedOver: nothing }
    : {
        attempted: (node, count) => attempts(node).unsafeUpdate(count, registry),
        failed: (node, reason) => attemptFailures(node, reason).unsafeUpdate(1, registry),
        failedOver: () => failovers.unsafeUpdate(1, registry)
      }

/** The numbers of live and dead nodes changed by these differences. */
export const nodesChanged = (registry: Registry, live: number, dead: number): void => {
  if (live !== 0) nodes("live").unsafeUpdate(live, registry)
  if (dead !== 0) nodes("dead").unsafeUpdate(dead, registry)
}
/** Bytes were written to a socket. */
export const wrote = (registry: Registry, bytes: number): void => sent.unsafeUpdate(bytes, registry)
/** Bytes were read from a socket. */
export const read = (registry: Registry, bytes: number): void => received.unsafeUpdate(bytes, registry)
