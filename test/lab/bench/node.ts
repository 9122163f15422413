/** What long values cost a full server: the CPU time of puts and gets, and how long small gets wait beside puts. */
import { Effect, Schema } from "effect"
import { scriptIn } from "./builds.ts"
import { type ProcessError, script } from "./processes.ts"
import type { RecordsTask } from "./records.ts"
import { median, table } from "./report.ts"
import * as Servers from "./servers.ts"

/** The rows of CPU time, with the requests of one turn. Each request is one round trip. */
const costs = [
  { label: "put of 1 KB, CPU µs", task: "put", bytes: 1000, count: 500 },
  { label: "put of 100 KB, CPU µs", task: "put", bytes: 100_000, count: 100 },
  { label: "put of 1 MB, CPU µs", task: "put", bytes: 1_000_000, count: 20 },
  { label: "get of 1 MB between such puts, CPU µs", task: "get", bytes: 1_000_000, count: 10 }
] as const

const labels = [...costs.map(({ label }) => label), "p99 latency of small gets during concurrent puts of 1 MB, ms"]

/** A round's figure is the mean of so many turns, because a collection of garbage falls into only some of them. */
const turns = 8

/** Each server first gets so many megabytes, which is more than the node holds. A full node collects more often. */
const fillMegabytes = 200

/** A server's figure in each round, for each row. */
interface Result {
  readonly server: string
  readonly rows: ReadonlyArray<{ readonly label: string; readonly samples: ReadonlyArray<number> }>
}

/** Measures the node of a staged build and Redis, which take turns. */
export const measure = (directory: string, rounds: number): Effect.Effect<ReadonlyArray<Result>, ProcessError> =>
  Effect.gen(function* () {
    const servers = [
      { server: "a full node", kind: "ghostdb", start: Servers.one(scriptIn(directory, "server"), "smallest") },
      { server: "Redis", kind: "redis", start: Servers.redis }
    ]
    const running = yield* Effect.forEach(servers, ({ kind, server, start }) =>
      Effect.gen(function* () {
        const { cpu, port } = yield* start
        const client = yield* script(scriptIn(directory, "records"), [kind, String(port)])
        const run = (task: RecordsTask) =>
          Effect.flatMap(client.ask(task), (answer) => Effect.orDie(Schema.decodeUnknownEffect(Schema.Number)(answer)))
        const turn = Effect.forEach(costs, (task) =>
          Effect.map(Effect.all([cpu, run(task), cpu]), ([before, count, after]) => (after - before) / count)
        )
        yield* run({ task: "fill", count: fillMegabytes })
        // The server's compiler warms up in these turns.
        yield* Effect.replicateEffect(turn, turns)
        return { run, turn, server, rows: labels.map((label) => ({ label, samples: [] as Array<number> })) }
      })
    )
    for (let round = 0; round < rounds; round++) {
      const times = yield* Effect.replicateEffect(Effect.all(running.map(({ turn }) => turn)), turns)
      for (const [server, { rows, run }] of running.entries()) {
        const means = costs.map((_, row) => times.reduce((sum, turn) => sum + (turn[server]?.[row] ?? 0), 0) / turns)
        const figures = [...means, yield* run({ task: "latency" })]
        for (const [row, figure] of figures.entries()) rows[row]?.samples.push(figure)
      }
    }
    return running.map(({ rows, server }) => ({ rows, server }))
  }).pipe(Effect.scoped)

/** The medians of the rounds, in Markdown. */
export const tableOf = (results: ReadonlyArray<Result>): string => {
  const figure = ({ rows }: Result, row: number) =>
    median(rows[row]?.samples ?? []).toLocaleString("en-US", { maximumSignificantDigits: 3 })
  return table([
    ["lists of records, on the server", ...results.map(({ server }) => server)],
    ...labels.map((label, row) => [label, ...results.map((result) => figure(result, row))])
  ])
}
