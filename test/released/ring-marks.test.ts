/** A change of the nodes beside a release. The mark of a ring is a stored format, which `marks.test.ts` has at a start. */
import { assert, describe, layer } from "@effect/vitest"
import { Context, Effect, Latch, Layer, Option, Schema, Stream } from "effect"
import type { GhostDB as Cache } from "effect-ghostdb"
import { isolated, noPolls, run, serverLayer, session } from "../outbox/support.ts"
import * as Postgres from "../support/postgres.ts"
import { poll } from "../support/until.ts"
import { migration, type Node, of, reset, schemas, startNode } from "./declaredTables.ts"
import { patient } from "./namedStores.ts"
import { codeSince, previous, type Release, sources } from "./releases.ts"

const releases = await codeSince("0.10.0-e14565d")

const markKey = "\u0001outbox:ring/outbox-table:orgs"
const ids = Array.from({ length: 40 }, (_, id) => id)

/** The different values that the nodes have for the mark. */
const marksOn = (nodes: ReadonlyArray<Node>) =>
  Effect.map(
    Effect.forEach(nodes, ({ node }) => node.entries),
    (all) => all.flat().flatMap(({ key, value }): ReadonlyArray<string> => (key === markKey ? [JSON.parse(value)] : []))
  )

/** Starts a process on the first `count` nodes. It gets all of them with `follow`. */
const startProcess = (release: Release, nodes: ReadonlyArray<Node>, count: number) =>
  Effect.gen(function* () {
    const { Client, GhostDB, Outbox, SocketTransport } = release
    const [addresses, isChanged] = [nodes.map(({ address }) => address), yield* Latch.make()]
    const client = Client.layer({
      nodes: addresses.slice(0, count),
      changes: Stream.fromEffect(Effect.as(isChanged.await, addresses)),
      attemptTimeout: "1 minute",
      deadline: "2 minutes"
    })
    const { orgs, todos } = of(release)
    const layers = Layer.provideMerge(
      Outbox.layer([orgs, todos], noPolls),
      Layer.provide(client, SocketTransport.layer)
    )
    const db = Context.get(yield* (yield* session(undefined, {}))(Layer.build(layers)), GhostDB)
    const store = GhostDB.store("todo", Schema.String, patient)
    const inProcess = Effect.provideService(GhostDB, db)
    const each = <A, E>(call: (id: number) => Effect.Effect<A, E, Cache>) => inProcess(Effect.forEach(ids, call))
    const cached = Effect.map(
      each((id) => store.get(`${id}`)),
      (all) => all.map(Option.getOrUndefined)
    )
    const read = (value: string) =>
      each((id) => store.getOrElse(`${id}`, Effect.as(Outbox.reads(todos.where({ id })), value)))
    return {
      cached,
      read,
      /** Reads until all values are cached. */
      fill: (value: string) => poll(Effect.andThen(read(value), cached), (all) => all.every((one) => one === value)),
      write: Effect.andThen(
        run(`insert into todos select generate_series(0, ${ids.length - 1})`),
        inProcess(Outbox.awaitApplied)
      ),
      follow: Effect.andThen(
        isChanged.open,
        poll(inProcess(GhostDB.ring), (ring) => release.Ring.nodes(ring).length === nodes.length)
      )
    }
  })

/** Lets a process get a second node, and gives the ring in its new mark. */
const ringAfterChange = (release: Release, nodes: readonly [Node, Node]) =>
  Effect.gen(function* () {
    yield* Effect.forEach(nodes, reset)
    const { follow } = yield* startProcess(release, nodes, 1)
    const [first] = yield* poll(marksOn(nodes), ({ length }) => length > 0)
    const marks = yield* Effect.andThen(
      follow,
      poll(marksOn(nodes), (all) => all.some((one) => one !== first))
    )
    return /^(.+)@\d+$/.exec(marks.find((one) => one !== first)!)![1]
  }).pipe(Effect.scoped)

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a change of the nodes", (it) => {
    it.effect.each(releases)("gets the same mark from $name and the sources", ({ release }) =>
      Effect.gen(function* () {
        yield* run(...schemas.plain, migration(release))
        const nodes = [yield* startNode, yield* startNode] as const
        const ring = yield* ringAfterChange(release, nodes)
        assert.strictEqual(yield* ringAfterChange(sources, nodes), ring)
      }).pipe(isolated())
    )

    // Only neighbouring releases run side by side.
    const { release } = releases.find(({ name }) => name === previous)!
    for (const [who, first, second] of [
      ["the previous release follows", release, sources],
      ["the sources follow", sources, release]
    ] as const) {
      it.effect(`leaves no old value if ${who} first, and costs a later start nothing`, () =>
        Effect.gen(function* () {
          yield* run(...schemas.plain, migration(release))
          const nodes = [yield* startNode, yield* startNode]
          const late = yield* Effect.tap(startProcess(second, nodes, 1), ({ fill }) => fill("first"))
          const early = yield* startProcess(first, nodes, 1)
          yield* Effect.all([early.follow, early.fill("old"), late.write, late.follow, late.fill("new")])
          assert.sameMembers([...new Set(yield* early.read("new"))], ["new"])
          for (const code of [first, second]) {
            const { cached } = yield* startProcess(code, nodes, 2)
            yield* poll(cached, (all) => all.every((one) => one === "new"))
          }
        }).pipe(isolated())
      )
    }
  })
)
