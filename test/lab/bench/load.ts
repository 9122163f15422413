/** The load on a contender, and the result: what the processes of the benchmark send each other. */
import * as Schema from "effect/Schema"

/** The load on one contender. */
export const Load = Schema.Struct({
  contender: Schema.String,
  command: Schema.Literals(["get", "put"]),
  /** Keys per operation: if more than one, the operation is a command on many keys. */
  batch: Schema.Number,
  /** The size of the value, which is a string of ASCII letters. */
  bytes: Schema.Number,
  /** The number of operations in flight at any time. */
  inFlight: Schema.Number,
  /** GhostDB nodes, as `host:port`. */
  nodes: Schema.Array(Schema.String),
  /** The port of the contender's own kind of server on the loopback interface, or 0 if it has none. */
  peerPort: Schema.Number
})
export type Load = typeof Load.Type

/** The result of one round of one contender. Latencies are in microseconds. */
export const Sample = Schema.Struct({
  opsPerSecond: Schema.Number,
  /** CPU time of the measured process per operation: user and system, including garbage collection. */
  cpuMicros: Schema.Number,
  p50: Schema.Number,
  p99: Schema.Number
})
export type Sample = typeof Sample.Type

/** A string of `bytes` bytes. */
export const textOf = (bytes: number): string => "abcdefgh".repeat(Math.ceil(bytes / 8)).slice(0, bytes)

/** The keys, used in turn. */
export const keys: ReadonlyArray<string> = Array.from({ length: 1000 }, (_, i) => `user:${String(i).padStart(6, "0")}`)

/** A v2 server's replies. */
export const replies = {
  ping: `{"Gobj":{"Key":"","Value":null,"TTL":-1},"Status":1,"Message":"Pong!","Error":"","Replaces":true}\n`,
  put: `{"Gobj":{"Key":"","Value":null,"TTL":-1},"Status":1,"Message":"STORED","Error":""}\n`,
  get: (bytes: number) =>
    `{"Gobj":{"Key":"","Value":${JSON.stringify(textOf(bytes))},"TTL":-1},"Status":1,"Message":"OK","Error":""}\n`
}
