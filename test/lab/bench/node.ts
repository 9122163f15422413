/** What long values cost a server: the CPU time of a put of records, and how long small gets wait beside such puts. */
import { Effect, Schema, type Scope } from "effect"
import { scriptIn } from "./compile.js"
import { type ProcessError, script } from "./processes.js"
import { median, table } from "./report.js"
import * as Servers from "./servers.js"

/** A server that is compared with the node. `kind` is the protocol that `records.ts` speaks to it. */
export interface Peer {
  readonly server: string
  readonly kind: "ghostdb" | "redis"
  readonly start: Effect.Effect<Servers.Server, ProcessError, Scope.Scope>
}

export const redis: Peer = { server: "Redis", kind: "redis", start: Servers.redisServer }

/** Each request is one round trip. `bytes` is the message for `records.ts`. */
const rows = [
  { label: "put of 1 KB, CPU µs", bytes: 1000 },
  { label: "put of 100 KB, CPU µs", bytes: 100_000 },
  { label: "put of 1 MB, CPU µs", bytes: 1_000_000 },
  { label: "p99 of small gets beside puts of 1 MB, ms", bytes: 0 }
] as const

/** A server's figure in each round, for each row. */
export interface Result {
  readonly server: string
  readonly rows: ReadonlyArray<{ readonly label: string; readonly samples: ReadonlyArray<number> }>
}

/** Measures the node of a compiled directory and its peers, which take turns. */
export const measure = (
  directory: string,
  peers: ReadonlyArray<Peer>,
  rounds: number
): Effect.Effect<ReadonlyArray<Result>, ProcessError> =>
  Effect.gen(function* () {
    const own: Peer = {
      server: "the node for production",
      kind: "ghostdb",
      start: Servers.one(scriptIn(directory, "server"), "standalone")
    }
    const running = yield* Effect.forEach([own, ...peers], ({ kind, server, start }) =>
      Effect.gen(function* () {
        const { cpu, node } = yield* start
        const client = yield* script(scriptIn(directory, "records"), [kind, node.slice(node.indexOf(":") + 1)])
        const sample = (bytes: number) =>
          Effect.gen(function* () {
            const before = yield* cpu
            const answer = yield* Effect.orDie(Schema.decodeUnknown(Schema.Number)(yield* client.ask(bytes)))
            return bytes === 0 ? answer : ((yield* cpu) - before) / answer
          })
        // The server's compiler warms up in this round.
        yield* sample(100_000)
        return { sample, server, rows: rows.map((row) => ({ ...row, samples: [] as Array<number> })) }
      })
    )
    for (let round = 0; round < rounds; round++) {
      for (const { rows, sample } of running) for (const { bytes, samples } of rows) samples.push(yield* sample(bytes))
    }
    return running.map(({ rows, server }) => ({ rows, server }))
  }).pipe(Effect.scoped)

/** The medians of the rounds, in Markdown. */
export const tableOf = (results: ReadonlyArray<Result>): string => {
  const figure = ({ rows }: Result, row: number) =>
    median(rows[row]?.samples ?? []).toLocaleString("en-US", { maximumSignificantDigits: 3 })
  return table([
    ["lists of records, on the server", ...results.map(({ server }) => server)],
    ...rows.map(({ label }, row) => [label, ...results.map((result) => figure(result, row))])
  ])
}
