/** The guide's table of how many reads for each write declared tables need to pay. */
import { Array as Arr, Effect } from "effect"
import { scriptIn } from "../builds.ts"
import type { Round, Task } from "../calls/mixer.ts"
import { script } from "../processes.ts"
import { median, table } from "../report.ts"
import { shown, type Tables } from "./cells.ts"
import { type Options, turnsOf, warmUpCallsOf } from "./measure.ts"
import type { Database } from "./places.ts"

const mixes = [2, 5, 10, 20, 50, 100]

const cached = ["writes wait", "writes do not wait"] as const

/** A round of the usual length then lasts a second, and has several of the outbox's polls. */
const lengthFactor = 12.5

interface Sample {
  readonly service: Task["service"]
  readonly readsForEachWrite: number
  /** The CPU microseconds of a round. */
  readonly PostgreSQL: number
  readonly process: number
}

const generation = Effect.fnUntraced(function* ({ places }: Database, options: Options) {
  const { millis, own, rounds, warmUpMillis } = options
  const running = yield* Effect.forEach(["no cache", ...cached] as const, (service) =>
    Effect.gen(function* () {
      const { meter, place } = yield* places
      const task: Task = { service, place, warmUpCalls: warmUpCallsOf(options), warmUpMillis: 3 * warmUpMillis }
      return { meter, service, mixer: yield* script(scriptIn(own, "calls/mixer"), [JSON.stringify(task)]) }
    })
  )
  yield* Effect.forEach(running, ({ mixer }) => mixer.receive)
  const samples: Array<Sample> = []
  for (const readsForEachWrite of mixes) {
    const round: Round = { readsForEachWrite, millis: lengthFactor * millis }
    for (const { meter, mixer, service } of turnsOf(running, Math.ceil(rounds / 3))) {
      const spent = yield* meter
      const process = Number(yield* mixer.ask(round))
      samples.push({ service, readsForEachWrite, process, PostgreSQL: (yield* spent).postgres })
    }
  }
  return samples
}, Effect.scoped)

export const make = Effect.fnUntraced(function* (database: Database, options: Options) {
  // PostgreSQL's share matters most here, and V8 has no part in it.
  const generations = Math.ceil(options.generations / 2)
  const samples = (yield* Effect.replicateEffect(generation(database, options), generations)).flat()
  const roundsOf = (service: Task["service"], mix: number) =>
    samples.filter((one) => one.service === service && one.readsForEachWrite === mix)
  const lines = (["PostgreSQL", "process"] as const).flatMap((of) =>
    cached.map((service) => [
      `${of}, ${service}`,
      ...mixes.map((mix) =>
        shown(median(Arr.zipWith(roundsOf(service, mix), roundsOf("no cache", mix), (a, b) => a[of] / b[of])))
      )
    ])
  )
  return { ofPage: table([["reads for each write", ...mixes.map(String)], ...lines]), more: [] } satisfies Tables
})
