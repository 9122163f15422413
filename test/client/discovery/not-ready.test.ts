import { existsSync, mkdtempSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { assert, describe, it } from "@effect/vitest"
import { Clock, Deferred, Effect, Exit, Fiber, Layer, Option, Queue, Stream } from "effect"
import { GhostDB, GhostDBLive, type GhostDBOptions, NodeServer } from "effect-ghostdb"
import { awaited } from "../../../src/client/discovery/awaitSource.ts"
import { nodesFileError } from "../../../src/client/discovery/Parse.ts"
import type { Watched } from "../../../src/client/discovery/WatchedSource.ts"
import { host } from "../../support/host.ts"
import { freePort } from "../../support/ports.ts"
import * as TestClock from "../../support/TestClock.ts"
import { listen } from "./listen.ts"
import { logged, makeLogs } from "./observe.ts"

const fileName = () => join(mkdtempSync(join(tmpdir(), "ghostdb-late-")), "gdb.conf")

/** Moves the time until an effect ends. */
const passing = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.raceFirst(effect, Effect.forever(TestClock.adjust("100 millis")))

/** Sources that are not there yet, and what puts them there. */
const late = {
  file: Effect.sync(() => {
    const file = fileName()
    return { source: file, appear: (node: string) => Effect.sync(() => writeFileSync(file, `${node}\n`)) }
  }),
  URL: Effect.map(freePort, (port) => ({
    source: `http://127.0.0.1:${port}/nodes`,
    appear: (node: string) => listen((_, response) => response.end(`${node}\n`), port)
  }))
}

describe("nodes that are not there when the program starts", () => {
  for (const kind of ["file", "URL"] as const) {
    it.effect(`${kind}: the layer waits, says why, and is built as soon as they are there`, () =>
      Effect.gen(function* () {
        const node = yield* NodeServer.make({ host })
        const { appear, source } = yield* late[kind]
        const logs = yield* makeLogs
        const program = Effect.andThen(GhostDB.put("k", 1), GhostDB.get("k"))
        const running = yield* program.pipe(
          Effect.provide(GhostDBLive(source, { deadline: "1000 days", attemptTimeout: "1000 days" })),
          Effect.provide(logs.layer),
          Effect.forkChild
        )
        assert.match(yield* Queue.take(logs.lines), /cannot be (read|fetched): .*; trying again for 15 s$/)
        yield* TestClock.adjust("10 seconds")
        yield* appear(node.address)
        assert.deepStrictEqual(yield* passing(Fiber.join(running)), Option.some(1))
      })
    )

    it.effect(`${kind}: with failOpen, commands answer as in an outage until they are there`, () =>
      Effect.gen(function* () {
        const node = yield* NodeServer.make({ host })
        const { appear, source } = yield* late[kind]
        const logs = yield* makeLogs
        const options: GhostDBOptions = { failOpen: true, deadline: "1000 days", attemptTimeout: "1000 days" }
        yield* Effect.gen(function* () {
          assert.strictEqual(yield* GhostDB.put("k", 1), "NOT_STORED")
          assert.strictEqual((yield* GhostDB.get("k"))._tag, "None")
          // longer than any option says
          yield* TestClock.adjust("5 minutes")
          yield* appear(node.address)
          yield* passing(Stream.runHead(Stream.filter(GhostDB.topology, ({ live }) => live.length === 1)))
          assert.strictEqual(yield* GhostDB.put("k", 1), "STORED")
        }).pipe(Effect.provide(GhostDBLive(source, options)), Effect.provide(logs.layer))
        assert.match(yield* Queue.take(logs.lines), /; until the nodes are there, commands answer as in an outage$/)
      })
    )
  }

  it.effect("a wrong path fails after 15 seconds, or nodesTimeout, or at once with 0 seconds", () =>
    Effect.gen(function* () {
      for (const [options, wait] of [
        [{}, 15_000],
        [{ nodesTimeout: "2 seconds" }, 2000],
        [{ nodesTimeout: "0 seconds" }, 0]
      ] as const) {
        const logs = yield* makeLogs
        const building = yield* Layer.build(GhostDBLive(fileName(), options)).pipe(
          Effect.flip,
          Effect.provide(logs.layer),
          Effect.forkChild
        )
        if (wait > 0) {
          yield* logged(logs.lines, /cannot be read: ENOENT/)
          const start = yield* Clock.currentTimeMillis
          assert.match((yield* passing(Fiber.join(building))).message, /cannot be read: ENOENT/)
          assert.isAtLeast((yield* Clock.currentTimeMillis) - start, wait)
        } else assert.match((yield* Fiber.join(building)).message, /cannot be read: ENOENT/)
        assert.strictEqual(yield* Queue.size(logs.lines), 0)
      }
    })
  )

  it.effect("a line that is not an address, an address for a path, and a text that is no URL fail at once", () =>
    Effect.gen(function* () {
      const file = fileName()
      writeFileSync(file, "10.0.0.1\n1.2.3\n")
      for (const source of [file, "10.0.0.1:7991", "http://", "ftp://a.example/", "https:/a.example/", `"${file}"`]) {
        for (const failOpen of [false, true]) yield* Effect.flip(Layer.build(GhostDBLive(source, { failOpen })))
      }
      assert.isFalse(existsSync("10.0.0.1:7991"))
    })
  )

  it.effect("an interruption ends the wait", () =>
    Effect.gen(function* () {
      const logs = yield* makeLogs
      const building = yield* Effect.forkChild(Effect.provide(Layer.build(GhostDBLive(fileName())), logs.layer))
      yield* Queue.take(logs.lines)
      assert.isTrue(Exit.hasInterrupts(yield* Effect.andThen(Fiber.interrupt(building), Fiber.await(building))))
    })
  )

  it.effect("with failOpen, a source that does not answer delays the start by startAfter alone", () =>
    Effect.gen(function* () {
      const answer = yield* Deferred.make<Watched>()
      const patience = { waitFor: 15_000, withoutNodes: { startAfter: 1000, every: 30_000 } }
      const started = yield* Effect.forkChild(awaited("f", Deferred.await(answer), patience))
      yield* TestClock.adjust("1 second")
      const { changes, nodes } = yield* Fiber.join(started)
      assert.deepStrictEqual(nodes, [])
      yield* Deferred.succeed(answer, { nodes: ["a"], changes: Stream.make(["a", "b"]) })
      const seen = yield* Effect.forkChild(Stream.runCollect(changes))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual([...(yield* Fiber.join(seen))], [["a"], ["a", "b"]])
    })
  )

  it.effect("a new reason to wait is logged, the same one once", () =>
    Effect.gen(function* () {
      const reasons = ["one", "one", "one", "two", "two"]
      const logs = yield* makeLogs
      const source = Effect.suspend(() => {
        const reason = reasons.shift()
        return reason === undefined
          ? Effect.succeed({ nodes: ["a"], changes: Stream.empty })
          : Effect.fail(nodesFileError("f", { reason }))
      })
      const waiting = yield* Effect.forkChild(Effect.provide(awaited("f", source, { waitFor: 15_000 }), logs.layer))
      yield* passing(Fiber.join(waiting))
      const lines = [...(yield* Queue.clear(logs.lines))]
      assert.deepStrictEqual(
        lines.map((line) => line.replace(/\d+ s$/, "")),
        ["WARN f: one; trying again for ", "WARN f: two; trying again for "]
      )
    })
  )
})
