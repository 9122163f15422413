/** Measures a row of calls: its contenders have a process each, and take turns. */
import { Array as Arr, Effect, Schema } from "effect"
import { scriptIn } from "../builds.ts"
import type { Calls, Message, Task } from "../calls/caller.ts"
import { type Script, script } from "../processes.ts"
import { median } from "../report.ts"
import type { Places } from "./places.ts"

export interface Options {
  /** The staged build. */
  readonly own: string
  /** Another one, which this package's rows are compared with. */
  readonly against: string | undefined
  /** Each row gets new processes this often, because V8 makes one in several a quarter slower than the others. */
  readonly generations: number
  readonly rounds: number
  /** The CPU time of a round, and the least of a warm-up, in milliseconds. See also {@link warmUpCallsOf}. */
  readonly millis: number
  readonly warmUpMillis: number
  /** Whether the rounds are repeated with one caller. */
  readonly isAlsoAlone?: boolean
}

/** One process of a row. */
export interface Contender {
  readonly name: string
  /** The staged build. */
  readonly from: string
  readonly calls: Calls
  readonly nodeArgs?: ReadonlyArray<string>
}

/** What a call has cost one process. */
export interface Generation {
  /** CPU microseconds of the process and of the servers, in each round. */
  readonly micros: ReadonlyArray<number>
  readonly redis: ReadonlyArray<number>
  readonly postgres: ReadonlyArray<number>
  /** The process's CPU microseconds in the rounds with one caller. */
  readonly alone: ReadonlyArray<number>
  /** The milliseconds of a single call, if it reads PostgreSQL, and those with delayed replies. */
  readonly latency: ReadonlyArray<number>
  readonly delayed: ReadonlyArray<number>
  /** Its round trips to Redis. */
  readonly trips: ReadonlyArray<number>
}

export interface Result {
  readonly name: string
  readonly generations: ReadonlyArray<Generation>
}

/** What a read of PostgreSQL is compared with. To save time, it takes part only in the first half of the generations. */
const isOtherReader = (calls: Calls) => "reader" in calls && calls.reader !== "effect-ghostdb"

/**
 * The least number of calls in a warm-up, which is 24,000 with the usual options. V8 optimizes a function by how often
 * it has run, so a hit gets cheaper during its first 13,000 calls and a miss during its first 20,000, however long they
 * take.
 */
export const warmUpCallsOf = ({ warmUpMillis }: Options): number => 16 * warmUpMillis

/** Nearly all the time of a list or a nested batch goes into code that runs for each item, so it needs fewer calls. */
const warmUpShareOf = ({ row }: Calls) =>
  "shape" in row ? (row.shape === "list" ? 0.1 : 1 / (row.nestedBatch ?? 1)) : 1

const ask = <A>(from: Script, message: Message, answer: Schema.Codec<A>) =>
  Effect.map(from.ask(message), Schema.decodeUnknownSync(answer))

/** The turns of so many rounds. The order alternates, so that no process always runs after the same other one. */
export const turnsOf = <A>(running: ReadonlyArray<A>, rounds: number): Array<A> =>
  Arr.makeBy(rounds, (round) => (round % 2 === 0 ? running : Arr.reverse(running))).flat()

const none = Arr.empty<number>

/** Measures one generation of a row's processes. */
const generation = Effect.fnUntraced(function* (
  contenders: ReadonlyArray<Contender>,
  places: Places,
  options: Options
) {
  const { isAlsoAlone, millis, rounds, warmUpMillis } = options
  const running = yield* Effect.forEach(contenders, ({ calls, from, name, nodeArgs }) =>
    Effect.gen(function* () {
      const { meter, place } = yield* places
      const warmUpCalls = warmUpCallsOf(options) * warmUpShareOf(calls)
      const task: Task = { ...calls, place, millis, warmUpCalls, warmUpMillis }
      const process = yield* script(scriptIn(from, "calls/caller"), [JSON.stringify(task)], nodeArgs)
      const samples = { micros: none(), redis: none(), postgres: none(), alone: none() }
      return { calls, meter, name, process, samples }
    })
  )
  yield* Effect.forEach(running, ({ process }) => process.receive)
  // Nothing is measured meanwhile, so the processes warm up at the same time.
  const warmUp = Effect.forEach(
    running,
    ({ process }) => Effect.repeat(ask(process, "warm", Schema.Boolean), { until: (isWarm) => isWarm }),
    { concurrency: "unbounded" }
  )
  yield* warmUp
  for (const { meter, process, samples } of turnsOf(running, rounds)) {
    const count = yield* ask(process, "prepare", Schema.Number)
    const spent = yield* meter
    samples.micros.push(yield* ask(process, "round", Schema.Number))
    const { postgres, redis } = yield* spent
    samples.redis.push(redis / count)
    samples.postgres.push(postgres / count)
  }
  if (isAlsoAlone) {
    yield* Effect.forEach(running, ({ process }) => ask(process, "alone", Schema.Number))
    yield* warmUp
    for (const { process, samples } of turnsOf(running, rounds)) {
      yield* ask(process, "prepare", Schema.Number)
      samples.alone.push(yield* ask(process, "round", Schema.Number))
    }
  }
  return yield* Effect.forEach(running, ({ calls, name, process, samples }) =>
    Effect.gen(function* () {
      const latency = "reader" in calls ? [yield* ask(process, "latency", Schema.Number)] : []
      const [delayed, trips] = yield* ask(process, "delayed", Schema.Tuple([Schema.Number, Schema.Number]))
      return [name, { ...samples, latency, delayed: [delayed], trips: [trips] }] as const
    })
  )
}, Effect.scoped)

/** The generations of each contender. */
export const measure = Effect.fnUntraced(function* (
  contenders: Arr.NonEmptyReadonlyArray<Contender>,
  places: Places,
  options: Options
) {
  const all: Array<readonly [string, Generation]> = []
  for (let at = 0; at < options.generations; at++) {
    const taking = contenders.filter(({ calls }) => at < options.generations / 2 || !isOtherReader(calls))
    all.push(...(yield* generation(taking, places, options)))
  }
  return Arr.map(
    contenders,
    ({ name }): Result => ({ name, generations: all.flatMap(([of, one]) => (of === name ? [one] : [])) })
  )
})

/** The results of a row: this package's, the other checkout's, and those of the other libraries. */
export interface Measured {
  readonly row: Calls["row"]
  readonly own: Result
  readonly other: Result | undefined
  readonly beside: ReadonlyArray<Result>
}

/** Measures this package's calls beside those of the other checkout, and of other libraries by their names. */
export const measureRow = Effect.fnUntraced(function* (
  calls: Calls,
  libraries: ReadonlyArray<readonly [string, Calls]>,
  places: Places,
  options: Options
) {
  const [own, ...rest] = yield* measure(
    [
      { name: "effect-ghostdb", from: options.own, calls },
      ...Arr.fromNullishOr(options.against).map((from) => ({ name: "the other checkout", from, calls })),
      ...libraries.map(([name, calls]) => ({ name, from: options.own, calls }))
    ],
    places,
    options
  )
  const other = options.against === undefined ? undefined : rest.shift()
  return { row: calls.row, own, other, beside: rest } satisfies Measured
})

/** The median of all generations. */
export const figureOf = ({ generations }: Result, figure: keyof Generation): number =>
  median(generations.flatMap((generation) => generation[figure]))

/** For each generation, the ratio within each of its rounds. */
export const ratiosOf = (one: Result, other: Result, figure: keyof Generation): Array<Array<number>> =>
  Arr.zipWith(one.generations, other.generations, (a, b) => Arr.zipWith(a[figure], b[figure], (a, b) => a / b))
