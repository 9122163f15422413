/** The tables of a near cache at its limits: lists whose tags overrun it, and a large value. */
import { Array as Arr, Effect } from "effect"
import { shown } from "../guide/cells.ts"
import { turnsOf } from "../guide/measure.ts"
import { median, table } from "../report.ts"
import * as Servers from "../servers.ts"
import { started } from "../service/asking.ts"
import { taught } from "../service/caches/taught.ts"
import { ratioOf, sum } from "../service/figures.ts"
import { labelIn, ownBuild } from "../service/plan.ts"
import { redisAdmin } from "../service/redisAdmin.ts"
import { seeded } from "../service/requests.ts"
import type { Cost, Message, Setting } from "./process.ts"

interface Options {
  /** The staged builds, by their names. */
  readonly builds: ReadonlyMap<string, string>
  readonly rounds: number
  /** Whether there are a tenth of the lists and of the small capacity, and the large value has no warm-up. */
  readonly isQuick: boolean
}

const start = Effect.fnUntraced(function* ({ builds }: Options, build: string, label: string, setting: Setting) {
  const { cpu, port } = yield* Servers.redis
  const ask = yield* started<Message>(builds.get(build)!, "limits/process", [String(port), String(setting)])
  return { ask, build, cpu, meter: (yield* redisAdmin(port)).meter, label: labelIn(build, label) }
})

/** Starts each checkout with each setting, whose key is its label. */
const startAll = (options: Options, settings: Readonly<Record<string, Setting>>) =>
  Effect.all(
    [...options.builds.keys()].flatMap((build) =>
      Object.entries(settings).map(([label, setting]) => start(options, build, label, setting))
    ),
    { concurrency: "unbounded" }
  )

export const ofLists = Effect.fnUntraced(function* (options: Options) {
  const count = options.isQuick ? 100 : 1000
  // This has room for a fifth of the lists with their tags.
  const small = 10 * count
  const contenders = yield* startAll(options, {
    "no near cache": "plain",
    [`\`capacity\` of ${shown(small)}`]: small,
    "the guide's near cache": taught.capacity
  })
  const below = seeded()
  const draw = (length: number) => Arr.makeBy(length, () => below(count))
  const toAll = (all: ReadonlyArray<number>, areStored: boolean) =>
    Effect.forEach(Arr.chunksOf(all, 200), (lists) =>
      Effect.forEach(contenders, ({ ask }) => ask({ type: "lists", lists, areStored }), { concurrency: "unbounded" })
    )
  const every = Arr.range(0, count - 1)
  yield* toAll(every, false)
  yield* toAll([...every, ...draw(count)], true)

  const blocks = Arr.makeBy(options.rounds, () => draw(count / 4))
  type Round = Readonly<Record<"sent" | "commands" | "keys" | "micros" | "redis", number>>
  const lines = contenders.map((contender) => ({ ...contender, done: Arr.empty<Round>() }))
  for (const { ask, cpu, done, meter } of turnsOf(lines, options.rounds)) {
    const counted = yield* meter
    const before = yield* cpu
    const { micros, sent } = yield* ask<Cost>({ type: "lists", lists: blocks[done.length]!, areStored: true })
    done.push({ micros, sent: sum(Object.values(sent)), redis: (yield* cpu) - before, ...(yield* counted) })
  }
  const roundsOf = (done: ReadonlyArray<Round>, figure: keyof Round) => done.map((round) => round[figure])
  return table([
    ["a hit with 50 tags", "commands", "with those in scripts", "keys read", "Redis µs", "µs", "÷ no near cache"],
    ...lines.map(({ build, done, label }) => {
      const plain = lines.find((line) => line.build === build)!.done
      return [
        label,
        ...(["sent", "commands", "keys", "redis", "micros"] as const).map((figure) =>
          shown(sum(roundsOf(done, figure)) / blocks.flat().length)
        ),
        done === plain ? "" : ratioOf(roundsOf(done, "micros"), roundsOf(plain, "micros"))
      ]
    })
  ])
}, Effect.scoped)

export const ofLarge = Effect.fnUntraced(function* (options: Options) {
  const contenders = [
    yield* start(options, ownBuild, "ioredis by hand", "ioredis"),
    ...(yield* startAll(options, { "no near cache": "plain", "the guide's near cache": taught.capacity }))
  ]
  const reads = ["the miss", "next read", "second", "third"]
  const unmeasured = options.isQuick ? 0 : 8
  const lines = contenders.map((contender) => ({ ...contender, done: Arr.empty<ReadonlyArray<Cost>>() }))
  for (const { ask, done } of turnsOf(lines, unmeasured + options.rounds)) {
    done.push(yield* ask<ReadonlyArray<Cost>>({ type: "large", reads: reads.length }))
  }
  return table([
    ["460 KB, ms (CPU ms)", ...reads],
    ...lines.map(({ done, label }) => [
      label,
      ...reads.map((_, at) => {
        const of = (figure: "millis" | "micros") => median(done.slice(unmeasured).map((costs) => costs[at]![figure]))
        return `${shown(of("millis"))} (${shown(of("micros") / 1000)})`
      })
    ])
  ])
}, Effect.scoped)
