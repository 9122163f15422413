/** A cluster of three nodes of each release is upgraded to the current sources, and keeps what it has stored. */
import { mkdtempSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { describe, expect, it } from "@effect/vitest"
import { Clock, Context, Effect, Exit, Fiber, Layer, Option, References, Schedule, Schema, Scope, Stream } from "effect"
import { type GhostDBService, Ring } from "effect-ghostdb"
import { freePort } from "../redis/servers.ts"
import * as Clocks from "../support/Clocks.ts"
import { inProcess } from "../support/clusters.ts"
import { host } from "../support/host.ts"
import { defaults, standalone } from "../support/standalone.ts"
import { fileOf, load, type Release, releases, sources } from "./releases.ts"

/** Serves until the scope closes, and then writes its snapshot. */
type Serve = (port: number, snapshot: string) => Effect.Effect<unknown, unknown, Scope.Scope>

const current: Serve = (port, snapshot) => standalone({ host, port, snapshot })

/** The nodes of a release. The oldest one has only nodes for development, which keep nothing. */
const nodesOf = async (name: string): Promise<{ readonly serve: Serve; readonly saves: boolean }> => {
  const { NodeServer, StandaloneNode } = await import(fileOf(name))
  if (StandaloneNode === undefined) return { serve: (port) => NodeServer.make({ host, port }), saves: false }
  return {
    serve: (port, snapshot) => StandaloneNode.make({ ...defaults, host, port, snapshot, product: name }),
    saves: true
  }
}

/** The node has been up for an hour. One that is only as old as a request is slow cannot vouch for an absence. */
const longAgo =
  (serve: Serve): Serve =>
  (port, snapshot) =>
    Effect.clockWith((clock) => {
      let behind = 3_600_000
      const earlier = Clocks.make({
        wall: () => clock.currentTimeMillisUnsafe() - behind,
        monotonic: () => clock.monotonicTimeNanosUnsafe(),
        sleep: (duration) => clock.sleep(duration)
      })
      return Effect.tap(Effect.provideService(serve(port, snapshot), Clock.Clock, earlier), () => {
        behind = 0
      })
    })

/** A port and a snapshot, which nodes of any release use in turn. */
const slot = Effect.gen(function* () {
  const port = yield* freePort
  const snapshot = join(mkdtempSync(join(tmpdir(), "ghostdb-")), `${port}.snapshot`)
  let scope = yield* Scope.make()
  const stop = Effect.suspend(() => Scope.close(scope, Exit.void))
  yield* Effect.addFinalizer(() => stop)
  const start = Effect.fnUntraced(function* (serve: Serve) {
    scope = yield* Scope.make()
    yield* Effect.orDie(Scope.provide(serve(port, snapshot), scope))
  })
  return { address: `${host}:${port}`, start, stop }
})

const replicas = 40

const clientOf = ({ Client, GhostDB, SocketTransport }: Release, nodes: ReadonlyArray<string>) =>
  // A busy machine must not look like a dead node.
  Client.layer({
    nodes,
    replicas,
    attemptTimeout: "1 minute",
    deadline: "2 minutes",
    revive: Schedule.spaced(20)
  }).pipe(
    Layer.provide(SocketTransport.layer),
    Layer.build,
    Effect.map((context) => Context.get(context, GhostDB)),
    Effect.orDie
  )

const keys = Array.from({ length: 200 }, (_, at) => `key ${at}`)

const taggedOf = ({ GhostDB }: Release) =>
  GhostDB.forSchema(Schema.String, { prefix: "tagged:", ttl: "1 hour", expiry: "exact", tags: ["all"] })

/** Stores a plain and a tagged entry for each key. */
const fill = (release: Release, db: GhostDBService) =>
  Effect.forEach(keys, (key) => Effect.zip(db.put(key, key, 3600), taggedOf(release).put(key, key))).pipe(inProcess(db))

/** How many entries of each kind a client of the sources reads. */
const count = (db: GhostDBService) =>
  Effect.all({
    plain: Effect.filter(keys, (key) => Effect.map(db.get(key), Option.contains<unknown>(key))),
    tagged: Effect.filter(keys, (key) => Effect.map(taggedOf(sources).get(key), Option.contains(key)))
  }).pipe(
    Effect.map(({ plain, tagged }) => ({ plain: plain.length, tagged: tagged.length })),
    inProcess(db)
  )

const all = { plain: keys.length, tagged: keys.length }

/** Reads the plain entries and writes others until the scope closes. A command may fail while nodes are away. */
const underLoad = (db: GhostDBService) =>
  Effect.forEach(keys, (key) => Effect.ignore(Effect.zip(db.get(key), db.put(`other ${key}`, 1, 3600)))).pipe(
    Effect.repeat(Schedule.spaced(1)),
    Effect.forkScoped
  )

const untilDead = (db: GhostDBService, nodes: number) =>
  Stream.runHead(Stream.filter(db.topology, ({ dead }) => dead.length === nodes))

const test = (name: string, body: Effect.Effect<void, unknown, Scope.Scope>) =>
  it.live(name, () => Effect.provideService(Effect.scoped(body), References.MinimumLogLevel, "Error"))

for (const name of releases) {
  const release = await load(name)
  const { saves, serve } = await nodesOf(name)
  const hasHandovers = releases.indexOf(name) >= releases.indexOf("0.1.0-7e3bb5f")

  /** Three nodes of the release, which a client of the release has filled. */
  const filled = Effect.gen(function* () {
    const slots = yield* Effect.replicateEffect(slot, 3)
    for (const { start } of slots) yield* start(longAgo(serve))
    const nodes = slots.map(({ address }) => address)
    yield* Effect.scoped(Effect.flatMap(clientOf(release, nodes), (db) => fill(release, db)))
    return { slots, nodes, client: (of = sources) => clientOf(of, nodes) }
  })
  const kept = saves ? all : { plain: 0, tagged: 0 }

  describe(`three nodes of ${name} keep ${saves ? "their entries" : "nothing, but serve"} when they are upgraded`, () => {
    test(
      "all at once",
      Effect.gen(function* () {
        const { client, slots } = yield* filled
        for (const { stop } of slots) yield* stop
        for (const { start } of slots) yield* start(current)
        const db = yield* client()
        expect(yield* count(db)).toEqual(kept)
        yield* fill(sources, db)
        expect(yield* count(db)).toEqual(all)
      })
    )

    test(
      "all at once, and restarted before any client has come",
      Effect.gen(function* () {
        const { client, slots } = yield* filled
        for (let round = 0; round < 2; round++) {
          for (const { stop } of slots) yield* stop
          for (const { start } of slots) yield* start(current)
        }
        expect(yield* count(yield* client())).toEqual(kept)
      })
    )

    test(
      "one at a time, without load",
      Effect.gen(function* () {
        const { client, slots } = yield* filled
        for (const { start, stop } of slots) yield* Effect.andThen(stop, start(current))
        expect(yield* count(yield* client())).toEqual(kept)
      })
    )

    for (const [whose, program] of [
      ["the release", release],
      ["the sources", sources]
    ] as const) {
      test(
        `one at a time, under the load of a program of ${whose}`,
        Effect.gen(function* () {
          const { client, slots } = yield* filled
          const db = yield* client(program)
          const load = yield* underLoad(db)
          for (const { start, stop } of slots) {
            yield* stop
            yield* untilDead(db, 1)
            yield* start(current)
            yield* untilDead(db, 0)
          }
          yield* Fiber.interrupt(load)
          expect(yield* count(yield* client())).toEqual(kept)
        })
      )
    }

    if (saves && !hasHandovers) {
      test(
        "all at once, and found by a client while the others are still away",
        Effect.gen(function* () {
          const { client, slots } = yield* filled
          const db = yield* client()
          const load = yield* underLoad(db)
          for (const { stop } of slots) yield* stop
          yield* untilDead(db, 3)
          for (const [at, { start }] of slots.entries()) yield* Effect.andThen(start(current), untilDead(db, 2 - at))
          yield* Fiber.interrupt(load)
          expect((yield* count(db)).plain).toBe(all.plain)
        })
      )
    }

    test(
      "but not what an upgraded stand-in has replaced meanwhile",
      Effect.gen(function* () {
        const { client, nodes, slots } = yield* filled
        const [last, ...others] = slots
        for (const { start, stop } of others) yield* Effect.andThen(stop, start(current))
        yield* last!.stop
        const ring = Ring.make(nodes, { replicas })
        const [deleted, ...rest] = keys.filter((key) => Ring.owner(ring, key) === last!.address)
        yield* Effect.scoped(Effect.flatMap(client(), (db) => db.delete(deleted!)))
        yield* last!.start(current)
        const db = yield* client()
        expect(yield* db.get(deleted!)).toEqual(Option.none())
        expect((yield* inProcess(db)(sources.GhostDB.getSomes(rest))).size).toBe(saves ? rest.length : 0)
      })
    )

    test(
      "and a write wins over a load of a program that was idle during the upgrade",
      Effect.gen(function* () {
        const { client, slots } = yield* filled
        const idle = yield* client()
        yield* count(idle)
        for (const { start, stop } of slots) yield* Effect.andThen(stop, start(current))
        const other = yield* client()
        const store = sources.GhostDB.forSchema(Schema.String, { prefix: "raced:", ttl: 60 })
        const slowLoad = Effect.as(inProcess(other)(store.put("a", "new")), "old")
        yield* inProcess(idle)(store.getOrElse("a", slowLoad))
        expect(yield* inProcess(other)(store.get("a"))).toEqual(Option.some("new"))
      })
    )
  })
}
