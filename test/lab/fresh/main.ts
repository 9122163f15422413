/**
 * Does a read ever get what a finished write had replaced, in any process? `npm run lab -- fresh MODE`; without a mode
 * it lists them.
 *
 *   --seconds N     how long, default 40; `shards` and `sentinels` run until each of their troubles has come
 *   --only NAME,…   only these of those troubles, or for `consistent` of `nodes`, `changing-nodes`, `redis`, `cluster`
 *                   and `sentinel`
 *   --seed N        of what the processes do, default 1
 *   --pace N        the share of the usual reads and writes in a second, default 1
 *   --beside ROOT   every second process uses the checkout in this folder, or `0.13.0`, the previous release
 *   --instead ROOT  all of them do, to compare the loads
 *   --audit KIND    audits every hit: `correct` must raise no alarm, and `forgetful`, which leaves one write in a hundred
 *                   without its invalidation, must raise alarms for those keys alone
 *   --without PART  with a part of `parts.ts` switched off, which must give old reads
 *
 * Exits with 1 if a read was too old, if an entry was lost for nothing, or if a command failed without a fault or
 * without naming one. `shards` and `sentinels` also fail if a hit rate is not back within ten seconds after a trouble, or
 * if 5 % of the reads are slow while a shard is away. `consistent` has processes and a judge of its own, in the folder of
 * that name. It takes `--beside` for one writer, and ignores `--instead` and `--audit`.
 */

import { fork } from "node:child_process"
import { once } from "node:events"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { setTimeout as sleep } from "node:timers/promises"
import { parseArgs } from "node:util"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect, Fiber } from "effect"
import { folderOf } from "../../support/releasedCode.ts"
import * as Random from "../simulation/Random.ts"
import * as Alarms from "./alarms.ts"
import * as Consistent from "./consistent/run.ts"
import { describe, Judge, type Old, type Seen, unexplained } from "./judge.ts"
import { type Place, places } from "./places.ts"
import { bundler, children, folder, root } from "./processes.ts"
import { Recovery } from "./recovery.ts"
import type { Report, Work } from "./user.ts"
import { isComparable, keyCount } from "./ways.ts"

const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: {
    seconds: { type: "string", default: "40" },
    audit: { type: "string" },
    only: { type: "string" },
    seed: { type: "string", default: "1" },
    pace: { type: "string", default: "1" },
    instead: { type: "string" },
    without: { type: "string" },
    beside: { type: "string" }
  }
})
const [mode = ""] = positionals
const [seconds, seed, pace] = [Number(values.seconds), Number(values.seed), Number(values.pace)]
const audit = Alarms.auditOf(values.audit)
const release = values.instead ?? values.beside

const processes = 5

const runsOther = (me: number) => values.instead !== undefined || (release !== undefined && me % 2 === 1)

/** The longest life of a process, in seconds: one that begins knows nothing of what others have written. */
const lifetime = 60 / pace

const bundle = bundler(values.without)

/** Holds the versions. A load takes up to 80 ms, and reads the version at some moment of it. */
const source = (random: Random.Random) =>
  Effect.gen(function* () {
    const versions = new Array<number>(keyCount).fill(0)
    const counts = { loads: 0 }
    const server = createServer(async ({ method, url }, response) => {
      const key = Number(url?.slice(1))
      if (method === "POST") return response.end(`${++versions[key]!}`)
      if (isComparable(key)) counts.loads++
      const takes = random.between(1, 80)
      const before = random.between(0, takes)
      await sleep(before)
      const version = versions[key]
      await sleep(takes - before)
      response.end(`${version}`)
    })
    server.keepAliveTimeout = 600_000
    yield* Effect.acquireRelease(
      Effect.promise(() => once(server.listen(0, "127.0.0.1"), "listening")),
      () =>
        Effect.sync(() => {
          server.close()
          server.closeAllConnections()
        })
    )
    return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, counts }
  })

/** Old reads of one kind. */
class Tally {
  count = 0
  private oldest = 0

  add({ age }: Old): void {
    this.count++
    this.oldest = Math.max(this.oldest, age)
  }

  toString(): string {
    return this.count === 0 ? "0" : `${this.count} (by up to ${Math.ceil(this.oldest)} ms)`
  }
}

const hasFaults = ({ episodes, trouble }: Place) => trouble !== undefined || episodes !== undefined

/** How many findings of a kind are printed. */
const shown = 100

class Verdict {
  private readonly place: Place
  private readonly recovery: Recovery
  readonly old = new Tally()
  errors = 0
  /** How many commands have failed for each reason. */
  readonly reasons = new Map<string, number>()
  private readonly withinBound = new Tally()
  private readonly whileLost = new Tally()
  private reads = 0
  private comparable = 0
  private writes = 0

  constructor(place: Place, recovery: Recovery) {
    this.place = place
    this.recovery = recovery
  }

  count({ errors, reads, writes }: Report): void {
    this.reads += reads.length
    this.comparable += reads.filter(([key]) => isComparable(key)).length
    this.writes += writes.length
    this.errors += errors.length
    for (const error of errors) this.reasons.set(error, (this.reasons.get(error) ?? 0) + 1)
  }

  /** Why commands have failed, the most frequent reason first. */
  failures(): ReadonlyArray<string> {
    return [...this.reasons].sort(([, a], [, b]) => b - a).map(([reason, count]) => `  ${count} failed: ${reason}`)
  }

  add(all: ReadonlyArray<Old>): void {
    for (const one of all) {
      if (this.place.excuses?.(one) === true) this.withinBound.add(one)
      else if (this.recovery.excuses(one)) this.whileLost.add(one)
      else {
        this.old.add(one)
        if (this.old.count <= shown) console.log(`  ${describe(one)}`)
      }
    }
  }

  summary(loads: number): string {
    return [
      `${this.old} of ${this.reads} reads were old`,
      ...(this.place.excuses === undefined ? [] : [`${this.withinBound} within the bound`]),
      ...(this.place.episodes === undefined ? [] : [`${this.whileLost} while writes may have been lost`]),
      `${this.writes} writes`,
      `${this.errors} errors`,
      `${((1000 * loads) / this.comparable).toFixed(1)} loads for 1,000 reads`
    ].join("; ")
  }
}

/** Prints what the audits of a run have found, and says whether that is right. */
const judgeAudits = (audit: Alarms.Audit, reports: ReadonlyArray<Report>): boolean => {
  const changesOf = (all: ReadonlyArray<Seen>, invalidation: Alarms.Change["invalidation"]) =>
    all.map(([key, , , at]) => ({ key, at, invalidation }))
  const changes = reports.flatMap(({ failed, forgotten, writes }) => [
    ...changesOf(writes, "sent"),
    ...changesOf(failed, "failed"),
    ...changesOf(forgotten, "forgotten")
  ])
  const alarms = reports.flatMap(({ alarms }) => alarms)
  const audited = reports.reduce((sum, { audited }) => sum + audited, 0)
  return Alarms.report(audit, audited, Alarms.judge(alarms, changes))
}

const run = (start: (typeof places)[string][1]) =>
  Effect.gen(function* () {
    const dir = yield* folder
    const own = yield* Effect.promise(() => bundle(dir, root, "user"))
    const other = release === undefined ? own : yield* Effect.promise(() => bundle(dir, folderOf(release), "other"))
    const { counts, url } = yield* source(Random.make(seed, "source"))
    const place: Place = yield* start(dir, Random.make(seed, "faults"))
    const all = yield* children
    const judge = new Judge()
    const recovery = new Recovery()
    const verdict = new Verdict(place, recovery)
    const reports: Array<Report> = []
    const episodes = place.episodes?.filter(({ name }) => values.only?.split(",").includes(name) ?? true)
    const end = performance.now() + (episodes === undefined ? seconds : 3600) * 1000
    const live = (me: number, random: Random.Random) =>
      Effect.gen(function* () {
        const left = (end - performance.now()) / 1000
        const work: Work = {
          cache: place.hasNear?.(me) === true ? { ...place.cache, isNear: true } : place.cache,
          source: url,
          seed: random.int(0, 2 ** 31),
          me,
          processes,
          pace,
          hasJobs: place.hasJobs === true,
          // Flushes would end most entries before an audit could raise an alarm.
          flushes: place.lost === undefined && audit === undefined,
          audit,
          // A process that ends takes the repair of its writes with it, and its near cache.
          seconds: episodes === undefined ? Math.min(left, random.between(lifetime / 6, lifetime)) : left
        }
        const child = fork(runsOther(me) ? other : own, [JSON.stringify(work)], {
          serialization: "advanced",
          execArgv: [],
          env: { ...process.env, FRESH_AUDIT: audit }
        })
        all.add(child)
        child.on("message", (report: Report) => {
          verdict.count(report)
          judge.add(report)
          if (audit !== undefined) reports.push(report)
          if (episodes !== undefined) recovery.add(report)
        })
        const [code] = yield* Effect.promise(() => once(child, "exit"))
        all.delete(child)
        if (code !== 0) return yield* Effect.die(new Error(`a process has ended with ${code}`))
      })
    const lives = Effect.forEach(
      Array.from({ length: processes }, (_, me) => me),
      (me) =>
        Effect.repeat(live(me, Random.make(seed, `lives ${me}`)), { while: () => end - performance.now() > 1000 }),
      { concurrency: "unbounded", discard: true }
    )
    let faults = 0
    const trouble = Effect.delay(
      Effect.map(place.trouble ?? Effect.never, () => faults++),
      1000 / pace
    )
    const troubles = yield* Effect.forkScoped(
      episodes === undefined
        ? Effect.forever(trouble)
        : Effect.map(recovery.run(episodes), () => (faults = episodes.length))
    )
    const print = Effect.suspend(() => Console.log(`${mode}: ${verdict.summary(counts.loads)}; ${faults} faults`))
    yield* Effect.forkScoped(Effect.forever(Effect.delay(print, "5 minutes")))
    // What was written a while ago is known by now.
    const judging = yield* Effect.forkChild(
      Effect.forever(
        Effect.delay(
          Effect.sync(() => verdict.add(judge.old(Number(process.hrtime.bigint() / 1_000_000n) - 10_000))),
          "5 seconds"
        )
      )
    )
    yield* Effect.raceFirst(lives, Fiber.join(troubles))
    yield* Fiber.interrupt(judging)
    verdict.add(judge.old())
    yield* Effect.forEach([...verdict.failures(), ...recovery.misses.map((miss) => `  ${miss}`)], (line) =>
      Console.log(line)
    )
    yield* print
    if (audit !== undefined && !judgeAudits(audit, reports)) process.exitCode = 1
    yield* Fiber.interrupt(troubles)
    const lost = yield* place.lost ?? Effect.succeed(0)
    if (place.lost !== undefined) yield* Console.log(`  ${lost} entries that nobody replaced are missing`)
    const isUnexplained = [...verdict.reasons.keys()].some(
      (reason) => !hasFaults(place) || reason.startsWith(unexplained)
    )
    if (verdict.old.count > 0 || lost > 0 || isUnexplained || recovery.misses.length > 0) process.exitCode = 1
  }).pipe(Effect.scoped)

const place = places[mode]
if (mode === "consistent") {
  NodeRuntime.runMain(
    Consistent.run({ beside: values.beside, bundle, only: values.only?.split(","), pace, seconds, seed })
  )
} else if (place !== undefined) {
  NodeRuntime.runMain(run(place[1]))
} else {
  for (const [name, [about]] of Object.entries(places)) console.log(`${name.padEnd(10)} ${about}`)
  console.log("consistent consistent near caches, whose readers are told of each write and read at once")
  if (mode !== "") process.exitCode = 2
}
