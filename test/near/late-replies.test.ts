/** What a near cache does with a reply or a message when something has changed since its request. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Option, Queue, Result, Stream } from "effect"
import { GhostDB, NearCache } from "effect-ghostdb"
import type { Backend, KeyResult, Read } from "../../src/core/backend/Backend.ts"
import type { Invalidations, Timed } from "../../src/core/backend/Channel.ts"
import * as Guesses from "../../src/core/backend/Guesses.ts"
import * as ReservedKeys from "../../src/core/backend/ReservedKeys.ts"
import * as Service from "../../src/core/backend/Service.ts"
import { Hit } from "../../src/core/model/Answer.ts"
import { NoMoreServers } from "../../src/core/model/GhostDBError.ts"
import { inProcess } from "../../src/near/Invalidations.ts"
import { start } from "../cache/table-driven/scenes.ts"
import { settle } from "../support/cache.ts"
import * as TestClock from "../support/TestClock.ts"
import { counted, watch } from "./local/todos.ts"
import { makeServer, type NearOptions, nearCacheOn, noAnswer, onWrites } from "./processes.ts"

const valueOf = (key: string) => Effect.map(GhostDB.get(key), Option.getOrNull)

it.effect.each(["put", "flush"] as const)("nothing is held for two deadlines after a failed %s", (command) =>
  Effect.gen(function* () {
    const { db, during, readsOf } = yield* (yield* makeServer()).connect({ deadline: "1 second" })
    const { run } = yield* nearCacheOn(db)
    const write = command === "put" ? Effect.asVoid(GhostDB.put("key", 2)) : Effect.asVoid(GhostDB.flush)
    const failing = onWrites(() => noAnswer)
    yield* Effect.all([db.put("key", 1), during(failing, Effect.exit(run(write)))])
    const twice = readsOf(run(Effect.all([valueOf("key"), valueOf("key")])))
    const after = (millis: number) => Effect.andThen(TestClock.adjust(millis), twice)
    expect(yield* Effect.forEach([1999, 1], after)).toEqual([2, 1])
  })
)

it.effect("a writer learns that a client which fails open has dropped its write, and so can retry it", () =>
  Effect.gen(function* () {
    const { db, during } = yield* (yield* makeServer()).connect({ failOpen: true })
    const near = Service.backendOf((yield* nearCacheOn(db)).db)
    let drops = 0
    yield* during(() => noAnswer, near.put([{ key: "key", value: 1, ttl: 60 }], { onDropped: () => drops++ }))
    expect(drops).toBe(1)
  })
)

/** A near cache on a server that answers each key with `reply`, which gets whether the time left is asked for. */
const onServer = Effect.fnUntraced(function* (reply: (asksTimeLeft: boolean) => KeyResult<Read>) {
  const plain = Service.backendOf((yield* (yield* makeServer()).connect()).db)
  const gate = yield* Latch.make(true)
  const getMany: Backend["getMany"] = (keys, options) =>
    gate.whenOpen(Effect.sync(() => keys.map((key) => reply(options?.knowsTimeLeft?.(key) !== true))))
  const { db, stats } = yield* nearCacheOn(Service.make({ ...plain, getMany }))
  return { gate, near: Service.backendOf(db), size: Effect.map(stats, ({ size }) => size) }
})

describe("a tag's version that is read again, on a server that says its end only if asked,", () => {
  const key = ReservedKeys.tag("tag")
  const holding = Effect.gen(function* () {
    const server = { version: "old" }
    const reply = (asksTimeLeft: boolean) => Result.succeed(new Hit(server.version, asksTimeLeft ? 5000 : undefined))
    const scene = yield* onServer(reply)
    yield* scene.near.get(key)
    return { ...scene, server, readAgain: scene.near.get(key, { fresh: true }) }
  })

  it.effect("is held until its known end if it is unchanged", () =>
    Effect.gen(function* () {
      const { readAgain, size } = yield* holding
      const after = (millis: number) => Effect.andThen(TestClock.adjust(millis), size)
      expect(yield* Effect.andThen(readAgain, Effect.forEach([4000, 1000], after))).toEqual([1, 0])
    })
  )

  it.effect("is not held if it has changed, and neither is the old one", () =>
    Effect.gen(function* () {
      const { readAgain, server, size } = yield* holding
      server.version = "new"
      expect(yield* Effect.andThen(readAgain, size)).toBe(0)
    })
  )

  it.effect("is not held if its end has passed while the reply was on its way", () =>
    Effect.gen(function* () {
      const { gate, readAgain, size } = yield* holding
      const read = yield* Effect.andThen(gate.close, start(readAgain))
      yield* Effect.all([TestClock.adjust(5000), gate.open])
      expect([yield* Fiber.join(read), yield* size]).toMatchObject([{ value: "old" }, 0])
    })
  )

  it.effect("comes with its end for a near cache above, which may not know it", () =>
    Effect.gen(function* () {
      const { near } = yield* holding
      expect(yield* near.get(key, { fresh: true, withTimeLeft: true })).toMatchObject({ timeLeft: 5000 })
    })
  )
})

it.effect("a key that a read has not waited for is not held as absent", () =>
  Effect.gen(function* () {
    const { near, size } = yield* onServer(() => Guesses.unread)
    expect(yield* Effect.andThen(near.get("key"), size)).toBe(0)
  })
)

it.effect(
  "an absence is held without its fence, which a later load could not store with, and only if the read allows",
  () =>
    Effect.gen(function* () {
      const { db, readsOf } = yield* (yield* makeServer()).connect()
      const near = Service.backendOf((yield* nearCacheOn(db)).db)
      const [first, held] = yield* Effect.all([near.get("key"), near.get("key")])
      expect([first, held].map((read) => read._tag === "Miss" && read.fence !== undefined)).toEqual([true, false])
      expect(yield* readsOf(Effect.replicateEffect(near.get("other", { holdFor: 0 }), 2))).toBe(2)
    })
)

it.effect("the echo of a process's own flush does not end the silence of its channel", () =>
  Effect.gen(function* () {
    const { db, readsOf } = yield* (yield* makeServer()).connect()
    const invalidations = yield* inProcess
    const { run } = yield* nearCacheOn(db, { invalidations })
    yield* Effect.all([invalidations.publish({ _tag: "All", silent: true }), run(GhostDB.flush), settle])
    expect(yield* readsOf(run(Effect.all([valueOf("key"), valueOf("key")])))).toBe(2)
  })
)

it.effect("an early failure of a key is not final, since a client that fails open replaces it", () =>
  Effect.gen(function* () {
    const plain = Service.backendOf((yield* (yield* makeServer()).connect()).db)
    const getMany: Backend["getMany"] = (keys, options) =>
      Effect.suspend(() => {
        options?.onResult?.(0, Result.fail(new NoMoreServers({ failures: [] })))
        return plain.getMany(keys)
      })
    const { run } = yield* nearCacheOn(Service.make({ ...plain, getMany }))
    expect(yield* run(valueOf("key"))).toBe(null)
  })
)

describe("a consistent near cache", () => {
  /** Its channel confirms always, and each confirmation names the keys in `written`. */
  const setUp = Effect.fnUntraced(function* (own: Partial<Invalidations> = {}, options?: NearOptions) {
    const network = yield* (yield* makeServer()).connect()
    const [messages, written] = [yield* Queue.unbounded<Timed>(), Array.of<string>()]
    const invalidations: Invalidations = {
      publish: () => Effect.void,
      stream: Stream.fromQueue(messages),
      confirm: (confirms) => Queue.offerUnsafe(messages, { _tag: "Keys", keys: written.splice(0), confirms }),
      ...own
    }
    const near = yield* nearCacheOn(network.db, { ...options, invalidations, consistent: true })
    const tell = (message: Timed) => Effect.andThen(Queue.offer(messages, message), settle)
    yield* Effect.all([tell({ _tag: "All" }), network.db.put("key", 1), near.run(valueOf("key"))])
    return { ...network, near, tell, written }
  })

  it.effect("drops the keys that a confirmation names before it answers", () =>
    Effect.gen(function* () {
      const { db, near, written } = yield* setUp()
      yield* db.put("key", 2)
      written.push("key")
      expect(yield* near.run(valueOf("key"))).toBe(2)
    })
  )

  it.effect("answers after a confirmation, although the last poll is long ago", () =>
    Effect.gen(function* () {
      const { near, readsOf, tell } = yield* setUp()
      yield* Effect.all([tell({ _tag: "Keys", keys: [], until: 1000 }), TestClock.adjust(2000)])
      expect(yield* readsOf(near.run(valueOf("key")))).toBe(0)
    })
  )

  it.effect("tells a near cache above it the end of a value that it shares", () =>
    Effect.gen(function* () {
      const { db, near } = yield* setUp({}, { shareValues: true })
      yield* db.put("short", 1, 5)
      expect(yield* Service.backendOf(near.db).get("short", { withTimeLeft: true })).toMatchObject({ timeLeft: 5000 })
    })
  )

  it.effect("takes nothing from a near cache beneath it for a confirmed read that it has no room for", () =>
    Effect.gen(function* () {
      const { db } = yield* (yield* makeServer()).connect()
      const lower = yield* nearCacheOn(db)
      const upper = yield* nearCacheOn(lower.db, { capacity: 1, consistent: true })
      yield* Effect.all([db.put("key", 1), lower.db.get("key"), db.put("key", 2), settle])
      const near = Service.backendOf(upper.db)
      const batch = Effect.andThen(near.memory!.confirm(500), near.getMany(["key", ReservedKeys.tag("tag")]))
      const [read] = yield* NearCache.together(batch)
      expect(Result.getOrThrow(read!)).toMatchObject({ value: 2 })
    })
  )

  it.effect("holds no lock, even for a read that trusts memory", () =>
    Effect.gen(function* () {
      const { near } = yield* setUp()
      yield* near.clear
      yield* Service.backendOf(near.db).getMany([ReservedKeys.lock("key")], { trustsMemory: true })
      expect(yield* near.stats).toMatchObject({ size: 0 })
    })
  )

  it.effect("holds no absence if its channel may miss the first write of a key", () =>
    Effect.gen(function* () {
      const { db, near } = yield* setUp({ missesNewKeys: true })
      const read = near.run(valueOf("new"))
      expect(yield* Effect.all([read, Effect.andThen(db.put("new", 1), read)])).toEqual([null, 1])
    })
  )

  it.effect.each([
    ["local while its channel hears every write", {}, {}, true],
    ["shared while its channel is silent", {}, { silent: true }, false],
    ["shared while its channel leaves a server out", {}, { isPartial: true }, false],
    ["shared if its channel may miss the first write of a key", { missesNewKeys: true }, {}, false]
  ] as const)("keeps a local query %s", ([, channel, message, isLocal]) =>
    Effect.gen(function* () {
      const { db, near, tell } = yield* setUp(channel)
      yield* Effect.all([watch(near.db), tell({ _tag: "All", ...message })])
      yield* (yield* counted(near.db)).read(1)
      expect(Option.isNone(yield* db.get("todos:1"))).toBe(isLocal)
    })
  )

  it.effect("ends its local values when the marker is reported", () =>
    Effect.gen(function* () {
      const { near, tell } = yield* setUp()
      const { read } = yield* Effect.andThen(watch(near.db), counted(near.db))
      const afterReport = Effect.andThen(tell({ _tag: "Keys", keys: [ReservedKeys.localMarker] }), read(1))
      expect(yield* Effect.all([read(1), read(1), afterReport, read(1)])).toEqual([1, 1, 2, 2])
    })
  )
})
