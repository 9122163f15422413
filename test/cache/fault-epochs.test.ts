/** Nodes miss removals, because keys have moved or a server without hints was away. */
import { describe, expect, it } from "@effect/vitest"
import { Clock, Effect, Layer, Logger, Option, Queue, type Scope, Stream } from "effect"
import { Client, GhostDB, NodeServer, Ring, SocketTransport, TestCluster } from "effect-ghostdb"
import * as Clocks from "../support/Clocks.ts"
import * as NameServer from "../support/NameServer.ts"
import { patient } from "../support/patient.ts"
import { shop } from "../support/prices.ts"
import { nodesOn } from "../support/sharedHostName.ts"
import { isLinux } from "../support/tools.ts"
import { poll } from "../support/until.ts"

type Program<A> = Effect.Effect<A, unknown, GhostDB>

const replicas = 50
const hits = { old: 0, loads: 0 }

let skipped = 0

/** Lets so much time pass that the next read asks the nodes for news. */
const skip = Effect.sync(() => (skipped += 11_000))

const skippable = Effect.map(Clock.Clock, (real) =>
  Clocks.make({
    wall: () => Date.now() + skipped,
    monotonic: () => process.hrtime.bigint() + BigInt(skipped) * 1_000_000n,
    sleep: (duration) => real.sleep(duration)
  })
)

const processOn = Effect.fnUntraced(function* (nodes: ReadonlyArray<string>) {
  const changes = yield* Queue.unbounded<ReadonlyArray<string>>()
  const options = { nodes, replicas, changes: Stream.fromQueue(changes), idleTimeout: "1 day" } as const
  const db = yield* Effect.provide(Client.make({ ...options, ...patient }), yield* Layer.build(SocketTransport.layer))
  const run = <A>(effect: Program<A>) => Effect.provideService(effect, GhostDB, db)
  const list = (nodes: ReadonlyArray<string>) =>
    Effect.andThen(
      Queue.offer(changes, nodes),
      poll(run(GhostDB.ring), (ring) => Ring.nodes(ring).join() === nodes.join())
    )
  return { run, list }
})

/** Runs an effect in a process that exits afterwards. */
const briefly = <A>(nodes: ReadonlyArray<string>, effect: Program<A>) =>
  Effect.scoped(Effect.flatMap(processOn(nodes), ({ run }) => run(effect)))

const nodesOf = (count: number) =>
  Effect.replicateEffect(
    Effect.map(NodeServer.make({ port: 0 }), ({ address }) => address),
    count
  )

/** How many prices and offers have their key or their tag on different nodes in two rings. */
const movedBetween = (keys: ReadonlyArray<string>, ...lists: ReadonlyArray<ReadonlyArray<string>>) => {
  const rings = lists.map((nodes) => Ring.make(nodes, { replicas }))
  const hasMoved = (key: string) => new Set(rings.map((ring) => Ring.owner(ring, key))).size > 1
  const offers = keys.filter((key) => hasMoved(`offer:${key}`) || hasMoved(`\u0001tag:offer ${key}`))
  return keys.filter((key) => hasMoved(`price:${key}`)).length + offers.length
}

const test = (name: string, body: () => Generator<Effect.Effect<unknown, unknown, Scope.Scope>, void, never>) =>
  it.live(name, () =>
    Effect.provide(Effect.provideServiceEffect(Effect.gen(body), Clock.Clock, skippable), Logger.layer([]))
  )

describe("a change of nodes and back", () => {
  test("gives a running process no old value, and spares what has not moved and what was put", function* () {
    const four = yield* nodesOf(4)
    const three = four.slice(0, 3)
    const { fill, keptCarts, keys, oldByGet, raise, read } = shop()
    const { list, run } = yield* processOn(three)
    yield* Effect.all([run(fill), list(four), list(three)])
    expect(yield* run(read)).toEqual({ old: 0, loads: movedBetween(keys, three, four) })
    yield* Effect.all([list(four), run(raise), list(three)])
    expect([yield* run(oldByGet), yield* run(keptCarts)]).toEqual([0, keys])
    expect([(yield* run(read)).old, yield* run(read), yield* briefly(three, read)]).toEqual([0, hits, hits])
  })

  for (const [first, second] of [
    [3, 4],
    [4, 3],
    [1, 2],
    [2, 1]
  ] as const) {
    test(`by deploys, from ${first} nodes to ${second}, gives a new process no old value`, function* () {
      const all = yield* nodesOf(Math.max(first, second))
      const [usual, interim] = [all.slice(0, first), all.slice(0, second)]
      const { fill, keptCarts, keys, oldByGet, raise, read } = shop()
      yield* Effect.andThen(briefly(usual, fill), briefly(interim, raise))
      expect([yield* briefly(usual, oldByGet), yield* briefly(usual, keptCarts)]).toEqual([0, keys])
      expect([(yield* briefly(usual, read)).old, yield* briefly(usual, read)]).toEqual([0, hits])
    })
  }
})

test("a deploy with one of the nodes reaches a program that has only loaded", function* () {
  const nodes = yield* nodesOf(2)
  const { raise, read } = shop()
  yield* Effect.andThen(briefly(nodes, read), briefly(nodes.slice(0, 1), raise))
  expect([(yield* briefly(nodes, read)).old, yield* briefly(nodes, read)]).toEqual([0, hits])
})

test("it also reaches such a program while that runs", function* () {
  const nodes = yield* nodesOf(2)
  const { raise, read } = shop()
  const { run } = yield* processOn(nodes)
  yield* Effect.all([run(read), briefly(nodes.slice(0, 1), raise), skip])
  expect([(yield* run(read)).old, yield* run(read)]).toEqual([0, hits])
})

test("the removals of a process that still has the old list reach the moved keys", function* () {
  const four = yield* nodesOf(4)
  const { fill, raise, read } = shop()
  const newer = yield* processOn(four)
  yield* Effect.scoped(
    Effect.flatMap(processOn(four.slice(0, 3)), ({ run }) => Effect.all([run(fill), newer.run(read), run(raise)]))
  )
  yield* skip
  expect([(yield* newer.run(read)).old, yield* newer.run(read)]).toEqual([0, hits])
})

test("a deploy with the same nodes in another order loads nothing", function* () {
  const nodes = yield* nodesOf(3)
  const { fill, raise, read } = shop()
  yield* briefly(nodes, Effect.andThen(raise, fill))
  expect(yield* briefly(nodes.toReversed(), read)).toEqual(hits)
})

describe.skipIf(!isLinux)("a name that moves while its old node runs", () => {
  test("gives the old node's process no hits until it has moved back, and no old value afterwards", function* () {
    const names = yield* NameServer.make
    const nodes = [`${names.set("moving", ["127.0.0.1"])}:${yield* nodesOn()}`]
    const { fill, keptCarts, keys, raise, read, size } = shop(2)
    const { run } = yield* processOn(nodes)
    const later = Effect.andThen(skip, run(read))
    yield* run(fill)
    names.set("moving", ["127.0.0.2"])
    yield* briefly(nodes, raise)
    yield* poll(later, ({ old }) => old === 0)
    expect([yield* run(read), yield* run(keptCarts)]).toEqual([{ old: 0, loads: size }, keys])
    yield* briefly(nodes, raise)
    names.set("moving", ["127.0.0.1"])
    const last = yield* poll(later, ({ loads }) => loads === 0)
    expect(last).toEqual(hits)
  })
})

describe("a Go server that returns", () => {
  const outage = Effect.fnUntraced(function* <A>(node: string, meanwhile: Program<A>) {
    const cluster = yield* TestCluster
    const isListed = Effect.map(GhostDB.ring, (ring) => Ring.nodes(ring).includes(node))
    yield* cluster.inject(node, "refuse")
    yield* poll(Effect.andThen(GhostDB.get("price:0"), isListed), (is) => !is)
    const result = yield* meanwhile
    yield* Effect.andThen(
      cluster.heal(),
      poll(isListed, (is) => is)
    )
    return result
  })
  const onGoServers = (name: string, body: (node: string) => Effect.Effect<void, unknown, GhostDB | TestCluster>) =>
    it.live(name, () =>
      Effect.flatMap(GhostDB.ring, (ring) => body(Option.getOrThrow(Ring.lookup(ring, "price:0")))).pipe(
        Effect.provide(TestCluster.layer({ emulateQuirks: true, dialect: "v2" })),
        Effect.provide(Logger.layer([]))
      )
    )

  onGoServers("serves no value that was removed meanwhile, and nor does its stand-in in the next outage", (node) =>
    Effect.gen(function* () {
      const { fill, keptCarts, keys, oldByGet, raise, read } = shop()
      yield* Effect.andThen(fill, outage(node, Effect.andThen(raise, read)))
      expect([yield* oldByGet, yield* keptCarts, (yield* read).old, yield* read]).toEqual([0, keys, 0, hits])
      yield* raise
      expect(yield* outage(node, oldByGet)).toBe(0)
    })
  )

  onGoServers("keeps its values if nothing was written meanwhile, however often it is away", (node) =>
    Effect.gen(function* () {
      const { oldByGet, read } = shop()
      yield* read
      for (let round = 0; round < 2; round++) expect(yield* Effect.andThen(outage(node, oldByGet), read)).toEqual(hits)
    })
  )
})
