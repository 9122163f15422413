/**
 * Is the cache as useful as before after each trouble? `npm run lab -- soak-paced` runs programs on three nodes and on
 * Redis, side by side. Each minute but the first two begins with a trouble, and its last seconds are calm.
 *
 *   --minutes N  how long, default 30
 *   --pace N     reads in a second by each program, default 50
 *   --busy N     processes that keep the machine busy, default one for each core
 *
 * Exits with 1 if a read was too old, if the hit rate did not return, or if a heap did not level off.
 */
import { type ChildProcess, fork, spawn } from "node:child_process"
import { once } from "node:events"
import { mkdirSync, mkdtempSync, rmSync } from "node:fs"
import { availableParallelism, loadavg } from "node:os"
import { join } from "node:path"
import { fileURLToPath } from "node:url"
import { parseArgs } from "node:util"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect, Queue, Scope } from "effect"
import { build } from "esbuild"
import * as Servers from "../../../redis/servers.js"
import { describe, Judge } from "../../fresh/judge.js"
import * as Places from "../../fresh/places.js"
import type { Cache } from "../../fresh/user.js"
import * as Random from "../../simulation/Random.js"
import type { FromUser, Heap, ToUser, Work } from "./user.js"
import { Counts, growthOf, heading, type Minute, problemsOf, rowOf } from "./verdict.js"

const { values } = parseArgs({
  options: {
    minutes: { type: "string", default: "30" },
    pace: { type: "string", default: "50" },
    busy: { type: "string", default: `${availableParallelism()}` }
  }
})
const [minutes, pace, busy] = [Number(values.minutes), Number(values.pace), Number(values.busy)]
if (!(minutes >= 3 && pace > 0 && busy >= 0))
  throw new Error("expected --minutes 3 or more, --pace and --busy as numbers")

const root = fileURLToPath(new URL("../../../..", import.meta.url))

/** The first program of each side has a near cache. */
const programs = 2

/** Seconds from the end of a trouble until the hit rate must be back, and for which it is then measured at least. */
const [recovery, calm] = [20, 15]

/** The first minute begins after so many reads, which is several for each key. */
const warmUpReads = 1000

const child = (start: () => ChildProcess) =>
  Effect.acquireRelease(Effect.sync(start), (child) => Effect.sync(() => void child.kill("SIGKILL")))

const pause = (child: ChildProcess, millis: number) =>
  Effect.acquireUseRelease(
    Effect.sync(() => child.kill("SIGSTOP")),
    () => Effect.sleep(millis),
    () => Effect.sync(() => child.kill("SIGCONT"))
  )

type Troubles = ReadonlyArray<readonly [name: string, trouble: Effect.Effect<unknown>]>

const onNodes = Effect.fnUntraced(function* (folder: string) {
  const troubles: Array<Troubles[number]> = []
  const { cache } = yield* Places.nodes([], (nodes) => {
    troubles.push(
      ["rolling restart", Effect.replicateEffect(Places.inTurn("SIGTERM")(nodes), nodes.ports.length)],
      ["node paused", Places.freezing(nodes)],
      ["node killed", Places.inTurn("SIGKILL")(nodes)],
      ["all restarted", Places.restartOfAll(nodes)]
    )
    return Effect.void
  })(folder, Random.make(1, "troubles"))
  return { cache, troubles }
})

const onRedis = Effect.gen(function* () {
  const scope = yield* Effect.scope
  let server = yield* Servers.start(yield* Servers.freePort, "--appendonly", "yes")
  const restart = (signal: NodeJS.Signals) =>
    Effect.gen(function* () {
      server.client.disconnect()
      yield* Effect.promise(() => Promise.all([once(server.child, "exit"), server.child.kill(signal)]))
      yield* Effect.sleep("2 seconds")
      server = yield* Scope.extend(Servers.restart(server), scope)
    })
  const cut = (type: "normal" | "pubsub") => Effect.promise(() => server.client.call("client", "kill", "type", type))
  const troubles: Troubles = [
    ["restarted", restart("SIGTERM")],
    ["server paused", Effect.suspend(() => pause(server.child, 7000))],
    ["killed", restart("SIGKILL")],
    ["connections cut", Effect.zipRight(cut("normal"), cut("pubsub"))]
  ]
  return { cache: { redis: { url: `redis://127.0.0.1:${server.port}` } }, troubles }
})

/** Runs the programs on one cache, through its troubles. Gives what is wrong. */
const side = Effect.fnUntraced(function* (name: string, program: string, place: { cache: Cache; troubles: Troubles }) {
  const random = Random.make(1, name)
  const versions = new Map<number, number>()
  const judge = new Judge()
  const reasons = new Map<string, number>()
  let [whole, end] = [new Counts(), new Counts()]

  const start = Effect.fnUntraced(function* (me: number) {
    const work: Work = { cache: { ...place.cache, isNear: me === 0 }, me, programs, pace }
    const user = yield* child(() => fork(program, [JSON.stringify(work)], { execArgv: ["--expose-gc"] }))
    const heaps = yield* Queue.unbounded<Heap>()
    const send = (message: ToUser) => user.connected && user.send(message)
    user.on("message", (message: FromUser) => {
      if (message._tag === "Heap") Queue.unsafeOffer(heaps, message.heap)
      else if (message._tag === "Ask") {
        const version = (versions.get(message.key) ?? 0) + Number(message.isChange)
        versions.set(message.key, version)
        setTimeout(send, random.between(1, 40), [message.id, version])
      } else {
        judge.add(message)
        for (const counts of [whole, end]) counts.add(message)
        for (const error of message.errors) reasons.set(error, (reasons.get(error) ?? 0) + 1)
      }
    })
    const heap = Effect.suspend(() => (send("heap") ? Queue.take(heaps) : Effect.dieMessage("a program has ended")))
    return { user, heap: Effect.orDie(Effect.timeout(heap, "2 minutes")) }
  })
  const users = yield* Effect.forEach(Array.from({ length: programs }), (_, me) => start(me))
  const pauses = Effect.forEach(users, ({ user }) => pause(user, random.between(2000, 6000)))
  const troubles: Troubles = [["programs paused", pauses], ...place.troubles]

  const old: Array<string> = []
  /** A near cache may be a second late. */
  const judgeUntil = (time?: number) => {
    for (const one of judge.old(time)) if (one.read[4] !== "program 0" || one.age > 1000) old.push(describe(one))
  }
  // On a busy machine, the programs may need minutes to start and to load every key.
  const warmUp = Effect.repeat(Effect.sleep("1 second"), { until: () => whole.reads >= warmUpReads })
  yield* Effect.orDie(Effect.timeout(warmUp, "10 minutes"))
  const all: Array<Minute> = []
  const startedAt = performance.now()
  for (let number = 1; number <= minutes; number++) {
    const [trouble, effect] = number <= 2 ? ["none", Effect.void] : troubles[(number - 3) % troubles.length]!
    whole = new Counts()
    yield* effect
    yield* Effect.sleep(recovery * 1000)
    end = new Counts()
    yield* Effect.sleep(Math.max(startedAt + number * 60_000 - performance.now(), calm * 1000))
    const counts = { whole, end }
    ;[whole, end] = [new Counts(), new Counts()]
    const heaps = yield* Effect.forEach(users, ({ heap }) => heap)
    // The writes that could make a read old have been reported ten seconds later.
    judgeUntil(Number(process.hrtime.bigint() / 1_000_000n) - 10_000)
    const minute = { number, trouble, ...counts, heaps, old: old.length, load: loadavg()[0] ?? 0 }
    all.push(minute)
    yield* Console.log(rowOf(name, minute))
  }
  judgeUntil()
  const reads = all.reduce((sum, { whole }) => sum + whole.reads, 0)
  const growth = growthOf(all).map((one) => one.toFixed(3))
  yield* Console.log(
    `${name}: ${old.length} of ${reads} reads were old; objects grew by ${growth.join(" and ")} MB a minute in the second half`
  )
  for (const [reason, count] of [...reasons].sort(([, a], [, b]) => b - a).slice(0, 10)) {
    yield* Console.log(`  ${count} failed: ${reason}`)
  }
  return [...old, ...problemsOf(all)].map((problem) => `FAILED on ${name}: ${problem}`)
})

Effect.gen(function* () {
  mkdirSync(join(root, "build"), { recursive: true })
  const folder = yield* Effect.acquireRelease(
    Effect.sync(() => mkdtempSync(join(root, "build", "paced-"))),
    (folder) => Effect.sync(() => rmSync(folder, { recursive: true, force: true }))
  )
  const program = join(folder, "user.mjs")
  const entryPoints = [fileURLToPath(new URL("user.ts", import.meta.url))]
  yield* Effect.promise(() =>
    build({ entryPoints, outfile: program, bundle: true, format: "esm", platform: "node", packages: "external" })
  )
  const [nodes, redis] = [yield* onNodes(folder), yield* onRedis]
  yield* Effect.replicateEffect(
    child(() => spawn(process.execPath, ["-e", `for (const { ppid } = process; process.ppid === ppid; );`])),
    busy
  )
  yield* Console.log(heading)
  const problems = yield* Effect.all([side("nodes", program, nodes), side("Redis", program, redis)], {
    concurrency: "unbounded"
  })
  yield* Console.log(problems.flat().join("\n") || "passed")
  if (problems.flat().length > 0) process.exitCode = 1
}).pipe(Effect.scoped, NodeRuntime.runMain)
