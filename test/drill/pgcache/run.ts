/** Takes two processes of a service on `PgCache` through an incident, and asserts what must hold. */
import { join } from "node:path"
import { fileURLToPath } from "node:url"
import { Deferred, Effect, Scope } from "effect"
import { build } from "esbuild"
import { expect } from "vitest"
import { folder } from "../../lab/fresh/processes.ts"
import { bundling } from "../../prebuilt.ts"
import type { Step } from "../Incident.ts"
import * as Process from "../Process.ts"
import * as Database from "./Database.ts"
import type { Route } from "./service.ts"
import * as Traffic from "./Traffic.ts"

/** The running system. Reads and writes go on all the time. */
export interface Scene extends Traffic.Traffic {
  readonly database: Database.Database
  /** Replaces the second process by a new one. */
  readonly deploy: Step
}

export interface Incident {
  /** The variables by which the service finds its cache servers. Without them, it runs on `PgCache.layer`. */
  readonly servers?: { readonly NODES_FILE: string } | { readonly REDIS: string } | undefined
  /** The layer's option, in milliseconds. */
  readonly timeout?: number
  /** Whether requests may fail while it lasts. No incident excuses an old value. */
  readonly mayFail?: boolean
  /** Causes it, asserts that it has occurred, and ends it. */
  readonly run: (scene: Scene) => Step
}

/** Builds the service into a folder within the project. */
export const buildInto = (outdir: string): Promise<unknown> =>
  build({ ...bundling, entryPoints: [fileURLToPath(new URL("service.ts", import.meta.url))], outdir })

const drill = ({ mayFail = false, run, servers, timeout }: Incident, built: string, log: (text: string) => void) =>
  Effect.gen(function* () {
    const failure = yield* Deferred.make<never, Error>()
    const fail = (why: string) => void Effect.runSync(Deferred.fail(failure, new Error(why)))
    const [cwd, database, scope] = [yield* folder, yield* Database.start, yield* Effect.scope]
    const env = { DATABASE_URL: database.proxy.url, ...servers, ...(timeout && { TIMEOUT: `${timeout}` }) }
    let started = 0
    const start = Effect.suspend(() => {
      const name = `process ${++started}`
      const print = (text: string) => log(`${name}: ${text}`)
      return Scope.provide(
        Process.start<Route>({ name, file: join(built, "service.js"), cwd, env, print, fail }),
        scope
      )
    })
    const steps = Effect.gen(function* () {
      const processes = [...(yield* Effect.all([start, start], { concurrency: 2 }))]
      const traffic = yield* Traffic.start(processes, () => database.primary().url)
      const deploy = Effect.flatMap(start, (next) => processes.splice(1, 1, next)[0]!.stop)
      const untilWell = Effect.andThen(traffic.untilCached, servers === undefined ? Effect.void : traffic.untilShared)

      yield* untilWell
      log("the incident begins")
      const began = performance.now()
      yield* run({ ...traffic, database, deploy })
      log("the incident is over")
      yield* Effect.andThen(traffic.untilWritable, untilWell)
      log("the service has recovered")
      const recovered = performance.now()
      yield* Effect.andThen(traffic.serve, traffic.untilCached)

      const { reads, writes, wrongReads } = yield* traffic.stop
      expect(wrongReads.slice(0, 8), "old reads").toEqual([])
      const failures = traffic.failures.filter(({ at }) => !mayFail || at < began || at > recovered)
      expect(failures.slice(0, 8), "failed requests").toEqual([])
      const sharedHits = yield* Effect.forEach(processes, ({ get }) => get("sharedHits"))
      yield* Effect.forEach(processes, ({ stop }) => stop, { concurrency: 2 })
      console.log(`${reads} reads, ${writes} writes and ${sharedHits.join(" + ")} shared hits are judged`)
    })
    yield* Effect.raceFirst(steps, Deferred.await(failure))
  }).pipe(Effect.scoped)

/** Prints what it has judged, or after a failure its steps and the output of its processes. */
export const run = (incident: Incident, built: string): Effect.Effect<void, unknown> => {
  const lines: Array<string> = []
  const log = (text: string) => void lines.push(`${performance.now().toFixed(1)} ${text.trim().slice(0, 1000)}`)
  return Effect.onError(drill(incident, built, log), () => Effect.sync(() => console.log(lines.join("\n"))))
}
