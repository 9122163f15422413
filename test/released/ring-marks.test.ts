/**
 * The mark of a ring is a stored format. `marks.test.ts` compares those of a first start, whose time is 0, so this test
 * has the mark after a change of the nodes.
 */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Layer, Stream } from "effect"
import { isolated, noPolls, run, serverLayer } from "../outbox/support.js"
import * as Postgres from "../support/postgres.js"
import { poll } from "../support/until.js"
import { migration, type Node, of, reset, schemas, startNode } from "./declaredTables.js"
import { codeSince, type Release, sources } from "./releases.js"

const releases = await codeSince("0.10.0-e14565d")

/** Lets a process get a second node, and gives the ring in its new mark. It fails unless that has the change's time. */
const ringAfterChange = (release: Release, nodes: readonly [Node, Node]) =>
  Effect.gen(function* () {
    const { Client, Outbox, SocketTransport } = release
    yield* Effect.forEach(nodes, reset)
    const [addresses, isChanged] = [nodes.map(({ address }) => address), yield* Effect.makeLatch()]
    const client = Client.layer({
      nodes: addresses.slice(0, 1),
      changes: Stream.fromEffect(Effect.as(isChanged.await, addresses)),
      attemptTimeout: "1 minute",
      deadline: "2 minutes"
    })
    yield* Layer.build(
      Outbox.layer([of(release).orgs], noPolls).pipe(Layer.provide(client), Layer.provide(SocketTransport.layer))
    )
    const entries = Effect.forEach(nodes, ({ node }) => node.entries)
    const markOtherThan = (known?: string) =>
      poll(
        Effect.map(entries, (all) =>
          all.flat().find(({ key, value }) => key === "\u0001outbox:ring/outbox-table:orgs" && value !== known)
        ),
        (mark) => mark !== undefined
      ).pipe(Effect.map((mark) => mark!.value))

    const first = yield* markOtherThan()
    const changedAt = Date.now()
    yield* isChanged.open
    const mark = yield* markOtherThan(first)
    const [, ring, time] = /^"(.+)@(\d+)"$/.exec(mark) ?? []
    assert.isTrue(changedAt <= Number(time) && Number(time) <= Date.now(), mark)
    return ring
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
  })
)
