/** A process that reads and changes values through the cache, and tells what it has seen. Its argument is a {@link Work}. */
import { request } from "node:http"
import { Effect, Layer, Logger, Option, Predicate, References, Schedule } from "effect"
import { Client, Gateway, GhostDB, GhostDBLive, Invalidations, NearCache, SocketTransport } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import * as Random from "../simulation/Random.ts"
import { type Alarm, type Audit, alarmIn } from "./alarms.ts"
import { type History, type Seen, unexplained } from "./judge.ts"
import { familyOf, isComparable, isSweeping, keyCount } from "./ways.ts"

/** How to reach the cache. */
export type Cache =
  | { readonly nodes: string; readonly isNear?: boolean }
  | { readonly redis: Redis.RedisOptions; readonly isNear?: boolean; readonly throughGateway?: boolean }

/** What a process has to do. */
export interface Work {
  readonly cache: Cache
  /** The URL of the source. */
  readonly source: string
  readonly seed: number
  /** Its number among `processes`: it changes the keys that have this rest. */
  readonly me: number
  readonly processes: number
  readonly seconds: number
  /** The share of the usual reads and writes in a second. */
  readonly pace: number
  /** Whether some of its commands run in clients of their own. */
  readonly hasJobs: boolean
  readonly flushes: boolean
  readonly audit: Audit | undefined
}

/** When a read began, how many milliseconds it took, and whether it has loaded; undefined for keys that nearly always do. */
export type Timing = readonly [at: number, millis: number, hasLoaded: boolean | undefined]

/** What a process sends every second. */
export interface Report extends History {
  /** Why each failed command has failed. */
  readonly errors: ReadonlyArray<string>
  readonly timings: ReadonlyArray<Timing>
  /** Changes of the source of which the cache was not told. */
  readonly forgotten: ReadonlyArray<Seen>
  readonly alarms: ReadonlyArray<Alarm>
  /** How many hits it has audited since the last report. */
  readonly audited: number
  /** The hits and all lookups of its near cache, since the last report. */
  readonly near?: readonly [hits: number, lookups: number]
}

const readers = 8

const now = () => Number(process.hrtime.bigint() / 1000n) / 1000

const layerOf = (cache: Cache): Layer.Layer<GhostDB, unknown> => {
  const ofNodes = (file: string) =>
    GhostDBLive(file, { replicas: 40, keysInLogs: true, revive: Schedule.spaced("1 second") })
  if ("nodes" in cache) {
    if (cache.isNear !== true) return ofNodes(cache.nodes)
    const invalidations = Invalidations.throughNodes
    return Layer.provide(
      NearCache.layer({ capacity: 1000, ttl: "10 minutes", invalidations, consistent: false }),
      ofNodes(cache.nodes)
    )
  }
  const redis = Redis.layer({ ...cache.redis, keysInLogs: true })
  if (cache.throughGateway === true) {
    const gateway = Effect.map(Gateway.make(), ({ address }) =>
      Client.layer({ nodes: [address], keysInLogs: true }).pipe(Layer.provide(SocketTransport.layer))
    )
    return Layer.unwrap(gateway).pipe(Layer.provide(redis))
  }
  if (cache.isNear !== true) return redis
  const near = Effect.map(Redis.invalidations(cache.redis), (invalidations) =>
    NearCache.layer({ capacity: 1000, ttl: "10 minutes", invalidations, consistent: false })
  )
  return Layer.provide(Layer.unwrap(near), redis)
}

const work: Work = JSON.parse(process.argv[2] ?? "")
const { audit, flushes, hasJobs, me, pace, processes, seconds, seed, source } = work
const random = Random.make(seed, `user ${me}`)
/** Each run of a seed makes the same changes, however its reads go: one more `flush` is a hundred more loads. */
const changes = Random.make(seed, `changes ${me}`)

const ask = (key: number, method: "GET" | "POST") =>
  Effect.callback<number, Error>((resume) => {
    request(`${source}/${key}`, { method }, (reply) => reply.on("data", (text) => resume(Effect.succeed(Number(text)))))
      .on("error", (error) => resume(Effect.fail(error)))
      .end()
  }).pipe(Effect.retry({ times: 5 }), Effect.orDie)
const load = (key: number) => ask(key, "GET")

const nothing = () => ({
  reads: Array.of<Seen>(),
  writes: Array.of<Seen>(),
  failed: Array.of<Seen>(),
  forgotten: Array.of<Seen>(),
  alarms: Array.of<Alarm>(),
  errors: Array.of<string>(),
  timings: Array.of<Timing>()
})
let history = nothing()

let counted = { hits: 0, misses: 0 }

const nearSinceLast = Effect.gen(function* () {
  const near = yield* Effect.serviceOption(NearCache)
  if (Option.isNone(near)) return {}
  const { hits, misses } = counted
  counted = yield* near.value.stats
  return { near: [counted.hits - hits, counted.hits - hits + counted.misses - misses] as const }
})

let auditedSoFar = 0

const auditedSinceLast = Effect.gen(function* () {
  if (audit === undefined) return 0
  const before = auditedSoFar
  auditedSoFar = (yield* GhostDB.storeStats).reduce((sum, store) => sum + (store.audited ?? 0), 0)
  return auditedSoFar - before
})

/** Keeps the alarms of audits, and drops all other lines. */
const alarmLogger = Logger.make(({ message }) => {
  const alarm = alarmIn(String(message), now())
  if (alarm !== undefined) history.alarms.push(alarm)
})

/** Sends what was seen since the last time. */
const tell = Effect.flatMap(Effect.all([nearSinceLast, auditedSinceLast]), ([near, audited]) =>
  Effect.callback<void>((resume) => {
    process.send?.({ ...history, ...near, audited } satisfies Report, () => resume(Effect.void))
    history = nothing()
  })
)

/** One way to read asks for a timeout. */
const note = (error: unknown) =>
  Effect.sync(() => Predicate.isTagged(error, "LoadTimeout") || history.errors.push(explain(error)))

/** The reasons for which servers have failed a command, or else the error's text after {@link unexplained}. */
const explain = (error: unknown): string => {
  if (Predicate.isTagged(error, "NotFlushed")) return "ERR_FLUSH"
  if (Predicate.hasProperty(error, "failures") && Array.isArray(error.failures) && error.failures.length > 0) {
    return [...new Set(error.failures.map(({ reason }) => reason))].sort().join(" and ")
  }
  // Effect's own services wrap the error.
  return Predicate.hasProperty(error, "cause") && error.cause !== undefined
    ? explain(error.cause)
    : `${unexplained}${error}`
}

/** Now and then, a command has a client that knows nothing yet, and that ends with it. */
const perhapsAsJob = <A>(command: Effect.Effect<A, unknown, GhostDB>, share: number) =>
  hasJobs && random.chance(share) ? Effect.provide(command, layerOf(work.cache)) : command

const reading = Effect.gen(function* () {
  yield* Effect.sleep(random.between(0, 50 / pace))
  const key = random.int(0, keyCount - 1)
  const [way, read] = random.pick(Object.entries(familyOf(key).reads))
  const isImpatient = random.chance(0.02)
  const begun = now()
  let hasLoaded = false
  const noted = (key: number) =>
    Effect.suspend(() => {
      hasLoaded = true
      return load(key)
    })
  const found = yield* Effect.timeoutOption(
    Effect.option(Effect.tapError(perhapsAsJob(read(key, noted), 0.02), note)),
    isImpatient ? random.between(0, 50) : "1 minute"
  )
  history.timings.push([begun, now() - begun, isComparable(key) ? hasLoaded : undefined])
  const version = found._tag === "Some" && found.value._tag === "Some" ? found.value.value : undefined
  if (version !== undefined) history.reads.push([key, version, way, begun, `process ${me}`])
})

/** Until when each key is left alone. An alarm needs an entry that outlasts an audit's grace, which a busy key never has. */
const restsUntil = new Map<number, number>()
const rest = (key: number) => restsUntil.set(key, now() + 12_000)

const writing = Effect.gen(function* () {
  yield* Effect.sleep(changes.between(0, 200 / pace))
  const own = Array.from({ length: keyCount }, (_, key) => key).filter((key) => key % processes === me)
  const key = changes.pick(own)
  if (now() < (restsUntil.get(key) ?? 0)) return
  // It empties the cache, and then there is nothing old for a while.
  if (isSweeping(key) && !(changes.chance(0.05) && flushes)) return
  // The others load the value after the first change, and the second may come meanwhile.
  for (const _ of ["first", "second"]) {
    yield* Effect.sleep(changes.between(0, 100))
    const version = yield* ask(key, "POST")
    if (audit === "forgetful" && changes.chance(0.01)) {
      history.forgotten.push([key, version, "nothing", now(), `process ${me}`])
      rest(key)
      return
    }
    const [way, write] = changes.pick(Object.entries(familyOf(key).writes))
    const written = yield* Effect.result(Effect.tapError(perhapsAsJob(write(key, version), 0.2), note))
    const seen = written._tag === "Success" ? history.writes : history.failed
    seen.push([key, version, way, now(), `process ${me}`])
  }
  if (audit !== undefined && changes.chance(0.2)) rest(key)
})

const program = Effect.suspend(() => {
  const until = now() + seconds * 1000
  const all = [writing, Effect.delay(tell, "1 second"), ...Array.from({ length: readers }, () => reading)]
  return Effect.forEach(all, Effect.repeat({ while: () => now() < until }), { concurrency: "unbounded" })
})

/** Five processes that start at once on a busy machine may need several attempts to connect. */
const connected: Effect.Effect<unknown, never, GhostDB> =
  "nodes" in work.cache
    ? Effect.void
    : Effect.repeat(Effect.delay(GhostDB.ping, "100 millis"), { until: (servers) => servers.length > 0, times: 100 })

await Effect.andThen(connected, program).pipe(
  Effect.andThen(tell),
  Effect.provide(layerOf(work.cache)),
  (all) =>
    audit === undefined
      ? all.pipe(Effect.provideService(References.MinimumLogLevel, "Error"))
      : Effect.provide(all, Logger.layer([alarmLogger])),
  Effect.runPromise
)
process.disconnect?.()
process.exit(0)
