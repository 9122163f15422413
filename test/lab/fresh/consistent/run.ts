/**
 * The mode `consistent`. Two writers tell four readers of each write. Two readers have a consistent near cache. One has
 * an ordinary near cache, and must get old values. One has none, and shows what a failover does by itself.
 */
import { type ChildProcess, fork } from "node:child_process"
import { once } from "node:events"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { Console, Effect, Fiber, type Scope } from "effect"
import { folderOf } from "../../../support/releasedCode.ts"
import * as Random from "../../simulation/Random.ts"
import type { Episode } from "../groups.ts"
import { changingNodes, type Place, places, type Start } from "../places.ts"
import { type bundler, children, folder, root } from "../processes.ts"
import { keys, now } from "./application.ts"
import { disturbancesOf } from "./disturbances.ts"
import type * as Reader from "./reader.ts"
import { Verdict } from "./Verdict.ts"
import type * as Writer from "./writer.ts"

export interface Options {
  /** For how long the readers are disturbed on each kind of servers, before any failover. */
  readonly seconds: number
  readonly seed: number
  readonly pace: number
  readonly only: ReadonlyArray<string> | undefined
  /** The package of the second writer, if that is not the sources. */
  readonly beside: string | undefined
  readonly bundle: ReturnType<typeof bundler>
}

/**
 * An episode of the servers, how often it comes, and for how many milliseconds after it the specification excuses an
 * old read. Without that time, it excuses none during the episode either.
 */
type Failover = readonly [episode: string, times: number, excused?: number]

/** V25 and V29 apply after a failover of Redis, and V20 until all processes have read a new nodes file. */
const afterFailover = 5000
const afterNewList = 1000

const startOf = (mode: string): Start => places[mode]![1]

/** Each kind of servers, and what starts them. A Cluster's planned failover loses nothing, and has no excuse. */
const servers: Readonly<Record<string, readonly [Start, ...Array<Failover>]>> = {
  nodes: [startOf("nodes")],
  "changing-nodes": [
    changingNodes,
    ["stalled", 2],
    ["frozen", 2],
    ["restarted", 2],
    ["killed", 2],
    ["added", 2, afterNewList]
  ],
  redis: [startOf("redis")],
  cluster: [startOf("shards"), ["planned", 6], ["kill", 2, afterFailover]],
  sentinel: [startOf("sentinels"), ["planned", 4, afterFailover], ["kill", 2, afterFailover]]
}

const kinds: ReadonlyArray<Reader.Kind> = ["consistent", "consistent", "ordinary", "none"]

/** A failover is counted until so many milliseconds after the servers serve all keys again. */
const aftermath = 2000

const extraRounds = 20

const ended = "a process has ended"

const on = Effect.fnUntraced(function* (
  name: string,
  { beside, bundle, pace, seconds, seed }: Options
): Effect.fn.Return<boolean, unknown, Scope.Scope> {
  const [startServers, ...failovers] = servers[name]!
  const dir = yield* folder
  const { cache, episodes }: Place = yield* startServers(dir, Random.make(seed, "faults"))
  const source = join(dir, "source")
  writeFileSync(source, new Uint32Array(keys.length))
  const [reader, writer] = yield* Effect.forEach(["reader", "writer"], (program) =>
    Effect.promise(() => bundle(dir, root, program, `consistent/${program}.ts`))
  )
  const other =
    beside === undefined
      ? writer
      : yield* Effect.promise(() => bundle(dir, folderOf(beside), "other", "consistent/writer.ts"))
  const all = yield* children
  const start = (program: string, work: Reader.Work | Writer.Work) => {
    const child = fork(program, [JSON.stringify(work)], { execArgv: [] })
    all.add(child)
    return child
  }
  /** A process that has ended sends nothing more, so that is a defect. */
  const firstMessage = (child: ChildProcess) =>
    Effect.promise(() => Promise.race([once(child, "message"), once(child, "exit").then(() => Promise.reject(ended))]))

  const verdict = new Verdict()
  const readers = kinds.map((kind, at) =>
    start(reader!, { cache, source, kind, seed: seed + at }).on("message", (report: Reader.Report | number) => {
      if (typeof report === "object") verdict.reports[kind].push(report)
    })
  )
  const atOnce = { concurrency: "unbounded" } as const
  const ports = (yield* Effect.forEach(readers, firstMessage, atOnce)).map(([port]) => Number(port))
  const writes = { returned: 0, failed: 0 }
  const writers = [writer, other].map((program, me) =>
    start(program!, { cache, source, seed, pace, me, readers: ports }).on(
      "message",
      (outcome: Writer.Outcome) => writes[outcome]++
    )
  )
  yield* Effect.forEach(writers, firstMessage, atOnce)
  // The processes warm up, and the near caches fill.
  yield* Effect.repeat(Effect.sleep("100 millis"), { until: () => writes.returned >= 50, times: 300 })

  const disturbances = disturbancesOf(readers, Random.make(seed, "disturbances"))
  type Disturbance = keyof typeof disturbances
  /** Gives the times at which the work began and ended. */
  const during = Effect.fnUntraced(function* (disturbance: Disturbance, work: Episode["run"]) {
    const [from, fiber] = [now(), yield* Effect.forkChild(Effect.forever(disturbances[disturbance]))]
    yield* Effect.andThen(work, Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber)))
    return { from, until: now() }
  })
  const disturb = Effect.fnUntraced(function* (name: Disturbance) {
    const share = (1000 * seconds) / Object.keys(disturbances).length
    verdict.phases.push({ name, ...(yield* during(name, Effect.sleep(share))) })
  })
  const failOver = Effect.fnUntraced(function* ([episode, , excused]: Failover, round: number) {
    const { heal = Effect.void, run } = episodes!.find(({ name }) => name === episode)!
    yield* Effect.sleep("3 seconds")
    const times = yield* during(round % 2 === 0 ? "calm" : "slow channel", Effect.andThen(run, Effect.sleep(aftermath)))
    const excusesUntil = excused === undefined ? times.from : times.until - aftermath + excused
    verdict.phases.push({ name: `failover (${episode})`, ...times, excusesUntil })
    yield* heal
  })
  /** On a slow machine, a run needs more rounds before it proves anything. */
  const whileBlind = Effect.fnUntraced(function* (act: (round: number) => Episode["run"]) {
    for (let round = 0; round < extraRounds && verdict.blindness !== undefined; round++) yield* act(round)
  })

  yield* Effect.forEach(Object.keys(disturbances) as Array<Disturbance>, disturb)
  yield* whileBlind(() => disturb("slow channel"))
  for (const failover of failovers) for (let round = 0; round < failover[1]; round++) yield* failOver(failover, round)
  if (failovers.length > 0) yield* whileBlind((round) => failOver(failovers[0]!, round))
  // The reads that are still running come into the last reports.
  yield* Effect.sleep("1 second")

  const hasEnded = [...all].some(({ exitCode, signalCode }) => exitCode !== null || signalCode !== null)
  const faults = [...verdict.faults(), ...(hasEnded ? [ended] : [])]
  const lines = [...new Set(verdict.phases.map(({ name }) => name))].flatMap((name) => {
    const phases = verdict.phases.filter((phase) => phase.name === name)
    return [`  ${name}${phases.length > 1 ? `, ${phases.length} times` : ""}`, ...verdict.lines(phases)]
  })
  const total = `  in all, with ${writes.returned} writes that returned and ${writes.failed} that failed`
  yield* Console.log([name, ...lines, total, ...verdict.lines(), ...faults].join("\n"))
  return faults.length === 0
})

export const run = (options: Options): Effect.Effect<void, unknown> =>
  Effect.gen(function* () {
    const names = options.only ?? Object.keys(servers)
    if (names.some((name) => !(name in servers)))
      return yield* Effect.die(new Error(`--only takes ${Object.keys(servers).join(", ")}`))
    for (const name of names) if (!(yield* Effect.scoped(on(name, options)))) process.exitCode = 1
  })
