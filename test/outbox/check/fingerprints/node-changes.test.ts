/** The fingerprints of two tables, without a database, while a new list of nodes reaches the processes one by one. */
import { expect, it } from "@effect/vitest"
import { Effect, Option, Queue, Schema, Stream } from "effect"
import { Client, GhostDB, type GhostDBService, NodeServer, Ring, SocketTransport, TestCluster } from "effect-ghostdb"
import * as PendingRemovals from "../../../../src/cache/flight/PendingRemovals.ts"
import * as ReservedKeys from "../../../../src/core/backend/ReservedKeys.ts"
import * as Service from "../../../../src/core/backend/Service.ts"
import * as Reconciler from "../../../../src/outbox/check/fingerprints/Reconciler.ts"
import * as Health from "../../../../src/outbox/check/Health.ts"
import { recorder } from "../../../support/recorder.ts"
import * as TestClock from "../../../support/TestClock.ts"
import { until } from "../../../support/until.ts"

type Nodes = ReadonlyArray<string>

const replicas = 100
const tagOf = (name: string) => `outbox-table:${name}`
const fingerprintOf = (table: string) => ReservedKeys.ofOutbox(`ring/${tagOf(table)}`)
const rowsOf = (table: string) => Array.from({ length: 40 }, (_, id) => `${table}/id=${id}`)

const store = GhostDB.store("row", Schema.String, { ttl: "1 day" })
const read = (row: string, value: string) =>
  store.getOrElse(row, Effect.succeed(value), { tags: [tagOf(row.replace(/id.*/, "")), tagOf(row)] })

/** Each step of a test has its own time, since a load is not stored in the millisecond of an invalidation. */
const later = TestClock.adjust("6 seconds")

/** A client's fingerprints, and the tables that they invalidate. The next invalidation first runs `beforeInvalidation`. */
const fingerprintsOn = Effect.fnUntraced(function* (client: GhostDBService, tables: ReadonlyArray<string>) {
  const backend = Service.backendOf(client)
  const invalidated: Array<string> = []
  const beforeInvalidation: Array<Effect.Effect<unknown>> = []
  const put: typeof backend.put = (entries, options) => {
    const some = tables.filter((table) => entries.some(({ key }) => key === ReservedKeys.tag(tagOf(table))))
    invalidated.push(...some)
    return Effect.andThen(
      Effect.all(some.length > 0 ? beforeInvalidation.splice(0) : []),
      backend.put(entries, options)
    )
  }
  const fingerprints = yield* Reconciler.make({
    backend: { ...backend, put },
    health: yield* Health.make([], 200),
    tableStates: tables.map((table) => ({
      tags: [table, `${table}/`].map((name) => ReservedKeys.tag(tagOf(name))),
      fingerprints: [],
      isReliable: true
    }))
  })
  return { backend, beforeInvalidation, invalidated, fingerprints }
})

const processOn = Effect.fnUntraced(function* (nodes: Nodes, tables: ReadonlyArray<string>, firstPoints = replicas) {
  const lists = yield* Queue.unbounded<Nodes>()
  let [given, pulls] = [0, 0]
  const next = Effect.suspend(() => {
    pulls++
    return Queue.take(lists)
  })
  const options = { changes: Stream.fromEffectRepeat(next), failOpen: true }
  const client = yield* (yield* TestCluster).client(options)
  /** Returns when the client asks for the list after this one. */
  const give = (list: Nodes, points = replicas) =>
    Effect.suspend(() => {
      const number = ++given
      return Effect.andThen(
        Queue.offer(lists, Object.assign([...list], { replicas: points })),
        until(() => pulls > number)
      )
    })
  yield* give(nodes, firstPoints)
  const { backend, invalidated, fingerprints, beforeInvalidation } = yield* fingerprintsOn(client, tables)
  yield* Effect.all([fingerprints.start(Effect.void), later])
  const run = <A, E>(effect: Effect.Effect<A, E, GhostDB>) =>
    Effect.tap(Effect.provideService(effect, GhostDB, client), () => later)
  const different = <E>(reads: ReadonlyArray<Effect.Effect<string, E, GhostDB>>) =>
    run(Effect.map(Effect.all(reads), (values) => [...new Set(values)].sort().join()))
  return {
    invalidated,
    beforeInvalidation,
    give,
    /** The different values of a table's rows, if loads give `value`. */
    read: (table: string, value: string) => different(rowsOf(table).map((row) => read(row, value))),
    readNested: (table: string, value: string) =>
      different(rowsOf(table).map((row) => store.getOrElse(`made of ${row}`, read(row, value)))),
    write: (table: string) => run(GhostDB.expireTags(rowsOf(table).map(tagOf))),
    /** Gives the process a list, and returns the tables that it invalidates for it. */
    follow: (list: Nodes, points?: number) =>
      Effect.gen(function* () {
        const before = invalidated.length
        yield* give(list, points)
        yield* until(() => PendingRemovals.of(backend.context).size === 0)
        yield* later
        return invalidated.slice(before)
      })
  }
})

/** The tables' own tags and fingerprints stay on their nodes, since a move of those would invalidate them by chance. */
const scene = Effect.gen(function* () {
  const cluster = yield* TestCluster
  const [four, three] = [cluster.nodes, cluster.nodes.slice(0, 3)]
  const ring = Ring.make(four, { replicas })
  const stays = (key: string) => three.includes(Option.getOrThrow(Ring.lookup(ring, key)))
  const tables = [..."abcdefghijklmnop"]
    .filter((name) => stays(ReservedKeys.tag(tagOf(`${name}/`))) && stays(fingerprintOf(name)))
    .slice(0, 2)
  const start = (nodes: Nodes, points?: number) => processOn(nodes, tables, points)
  return {
    cluster,
    four,
    three,
    tables,
    table: tables[0]!,
    start,
    early: yield* start(three),
    late: yield* start(three)
  }
})

const inCluster = Effect.provide([TestCluster.layer({ nodes: 4 }), recorder().layer])

it.effect("a process that follows late leaves no old value of what it has written meanwhile", () =>
  Effect.gen(function* () {
    const { early, four, late, table } = yield* scene
    yield* Effect.all([early.follow(four), early.read(table, "old"), late.write(table)])
    yield* late.follow(four)
    expect(yield* early.read(table, "new")).toBe("new")
  }).pipe(inCluster)
)

it.effect("a value that a late process has made of an old one does not stay", () =>
  Effect.gen(function* () {
    const { early, four, late, table } = yield* scene
    yield* Effect.all([early.follow(four), late.read(table, "old"), early.write(table)])
    yield* Effect.all([early.readNested(table, "new"), late.readNested(table, "new"), late.follow(four)])
    expect(yield* early.readNested(table, "new")).toBe("new")
  }).pipe(inCluster)
)

it.effect("scaling out and back, again and again, leaves no old value of a writer that has exited", () =>
  Effect.gen(function* () {
    const { early, four, start, table, three } = yield* scene
    for (const [step, nodes] of [four, three, four, three].entries()) {
      yield* early.follow(nodes)
      expect(yield* early.read(table, `${step}`)).toBe(`${step}`)
      yield* early.follow(nodes === four ? three : four)
      yield* Effect.scoped(Effect.flatMap(start(nodes === four ? three : four), ({ write }) => write(table)))
      yield* early.follow(nodes)
      expect(yield* early.read(table, `${step + 1}`)).toBe(`${step + 1}`)
    }
  }).pipe(inCluster)
)

it.effect("the fingerprint that a node has kept from its earlier time in the list spares nothing", () =>
  Effect.gen(function* () {
    const { start, tables, three } = yield* scene
    const [one, other] = [three.slice(0, 1), three.slice(1, 2)]
    const process = yield* start(one)
    for (const nodes of [other, one, other]) expect(yield* process.follow(nodes)).toEqual(tables)
  }).pipe(inCluster)
)

it.effect("a deploy with another list invalidates once", () =>
  Effect.gen(function* () {
    const { four, start, tables, three } = yield* scene
    const processes = yield* Effect.forEach([three, four, four, three], (nodes) => start(nodes))
    expect(processes.map(({ invalidated }) => invalidated)).toEqual([[], tables, [], tables])
  }).pipe(inCluster)
)

it.effect("each process invalidates once for other nodes, or another number of replicas", () =>
  Effect.gen(function* () {
    const { early, four, late, start, tables } = yield* scene
    expect([yield* early.follow(four), yield* late.follow(four)]).toEqual([tables, tables])
    expect([yield* early.follow(four, 50), yield* late.follow(four, 50)]).toEqual([tables, tables])
    expect((yield* start(four, 50)).invalidated).toEqual([])
  }).pipe(inCluster)
)

it.effect("a list that comes during an invalidation gets one of its own", () =>
  Effect.gen(function* () {
    const { early, four, tables, three } = yield* scene
    early.beforeInvalidation.push(early.give(three))
    expect(yield* early.follow(four)).toEqual([...tables, ...tables])
  }).pipe(inCluster)
)

it.effect("the first list of a client that has started without one is compared as at a start", () =>
  Effect.gen(function* () {
    const { address, node } = yield* NodeServer.make({ host: "127.0.0.1", port: 0 })
    const invalidatedByNext = Effect.gen(function* () {
      const changes = yield* Queue.unbounded<Nodes>()
      const client = yield* Client.make({ nodes: [], changes: Stream.fromQueue(changes), failOpen: true })
      const { invalidated, fingerprints } = yield* fingerprintsOn(client, ["a"])
      yield* Effect.andThen(Queue.offer(changes, [address]), fingerprints.start(Effect.void))
      yield* until(Effect.map(node.entries, (all) => all.some(({ value }) => value === '"1 1 0@0"')))
      return invalidated
    }).pipe(Effect.scoped)
    expect([yield* invalidatedByNext, yield* invalidatedByNext]).toEqual([[], []])
    const backend = Service.backendOf(yield* Client.make({ nodes: [address] }))
    yield* backend.put([{ key: fingerprintOf("a"), value: "another ring@0", ttl: 3600 }])
    expect([yield* invalidatedByNext, yield* invalidatedByNext]).toEqual([["a"], []])
  }).pipe(Effect.provide([SocketTransport.layer, recorder().layer]))
)

it.effect("a reordered list, and a node that dies and returns, invalidate nothing", () =>
  Effect.gen(function* () {
    const { cluster, early, start, table, three } = yield* scene
    yield* Effect.all([early.read(table, "kept"), early.follow(three.toReversed())])
    expect(yield* early.read(table, "a needless load")).toBe("kept")
    for (const node of three) {
      yield* cluster.stop(node)
      yield* early.read(table, "kept")
      yield* Effect.all([early.follow(three), cluster.start(node, { keep: true }), TestClock.adjust("1 minute")])
    }
    expect([early.invalidated, (yield* start(three.toReversed())).invalidated]).toEqual([[], []])
  }).pipe(inCluster)
)
