/**
 * The reads and writes of a drill. Each process keeps writing a busy key, which all keep reading. The next write of
 * such a key hides a lost invalidation, so there are also quiet keys, which are cached beforehand and written once.
 */
import { Effect, Fiber } from "effect"
import { expect } from "vitest"
import { poll } from "../support/until.ts"
import type { History } from "./History.ts"
import type { Process } from "./Process.ts"

const quietKeys = Array.from({ length: 48 }, (_, at) => at)

/** Starts the traffic. A deploy replaces members of `processes`, and the next requests go to the new ones. */
export const start = (processes: ReadonlyArray<Process>, history: History) =>
  Effect.gen(function* () {
    const inEach = <A>(request: (process: Process) => Effect.Effect<A>) =>
      Effect.suspend(() => Effect.forEach(processes, request, { concurrency: "unbounded" }))
    const readEverywhere = (key: number) => inEach((process) => history.read(process, key))

    let nextQuietKey = 0
    let nextNewKey = quietKeys.length
    const busyKeys = processes.map(() => nextNewKey++)
    let isRunning = true
    let isReading = true
    const repeat = (millis: number, step: (turn: number) => Effect.Effect<unknown>) =>
      Effect.gen(function* () {
        for (let turn = 0; isRunning; turn++) {
          yield* step(turn)
          yield* Effect.sleep(millis)
        }
      })
    const writer = (at: number) =>
      repeat(100, () =>
        Effect.map(history.write(processes[at]!, busyKeys[at]!), (isConfirmed) => {
          if (!isConfirmed) busyKeys[at] = nextNewKey++
        })
      )
    const reader = (at: number, keyOf: (turn: number) => number) =>
      repeat(30, (turn) => (isReading ? history.read(processes[at]!, keyOf(turn)) : Effect.void))
    const callers = processes.flatMap((_, at) => [
      writer(at),
      reader(at, (turn) => busyKeys[turn % busyKeys.length]!),
      reader(at, (turn) => turn % (nextQuietKey + 1))
    ])
    const running = yield* Effect.forkScoped(Effect.all(callers, { concurrency: "unbounded" }))

    const writeQuietKey = (process: Process) =>
      Effect.gen(function* () {
        const key = quietKeys[nextQuietKey++] ?? expect.fail("the incident needs more quiet keys")
        yield* history.write(process, key)
        yield* readEverywhere(key)
      })
    const round = inEach((process) => Effect.all([writeQuietKey(process), writeQuietKey(process)], { concurrency: 2 }))

    /** The first round meets what has changed. In the second, `hold` ms or more later, the processes know of it. */
    const serve = (hold = 0) =>
      Effect.gen(function* () {
        const before = history.reads.length + history.failures.length
        yield* Effect.all([round, Effect.sleep(hold)], { concurrency: 2 })
        yield* round
        const answered = Effect.sync(() => history.reads.length + history.failures.length - before)
        yield* poll(answered, (count) => count >= 100, "the processes answer 100 requests")
      })

    const writeSteadily = (seconds: number) =>
      inEach((process) => {
        const write = (turn: number) => Effect.delay(history.write(process, nextNewKey++), 100 * turn)
        const writes = Array.from({ length: 10 * seconds }, (_, turn) => write(turn))
        return Effect.all(writes, { concurrency: "unbounded" })
      })

    const sweep = (process: Process, keys: ReadonlyArray<number>) =>
      Effect.gen(function* () {
        const counters = Effect.all({ loads: process.get("loads"), nearHits: process.get("nearHits") })
        const before = yield* counters
        yield* Effect.forEach(keys, (key) => history.read(process, key), { concurrency: 3 })
        const after = yield* counters
        return { loads: after.loads - before.loads, nearHits: after.nearHits - before.nearHits }
      })

    /** Waits until each process serves all quiet keys from memory. The writers go on, but other readers would load. */
    const untilCached = Effect.gen(function* () {
      yield* inEach(({ get, name }) => poll(get("deadNodes"), (dead) => dead === 0, `${name} uses all nodes`))
      isReading = false
      yield* inEach((process) =>
        poll(
          sweep(process, quietKeys),
          ({ loads, nearHits }) => loads === 0 && nearHits >= quietKeys.length,
          `${process.name} serves ${quietKeys.length} keys from memory`
        )
      )
      isReading = true
    })

    /** Waits until a write of each process succeeds, and all read its value at once. */
    const untilWritable = inEach((process) => {
      const attempt = Effect.gen(function* () {
        const key = nextNewKey++
        yield* readEverywhere(key)
        return (yield* history.write(process, key)) && (yield* readEverywhere(key)).every((version) => version === 1)
      })
      return poll(attempt, Boolean, `all processes read what ${process.name} writes`)
    })

    /** Ends the traffic once its requests are answered. */
    const stop = Effect.suspend(() => {
      isRunning = false
      return Fiber.join(running)
    })

    return { readEverywhere, serve, stop, untilCached, untilWritable, writeSteadily }
  })
