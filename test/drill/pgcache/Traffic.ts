/**
 * The reads and writes of the drill, with their judge. Each process and `psql` keep writing a busy key, which all keep
 * reading. The next write of such a key hides a missed one, so there are also quiet keys, which are written once.
 */
import { Effect, Fiber } from "effect"
import { expect } from "vitest"
import { describe, Judge, type Seen } from "../../lab/fresh/judge.ts"
import * as Postgres from "../../support/postgres.ts"
import { poll } from "../../support/until.ts"
import type { Process } from "../Process.ts"
import type { Route } from "./service.ts"
import { orgs, raise } from "./todos.ts"

const quietKeys = Array.from({ length: 24 }, (_, at) => at)
const busyKeys = [90, 91, 92]
const sharedKey = 99

/** The requests that began and ended while the database had one history. A failover or a restore begins another. */
class Timeline {
  readonly lost: ReadonlySet<number>
  readonly reads: Array<Seen> = []
  readonly writes: Array<Seen> = []

  /** `lost` has the versions that were committed in an earlier history, and are not in this one. */
  constructor(lost: ReadonlySet<number> = new Set()) {
    this.lost = lost
  }

  wrongReads(): ReadonlyArray<string> {
    const judge = new Judge()
    judge.add({ reads: this.reads, writes: this.writes, failed: [] })
    const ofLost = this.reads.filter(([, version]) => this.lost.has(version))
    return [
      ...judge.old().map(describe),
      ...ofLost.map(([, version, , at, by]) => `${by} got the lost version ${version} at ${at}`)
    ]
  }
}

/** Starts the traffic. `url` gives the address of the present primary, which `psql` reaches past any proxy. */
export const start = (processes: ReadonlyArray<Process<Route>>, url: () => string) =>
  Effect.gen(function* () {
    const timelines = [new Timeline()]
    let timeline = timelines[0]!
    const failures: Array<{ readonly at: number; readonly error: string }> = []
    const counts = { begun: 0, ended: 0 }
    let [writes, nextQuietKey, isRunning, isReading] = [0, 0, true, true]

    const read = ({ ask, name }: Process<Route>, key: number) =>
      Effect.gen(function* () {
        const [began, own] = [performance.now(), timeline]
        counts.begun++
        const answer = yield* ask("read", key)
        counts.ended++
        if ("error" in answer) failures.push({ at: performance.now(), error: answer.error })
        else if (own === timeline) own.reads.push([key, answer.value, "a read", began, name])
      })

    const psql = (version: number) =>
      Effect.matchCause(Postgres.client("psql", "-X", url(), "-c", raise(version)), {
        onFailure: (cause) => ({ error: `${cause}` }),
        onSuccess: () => ({ value: version })
      })

    /** Writes in a process, or else by `psql`, and says whether that has succeeded. */
    const write = (process: Process<Route> | undefined, key: number) =>
      Effect.gen(function* () {
        const [version, own] = [orgs * ++writes + key, timeline]
        const answer = yield* process?.ask("write", version) ?? psql(version)
        if ("error" in answer) failures.push({ at: performance.now(), error: answer.error })
        else if (own === timeline) own.writes.push([key, version, "write", performance.now(), process?.name ?? "psql"])
        return !("error" in answer)
      })

    const inEach = <A>(request: (process: Process<Route>) => Effect.Effect<A>) =>
      Effect.suspend(() => Effect.forEach(processes, request, { concurrency: "unbounded" }))
    const repeat = (millis: number, step: (turn: number) => Effect.Effect<unknown>) =>
      Effect.gen(function* () {
        for (let turn = 0; isRunning; turn++) yield* Effect.andThen(step(turn), Effect.sleep(millis))
      })
    const reader = (at: number, keys: ReadonlyArray<number>) =>
      repeat(20, (turn) => (isReading ? read(processes[at]!, keys[turn % keys.length]!) : Effect.void))
    const callers = [
      ...busyKeys.map((key, at) => repeat(150, () => write(processes[at], key))),
      ...processes.flatMap((_, at) => [reader(at, busyKeys), reader(at, quietKeys)])
    ]
    const running = yield* Effect.forkScoped(Effect.all(callers, { concurrency: "unbounded" }))

    /** Reads all quiet keys in each process, so many at a time. */
    const sweep = (concurrency = 4) =>
      inEach((process) => Effect.forEach(quietKeys, (key) => read(process, key), { concurrency }))

    /** Writes the next quiet key. */
    const change = (process?: Process<Route>) =>
      Effect.suspend(() => write(process, quietKeys[nextQuietKey++] ?? expect.fail("the row needs more quiet keys")))

    /** Lets each process and `psql` write a quiet key, and then reads all of them. */
    const serve = Effect.all([inEach(change), change(), sweep()])

    /** Waits until no process loads a quiet key. The writers go on, but other readers would load. */
    const untilCached = Effect.gen(function* () {
      isReading = false
      const loads = Effect.map(
        inEach(({ get }) => get("loads")),
        String
      )
      const attempt = Effect.all([loads, sweep(), loads])
      yield* poll(attempt, ([before, , after]) => before === after, "each process serves from memory")
      isReading = true
    })

    /** Waits until each process has served a value that the other has loaded after a write by `psql`. */
    const untilShared = Effect.forEach([0, 1], (at) => {
      const attempt = Effect.gen(function* () {
        const [loader, user] = [processes[at]!, processes[1 - at]!]
        yield* Effect.andThen(write(undefined, sharedKey), read(loader, sharedKey))
        const sharedHits = user.get("sharedHitsOf", sharedKey)
        const [before, , after] = yield* Effect.all([sharedHits, read(user, sharedKey), sharedHits])
        return after > before
      })
      return poll(attempt, Boolean, "a process uses the other's load")
    })

    /**
     * Runs an effect that takes the database back in time, and gives the versions that are left. No read is judged
     * that overlaps it.
     */
    const rewind = <E, R>(effect: Effect.Effect<ReadonlyArray<number>, E, R>) =>
      Effect.gen(function* () {
        const written = timeline.writes
        timeline = new Timeline()
        const left = new Map((yield* effect).map((version) => [version % orgs, version]))
        const lost = written.flatMap(([key, version]) => (version > (left.get(key) ?? 0) ? version : []))
        expect(
          lost.filter((version) => quietKeys.includes(version % orgs)),
          "the lost commits"
        ).not.toEqual([])
        timeline = new Timeline(new Set(lost))
        timelines.push(timeline)
        for (const [key, version] of left) timeline.writes.push([key, version, "write", performance.now(), "the past"])
      })

    /** Ends the traffic once its requests are answered, and judges it. */
    const stop = Effect.gen(function* () {
      isRunning = false
      yield* Fiber.join(running)
      return {
        wrongReads: timelines.flatMap((one) => one.wrongReads()),
        reads: timelines.flatMap(({ reads }) => reads).length,
        writes: timelines.flatMap(({ writes }) => writes.filter(([, , , , by]) => by !== "the past")).length
      }
    })

    const untilWritable = inEach((process) => poll(write(process, sharedKey), Boolean, `${process.name} writes`))
    return { change, counts, failures, rewind, serve, stop, sweep, untilCached, untilShared, untilWritable }
  })

export type Traffic = Effect.Success<ReturnType<typeof start>>
