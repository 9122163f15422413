/** A program that reads and writes at a steady pace, and reports every second. Its argument is a {@link Work}. */
import { getHeapCodeStatistics, getHeapStatistics } from "node:v8"
import { Effect, Layer, Logger, LogLevel, Option, Schema } from "effect"
import { GhostDB, GhostDBLive, Invalidations, NearCache } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import type { History, Seen } from "../../fresh/judge.js"
import type { Cache } from "../../fresh/user.js"
import * as Random from "../../simulation/Random.js"

export interface Work {
  readonly cache: Cache
  /** The program changes the keys whose number leaves this remainder, divided by the number of `programs`. */
  readonly me: number
  readonly programs: number
  /** Reads in a second. */
  readonly pace: number
}

/** Megabytes in use after a garbage collection. */
export interface Heap {
  readonly objects: number
  /** This is compiled code with its metadata. V8 optimizes a function once it has run often, which takes long at this pace. */
  readonly code: number
}

export interface Report extends History {
  readonly _tag: "Report"
  readonly loads: number
  readonly nearHits: number
  readonly errors: ReadonlyArray<string>
}

export type FromUser =
  | Report
  | { readonly _tag: "Heap"; readonly heap: Heap }
  /** Asks the source for the version of a key, or for a new one. */
  | { readonly _tag: "Ask"; readonly id: number; readonly key: number; readonly isChange: boolean }

export type ToUser = readonly [id: number, version: number] | "heap"

const { cache, me, pace, programs }: Work = JSON.parse(process.argv[2] ?? "")
const random = Random.make(1, `user ${me}`)
const keyCount = 200
const readsForWrite = 100

const now = () => Number(process.hrtime.bigint() / 1000n) / 1000
const send = (message: FromUser) => void process.send?.(message)

const heap = (): Heap => {
  // The second collection takes what the finalizers of the first one have released.
  globalThis.gc?.()
  globalThis.gc?.()
  const { bytecode_and_metadata_size, code_and_metadata_size } = getHeapCodeStatistics()
  const code = (bytecode_and_metadata_size + code_and_metadata_size) / 1e6
  return { objects: getHeapStatistics().used_heap_size / 1e6 - code, code }
}

const asked = new Map<number, (version: number) => void>()
let nextId = 0
process.on("message", (message: ToUser) => {
  if (message === "heap") return send({ _tag: "Heap", heap: heap() })
  asked.get(message[0])?.(message[1])
  asked.delete(message[0])
})
process.on("disconnect", () => process.exit(0))

const ask = (key: number, isChange: boolean) =>
  Effect.async<number>((resume) => {
    asked.set(++nextId, (version) => resume(Effect.succeed(version)))
    send({ _tag: "Ask", id: nextId, key, isChange })
  })

const nothing = () => ({
  reads: Array.of<Seen>(),
  writes: Array.of<Seen>(),
  failed: Array.of<Seen>(),
  errors: Array.of<string>(),
  loads: 0
})
let seen = nothing()

const load = (key: number) =>
  Effect.suspend(() => {
    seen.loads++
    return ask(key, false)
  })

const common = { ttl: "10 minutes", expiry: "exact" } as const
const plain = GhostDB.forSchema(Schema.Number, { prefix: "plain:", ttl: common.ttl })
const locked = GhostDB.forSchema(Schema.Number, { ...common, prefix: "locked:", lock: true })
const stale = GhostDB.forSchema(Schema.Number, { ...common, prefix: "stale:", ttl: "1 minute", staleFor: "5 minutes" })
const tagged = GhostDB.forSchema(Schema.Number, { ...common, prefix: "tagged:", staleFor: "1 minute", lock: true })

interface Family {
  readonly name: string
  readonly read: (key: number) => Effect.Effect<number, unknown, GhostDB>
  readonly write: (key: number, version: number) => Effect.Effect<unknown, unknown, GhostDB>
}

const families: ReadonlyArray<Family> = [
  {
    name: "a plain store",
    read: (key) => plain.getOrElse(`${key}`, load(key)),
    write: (key, version) => plain.put(`${key}`, version)
  },
  { name: "a lock", read: (key) => locked.getOrElse(`${key}`, load(key)), write: (key) => locked.delete(`${key}`) },
  { name: "staleFor", read: (key) => stale.getOrElse(`${key}`, load(key)), write: (key) => stale.expire(`${key}`) },
  {
    name: "a tag",
    read: (key) => tagged.getOrElse(`${key}`, load(key), { tags: ["all", `tag ${key}`] }),
    write: (key) => GhostDB.expireTags([`tag ${key}`])
  }
]

const familyOf = (key: number) => families[Math.floor(key / programs) % families.length]!
const by = `program ${me}`

const note = (error: unknown) => Effect.sync(() => seen.errors.push(String(error)))

const reading = Effect.suspend(() => {
  const key = random.int(0, keyCount - 1)
  const { name, read } = familyOf(key)
  const begun = now()
  return Effect.matchEffect(read(key), {
    onFailure: note,
    onSuccess: (version) => Effect.sync(() => seen.reads.push([key, version, name, begun, by]))
  })
})

const writing = Effect.gen(function* () {
  const key = me + programs * random.int(0, keyCount / programs - 1)
  const { name, write } = familyOf(key)
  const version = yield* ask(key, true)
  const written = yield* Effect.either(Effect.tapError(write(key, version), note))
  const all = written._tag === "Right" ? seen.writes : seen.failed
  all.push([key, version, name, now(), by])
})

let nearHitsBefore = 0
const reporting = Effect.gen(function* () {
  const near = yield* Effect.serviceOption(NearCache)
  const hits = Option.isSome(near) ? (yield* near.value.stats).hits : 0
  send({ _tag: "Report", ...seen, nearHits: hits - nearHitsBefore })
  nearHitsBefore = hits
  seen = nothing()
})

/** Reads come in bursts, so that several are in flight on a connection. */
const burst = 10
const bursts = Effect.forEach(Array.from({ length: burst }), () => reading, { concurrency: "unbounded", discard: true })

const every = <R>(millis: number, effect: Effect.Effect<unknown, never, R>) =>
  Effect.forever(Effect.delay(effect, millis))

const client: Layer.Layer<GhostDB, unknown> =
  "nodes" in cache ? GhostDBLive(cache.nodes, { replicas: 40 }) : Redis.layer(cache.redis)
const invalidations = "nodes" in cache ? Invalidations.throughNodes : Redis.invalidations(cache.redis)
const near = NearCache.layer({ capacity: keyCount, ttl: "1 minute", invalidations })

await Effect.all(
  [
    every((1000 * burst) / pace, Effect.fork(bursts)),
    every((1000 * readsForWrite) / pace, writing),
    every(1000, reporting)
  ],
  { concurrency: "unbounded" }
).pipe(
  Effect.provide(cache.isNear === true ? Layer.provide(near, client) : client),
  Logger.withMinimumLogLevel(LogLevel.Error),
  Effect.runPromise
)
