/** Local queries in two processes that disagree on whether a node is dead. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Queue, Schedule, Stream } from "effect"
import {
  Client,
  GhostDB,
  type GhostDBOptions,
  type GhostDBService,
  NodeServer,
  SocketTransport,
  TestCluster
} from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { settle } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import * as TestClock from "../../support/TestClock.ts"
import { until } from "../../support/until.ts"
import { consistent } from "../confirming.ts"
import { nearCacheOn } from "../processes.ts"
import { counted, options, watch, write } from "./todos.ts"

/** Each node owns the tags of some of these rows. */
const ids = Array.from({ length: 30 }, (_, at) => at * 7919)

const twoSeconds = Effect.repeat(Effect.andThen(TestClock.adjust(100), settle), { times: 19 })

/** Such a process does not look for a dead node by itself. */
const late = { revive: Schedule.spaced("1 hour") }

/** A reader and a writer that have both found `node-2` dead. */
const withDeadNode = Effect.fnUntraced(function* (reader: GhostDBService, ofWriter: GhostDBOptions = {}) {
  const cluster = yield* TestCluster
  const writer = inProcess(yield* cluster.client(ofWriter))
  const near = yield* nearCacheOn(reader, { ...consistent, capacity: 1000 })
  yield* watch(near.db)
  let [version, loads] = [0, 0]
  const load = Effect.sync(() => {
    loads++
    return version
  })
  const query = Outbox.query("todos", () => load, options)
  const readAll = near.run(Effect.forEach(ids, (id) => query(id)))
  /** Writes all rows, which the reader must then load once each. */
  const change = Effect.gen(function* () {
    yield* readAll
    version++
    loads = 0
    yield* writer(Effect.forEach(ids, write))
    expect(new Set([...(yield* readAll), ...(yield* readAll)])).toEqual(new Set([version]))
    expect(loads).toBe(ids.length)
  })
  const isLocal = Effect.gen(function* () {
    // A read whose confirmation meets the reports of the flush may take the shared path.
    yield* Effect.all([writer(GhostDB.flush), settle, readAll])
    return Option.isNone(yield* writer(GhostDB.get("todos:0")))
  })
  yield* Effect.all([change, cluster.stop("node-2"), twoSeconds, change])
  return { change, isLocal, restart: Effect.andThen(cluster.start("node-2", { keep: true }), twoSeconds) }
})

describe("a local query", () => {
  for (const failover of ["standIn", "whenDown"] as const) {
    it.effect(`sees the writes of a process that has revived a node before it: ${failover}`, () =>
      Effect.gen(function* () {
        const { change, restart } = yield* withDeadNode(yield* (yield* TestCluster).client({ ...late, failover }), {
          failover
        })
        yield* Effect.all([restart, change, change])
      }).pipe(Effect.provide(TestCluster.layer()))
    )
  }

  it.effect("sees the writes of a process that revives a node after it", () =>
    Effect.gen(function* () {
      const { change, restart } = yield* withDeadNode(yield* GhostDB, late)
      yield* Effect.all([restart, change, change])
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("sees writes on a node that was dead when its near cache was made", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      yield* cluster.stop("node-2")
      const reader = yield* cluster.client(late)
      yield* Effect.ignore(reader.nodeSize("node-2"))
      const { change, restart } = yield* withDeadNode(reader)
      yield* Effect.all([restart, change, change])
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.effect("shares its values until a dead node returns", () =>
    Effect.gen(function* () {
      const { isLocal, restart } = yield* withDeadNode(yield* GhostDB)
      expect([yield* isLocal, yield* Effect.andThen(restart, isLocal)]).toEqual([false, true])
    }).pipe(Effect.provide(TestCluster.layer()))
  )

  it.live("shares its values until a dead node leaves the list", () =>
    Effect.gen(function* () {
      const [live, dead] = [yield* NodeServer.make(), yield* NodeServer.make()]
      const lists = yield* Queue.unbounded<ReadonlyArray<string>>()
      const client = yield* Client.make({ nodes: [live.address, dead.address], changes: Stream.fromQueue(lists) })
      const near = yield* nearCacheOn(client, consistent)
      yield* watch(near.db)
      const { read } = yield* counted(near.db)
      let id = 0
      const entry = Effect.suspend(() => Effect.andThen(read(++id), client.get(`todos:${id}`)))
      yield* dead.stop
      yield* until(Effect.map(entry, Option.isSome))
      yield* until(Effect.map(Effect.andThen(read(0), near.stats), ({ hits }) => hits > 0))
      expect(Option.isSome(yield* entry)).toBe(true)
      yield* Queue.offer(lists, [live.address])
      yield* until(Effect.map(Effect.replicateEffect(entry, 5), (all) => all.every(Option.isNone)))
    }).pipe(Effect.provide(SocketTransport.layer))
  )
})
