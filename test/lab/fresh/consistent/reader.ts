/**
 * A process that reads a key as soon as a writer has told it of a write. A read is old if it gets an earlier version than
 * the process had been told of when the read began. In `NearCache.together`, that is when the first of the reads in a
 * row began. Its argument is a {@link Work}.
 */
import { createSocket } from "node:dgram"
import { Effect, Fiber, Layer, Option, References } from "effect"
import { type GhostDB, Invalidations, NearCache } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import * as Random from "../../simulation/Random.ts"
import type { Cache } from "../user.ts"
import { clientOf, keys, type News, now, sourceIn, storeOf, wayOf } from "./application.ts"
import { cut, hold, release, watch } from "./channel.ts"

export type Kind = "consistent" | "ordinary" | "none"

export interface Work {
  readonly cache: Cache
  readonly source: string
  readonly seed: number
  /** Which near cache it has. */
  readonly kind: Kind
}

/** A step of a disturbance. A number blocks the event loop for so many milliseconds. */
export type Order = "hold" | "release" | "cut" | number

export interface OldRead {
  readonly at: number
  /** How many milliseconds after the last write that it should have seen it began. */
  readonly age: number
  readonly what: string
}

/** It sends its UDP port first, and then this ten times a second. */
export interface Report {
  /** The report is about the time from `from` to `until`. */
  readonly from: number
  readonly until: number
  readonly reads: number
  /** How many keys its near cache has answered from memory. The version of a tag is a key too. */
  readonly fromMemory: number
  readonly old: ReadonlyArray<OldRead>
  readonly errors: ReadonlyArray<string>
}

/** After a pause, the news of many writes come at once. No more requests than this run at a time. */
const maxRequests = 16

const { cache, kind, seed, source: file }: Work = JSON.parse(process.argv[2] ?? "")
const [source, random] = [sourceIn(file), Random.make(seed, "reader")]

/** The latest news of each key. */
let known: ReadonlyArray<News> = keys.map((key) => [key, 0, 0])
const nothing = () => ({ from: now(), reads: 0, old: Array.of<OldRead>(), errors: Array.of<string>() })
let seen = nothing()

const load = (key: number) =>
  Effect.tap(
    Effect.sync(() => source.read(key)),
    () => Effect.sleep(random.between(0, 5))
  )

/** Without `told`, a read must see all that is known when it begins. */
const read = (way: string, key: number, told?: ReadonlyArray<News>) =>
  Effect.gen(function* () {
    const [[, version, writtenAt], at] = [(told ?? known)[key]!, now()]
    const got = yield* storeOf(key).getOrElse(`${key}`, load(key))
    seen.reads++
    const what = `a read ${way} got version ${got} of ${key}, after the ${wayOf(key)} of version ${version}`
    if (got < version) seen.old.push({ at, age: at - writtenAt, what })
  })

/** Reads the key and others, waits for further writes, and then reads again beside a fork. */
const request = (key: number) =>
  Effect.suspend(() => {
    const told = known
    const inside = (key: number) => read("together", key, told)
    const reads = Effect.gen(function* () {
      for (const one of [key, key, random.pick(keys), random.pick(keys)]) yield* inside(one)
      yield* Effect.sleep(random.between(0, 40))
      const [latest] = known.reduce((one, other) => (one[2] > other[2] ? one : other))
      const fork = yield* Effect.forkChild(read("in a fork", latest))
      yield* read("together, after a wait", latest)
      yield* Fiber.join(fork)
    })
    return NearCache.together(reads)
  })

const alone = (key: number) =>
  Effect.forEach([key, key, random.pick(keys), random.pick(keys)], (key) => read("alone", key))

const program = Effect.gen(function* () {
  const runFork = Effect.runForkWith(yield* Effect.context<GhostDB>())
  const near = yield* Effect.serviceOption(NearCache)
  let running = 0
  const socket = createSocket("udp4", (message, writer) => {
    const news: News = JSON.parse(message.toString())
    const [key] = news
    known = known.with(key, news)
    if (running >= maxRequests) return
    running++
    const reads: Effect.Effect<unknown, unknown, GhostDB> = random.chance(0.5) ? request(key) : alone(key)
    const noted = Effect.catchCause(reads, (cause) => Effect.sync(() => seen.errors.push(String(cause))))
    runFork(noted).addObserver(() => {
      running--
      socket.send(message, writer.port, writer.address)
    })
  })
  yield* Effect.promise(() => new Promise<void>((resolve) => socket.bind(0, "127.0.0.1", resolve)))
  process.send?.(socket.address().port)
  for (let before = 0; ;) {
    yield* Effect.sleep("100 millis")
    const hits = Option.isSome(near) ? (yield* near.value.stats).hits : 0
    process.send?.({ ...seen, until: now(), fromMemory: hits - before } satisfies Report)
    before = hits
    seen = nothing()
  }
})

const nearCache = NearCache.layer({
  capacity: 1000,
  ttl: "1 hour",
  consistent: kind === "consistent",
  invalidations: "nodes" in cache ? Invalidations.throughNodes : Redis.invalidations(cache.redis)
})
const client = clientOf(cache)

watch()
process.on("disconnect", () => process.exit(0))
process.on("message", (order: Order) => {
  if (typeof order === "number") Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, order)
  else ({ cut, hold, release })[order]()
})
await program.pipe(
  Effect.provide(kind === "none" ? client : Layer.provide(nearCache, client)),
  Effect.provideService(References.MinimumLogLevel, "Error"),
  Effect.runPromise
)
