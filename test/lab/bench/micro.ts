/** The results of the measurements without contenders, as their processes send them. */
import * as Schema from "effect/Schema"

const RingRow = Schema.Struct({
  nodes: Schema.Number,
  replicas: Schema.Number,
  lookupNanos: Schema.Number,
  /** For the lookup that commands use. */
  ownerNanos: Schema.Number,
  makeMillis: Schema.Number
})
export type RingRow = typeof RingRow.Type
export const RingResult = Schema.Array(RingRow)

export const MemoryResult = Schema.Struct({
  /** For a client of one node whose layer is built. */
  idleClientBytes: Schema.Number,
  /** For the same client after its first command. */
  connectedClientBytes: Schema.Number,
  /** For 10,000 gets without a reply. */
  commandsInFlightBytes: Schema.Number,
  /** For 10,000 of undici's requests. */
  undiciInFlightBytes: Schema.Number,
  /** The peak during a getMany of 100,000 keys, without what its result takes. */
  manyKeysBytes: Schema.Number
})
export type MemoryResult = typeof MemoryResult.Type

export const StartupResult = Schema.Struct({
  /** Importing `effect` as a whole. */
  importEffectMillis: Schema.Number,
  /** Importing the package after `effect`. */
  importMillis: Schema.Number,
  /** The first `GhostDBLive` in a process: reading and watching the nodes file. */
  firstLayerMillis: Schema.Number,
  /** The first command, including connecting and the handshake. */
  firstGetMillis: Schema.Number,
  /** Building and closing a later `GhostDBLive`. */
  layerMillis: Schema.Number
})
export type StartupResult = typeof StartupResult.Type

export const BurstResult = Schema.Struct({
  /** Commands that failed, and nodes that were dead at the end. */
  failures: Schema.Number,
  dead: Schema.Number,
  /** The time of 20,000 puts of 1 KiB all at once, divided by the time with 64 at a time. */
  ratio: Schema.Number,
  /** The same if each command that runs at once is only an `Effect.async`: what Effect takes of it. */
  bareRatio: Schema.Number
})
export type BurstResult = typeof BurstResult.Type

export const StalledResult = Schema.Struct({
  /** Commands that succeeded. It must be 0. */
  answered: Schema.Number,
  /** The time until the last put of 10 KiB had ended. */
  seconds: Schema.Number,
  /** The peak memory of the process, without the callers' values. */
  bytesAboveValues: Schema.Number
})
export type StalledResult = typeof StalledResult.Type

/** What `records.ts` is asked to do. */
export type RecordsTask =
  /** Stores that many megabytes under keys of their own. */
  | { readonly task: "fill"; readonly count: number }
  /** Sends that many requests for a list of that size. A get needs an earlier put. */
  | { readonly task: "get" | "put"; readonly bytes: number; readonly count: number }
  /** Answers the 99th percentile of gets of 40 bytes, in milliseconds, while four other connections put 1 MB. */
  | { readonly task: "latency" }

export const MillionResult = Schema.Struct({
  entries: Schema.Number,
  /** The memory of the node's process, of that of its keys and values. */
  memoryRatio: Schema.Number,
  requestsPerSecond: Schema.Number,
  p99Millis: Schema.Number,
  longestMillis: Schema.Number,
  /** How long the last snapshot took. */
  writeSeconds: Schema.Number
})
export type MillionResult = typeof MillionResult.Type
