/** The load on a contender, and the result: what the processes of the benchmark send each other. */
import * as Schema from "effect/Schema"

/** The load on one contender. */
export const Load = Schema.Struct({
  contender: Schema.String,
  command: Schema.Literal("get", "put"),
  /** Keys per operation: if more than one, the operation is a command on many keys. */
  batch: Schema.Number,
  /** The size of the value: a string of ASCII letters, or a record if it is {@link personBytes}. */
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

/** A {@link Sample} with the number of all operations that the server got, the unmeasured ones included. */
export const Round = Schema.Struct({ ...Sample.fields, operations: Schema.Number })
export type Round = typeof Round.Type

/** A value of five fields. */
export const Person = Schema.Struct({
  id: Schema.Number,
  name: Schema.String,
  email: Schema.String,
  active: Schema.Boolean,
  score: Schema.NullOr(Schema.Number)
})

export const person: typeof Person.Type = { id: 1, name: "Ada", email: "ada@example.org", active: true, score: null }

/** The size that selects a {@link Person} as the value. */
export const personBytes = JSON.stringify(person).length

/** A string of `bytes` bytes. */
export const textOf = (bytes: number): string => "abcdefgh".repeat(Math.ceil(bytes / 8)).slice(0, bytes)

/** The value of a given size. */
export const valueOf = (bytes: number) => (bytes === personBytes ? person : textOf(bytes))

/** The keys, used in turn. */
export const keys: ReadonlyArray<string> = Array.from({ length: 1000 }, (_, i) => `user:${String(i).padStart(6, "0")}`)

/** A v2 server's replies. */
export const replies = {
  ping: `{"Gobj":{"Key":"","Value":null,"TTL":-1},"Status":1,"Message":"Pong!","Error":"","Replaces":true}\n`,
  put: `{"Gobj":{"Key":"","Value":null,"TTL":-1},"Status":1,"Message":"STORED","Error":""}\n`,
  get: (bytes: number) =>
    `{"Gobj":{"Key":"","Value":${JSON.stringify(valueOf(bytes))},"TTL":-1},"Status":1,"Message":"OK","Error":""}\n`
}

/** Stores the value of 40 bytes under each key. */
export const fill = async (node: string): Promise<void> => {
  for (const key of keys) {
    const body = JSON.stringify({ Gobj: { Key: key, Value: valueOf(40), TTL: -1 } })
    await (await fetch(`http://${node}/put`, { method: "POST", body })).text()
  }
}
