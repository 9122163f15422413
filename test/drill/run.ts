/** Takes a set-up through an incident, and asserts what must hold. */
import { Deferred, Effect, Scope } from "effect"
import { expect } from "vitest"
import { folder } from "../lab/fresh/processes.ts"
import type { Cache } from "./caches.ts"
import { commandIn } from "./command.ts"
import * as Database from "./Database.ts"
import { type Failure, History } from "./History.ts"
import type { Incident, Scene } from "./Incident.ts"
import { type Logged, oldReads, wrongRows } from "./judge.ts"
import * as Process from "./Process.ts"
import { type BackEnd, type SetUp, serviceIn } from "./setUps.ts"
import * as Traffic from "./Traffic.ts"

export interface Case {
  readonly incident: Incident
  readonly setUp: SetUp
  readonly backEnd: BackEnd
  /** The least time for which the service is left in each state of the incident, in milliseconds. Default 0. */
  readonly hold?: number
}

type Tell = (text: string) => void

const expectNone = (what: string, found: ReadonlyArray<unknown>) =>
  expect(found.slice(0, 8), `${found.length} ${what}, such as ${JSON.stringify(found[0])}`).toEqual([])

const drill = ({ backEnd, hold, incident, setUp }: Case, built: string, log: Tell, fail: Tell) =>
  Effect.gen(function* () {
    const cwd = yield* folder
    const logged: Array<Logged> = []
    const printBy = (name: string) => (text: string) => {
      logged.push({ by: name, at: performance.now(), text })
      log(`${name}: ${text}`)
    }
    const database = yield* Database.start(incident.limits ?? {}, printBy("PostgreSQL"))
    const cache = yield* incident.on[backEnd]!(cwd, commandIn(built))
    const file = serviceIn(built, setUp, backEnd)
    const scope = yield* Effect.scope
    let started = 0
    const start = (changed: Cache["env"] = {}, own = cwd) => {
      const env = { DATABASE_URL: database.url, ...cache.env, ...changed }
      const name = `process ${++started}`
      return Scope.provide(Process.start({ name, file, cwd: own, env, print: printBy(name), fail }), scope)
    }
    const processes = [...(yield* Effect.all([start(), start()], { concurrency: 2 }))]
    const replace: Scene<Cache>["replace"] = (at, env, meanwhile = Effect.void) =>
      Effect.gen(function* () {
        const old = processes[at]!
        processes[at] = yield* start(env)
        log(`${processes[at].name} replaces ${old.name}`)
        yield* meanwhile
        yield* old.stop
      })
    const startApart = Effect.gen(function* () {
      const own = yield* folder
      return yield* start((yield* incident.on[backEnd]!(own, commandIn(built))).env, own)
    })
    const history = new History()
    const traffic = yield* Traffic.start(processes, history)
    const { untilCached, writeSteadily } = traffic
    const scene = {
      cache,
      database,
      history,
      processes,
      replace,
      serve: traffic.serve(),
      startApart,
      untilCached,
      writeSteadily
    }

    yield* traffic.untilCached
    if (incident.before !== undefined) yield* incident.before(scene)
    log("the incident begins")
    const began = performance.now()
    yield* incident.run({ ...scene, serve: traffic.serve(hold) })
    log("the incident is over")
    yield* traffic.untilCached
    yield* traffic.untilWritable
    yield* database.untilApplied
    log("the service has recovered")
    const recovered = performance.now()
    yield* traffic.serve()
    yield* traffic.untilCached
    yield* traffic.stop

    const stored = yield* database.counts
    expectNone("keys with lost or repeated writes", wrongRows(history, stored))
    expectNone("old reads", oldReads(history, { exceptions: incident.exceptions ?? [], began, recovered, logged }))
    const mayFail = ({ at, route }: Failure) => incident.mayFail?.includes(route) && at > began && at < recovered
    expectNone(
      "failed requests",
      history.failures.filter((failure) => !mayFail(failure))
    )
    // This also covers the writes that have committed without a confirmation.
    for (const [key, rows] of stored) {
      expect(yield* traffic.readEverywhere(key), `the last reads of ${key}`).toEqual([rows, rows])
    }
    yield* Effect.forEach(processes, ({ stop }) => stop, { concurrency: 2 })
  })

/** `built` is the folder of the programs. `log` gets the steps of the drill and the output of its processes. */
export const run = (one: Case, built: string, log: Tell): Effect.Effect<void, unknown> =>
  Effect.gen(function* () {
    const failure = yield* Deferred.make<never, Error>()
    const fail = (why: string) => void Effect.runSync(Deferred.fail(failure, new Error(why)))
    yield* Effect.raceFirst(drill(one, built, log, fail), Deferred.await(failure))
  }).pipe(Effect.scoped)
