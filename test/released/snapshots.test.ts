/**
 * A node of the sources starts with the whole snapshot of each release, and one of the previous release with theirs.
 */
import { cpSync, mkdtempSync, readdirSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import process from "node:process"
import { afterAll, assert, beforeAll, it } from "@effect/vitest"
import { Effect, Either, Layer, Logger, LogLevel, type Scope } from "effect"
import { Client, type Dialect, GhostDB, type Json, SocketTransport } from "effect-ghostdb"
import { build, start, until } from "../cli/support.js"
import { freePort } from "../redis/servers.js"
import * as Machine from "../support/Machine.js"
import { defaults, standalone } from "../support/standalone.js"
import { exercised, fileOf, previous, releases } from "./releases.js"

let command: Awaited<ReturnType<typeof build>>
beforeAll(async () => {
  command = await build()
})
afterAll(() => command.remove())

/** Several blocks of a snapshot, with keys and values of all kinds. */
const entries = Array.from({ length: 2000 }, (_, at): readonly [key: string, value: Json] => [
  `${at} é\u0001日本`,
  [at, null, "\u2028😀", { text: "x".repeat((at * 7) % 1500) }][at % 4] ?? null
])

const clientOf = (address: string, dialect: Dialect) =>
  // A busy machine must not look like a dead node.
  Client.layer({ nodes: [address], dialect, attemptTimeout: "1 minute", deadline: "2 minutes" }).pipe(
    Layer.provide(SocketTransport.layer)
  )

const write = Effect.gen(function* () {
  const forever = yield* GhostDB.putMany(entries.slice(0, 1000))
  const withTtl = yield* GhostDB.putMany(entries.slice(1000), { ttl: "1 hour" })
  for (const result of [...forever.values(), ...withTtl.values()])
    assert.deepStrictEqual(result, Either.right("STORED"))
})
const read = Effect.gen(function* () {
  const found = yield* GhostDB.getSomes(entries.map(([key]) => key))
  assert.deepStrictEqual(
    [...found],
    entries.map(([key, value]) => [key, value])
  )
})

interface Node {
  /** Serves until the scope closes, and then writes its snapshot. */
  readonly serve: (dialect: Dialect, port: number, data: string) => Effect.Effect<unknown, unknown, Scope.Scope>
}

/** A release's node for production has options of its own, since no program gives them. */
const nodeOf = async (release: string): Promise<Node> => {
  const { StandaloneNode } = await import(fileOf(release))
  return {
    serve: (dialect, port, data) =>
      Logger.withMinimumLogLevel(
        StandaloneNode.make({ ...defaults, dialect, port, snapshot: join(data, `${port}.snapshot`), product: release }),
        LogLevel.Error
      )
  }
}

const current: Node = {
  serve: (dialect, port, data) =>
    Effect.gen(function* () {
      const options = ["--nodes", "1", "--port", `${port}`, "--dialect", dialect, "--data", data]
      const { child, ended, stdout } = yield* start(process.execPath, [command.main, "serve", ...options])
      yield* until("the node serves", () => stdout().endsWith("\n"))
      yield* Effect.addFinalizer(() =>
        Effect.suspend(() => {
          child.kill("SIGTERM")
          return Effect.map(ended, ({ code }) => assert.strictEqual(code, 0))
        })
      )
    })
}

/** Writers and readers. Only a rollback to the previous release is promised. */
const pairsOf = async (release: string, sources: Node) => {
  const released = await nodeOf(release)
  const upgrade = [`the sources read what ${release} wrote`, released, sources] as const
  const rollback = [`${release} reads what the sources wrote`, sources, released] as const
  return release === previous ? [upgrade, rollback] : [upgrade]
}

// The oldest release has no snapshots.
const pairs = await Promise.all(exercised(releases.slice(1)).map((release) => pairsOf(release, current)))

for (const [who, writer, reader] of pairs.flat()) {
  for (const dialect of ["v1", "v2"] as const) {
    it.scopedLive(`a snapshot of ${dialect}: ${who}`, () =>
      Effect.gen(function* () {
        const data = mkdtempSync(join(tmpdir(), "ghostdb-"))
        const port = yield* freePort
        const client = clientOf(`127.0.0.1:${port}`, dialect)
        yield* Effect.scoped(Effect.zipRight(writer.serve(dialect, port, data), Effect.provide(write, client)))
        assert.deepStrictEqual(readdirSync(data), [`${port}.snapshot`])
        yield* Effect.scoped(Effect.zipRight(reader.serve(dialect, port, data), Effect.provide(read, client)))
        // A file that was not read whole is kept under another name.
        assert.deepStrictEqual(readdirSync(data), [`${port}.snapshot`])
      })
    )
  }
}

/** This node runs in the test's process, where the machine has a boot id on every system. */
const inProcess: Node = {
  serve: (dialect, port, data) =>
    Logger.withMinimumLogLevel(standalone({ dialect, port, snapshot: join(data, `${port}.snapshot`) }), LogLevel.Error)
}

// The two oldest releases keep no record of writes.
const recording = await Promise.all(releases.slice(2).map((release) => pairsOf(release, inProcess)))

for (const [who, writer, reader] of recording.flat()) {
  it.scopedLive(`the record of writes of a node that was killed: ${who}`, () =>
    Effect.gen(function* () {
      yield* Effect.acquireRelease(Effect.sync(Machine.simulate), (machine) => Effect.sync(machine.restore))
      const [data, killed] = [mkdtempSync(join(tmpdir(), "ghostdb-")), mkdtempSync(join(tmpdir(), "ghostdb-"))]
      const port = yield* freePort
      const on = <A, E>(node: Node, folder: string, commands: Effect.Effect<A, E, GhostDB>) =>
        Effect.scoped(
          Effect.zipRight(node.serve("v2", port, folder), Effect.provide(commands, clientOf(`127.0.0.1:${port}`, "v2")))
        )
      const kill = Effect.sync(() => cpSync(data, killed, { recursive: true, filter: (file) => !/owner$/.test(file) }))
      yield* on(writer, data, Effect.zip(GhostDB.put("kept", 1), GhostDB.put("replaced", 1)))
      yield* on(writer, data, Effect.zip(GhostDB.put("replaced", 2), kill))
      assert.deepStrictEqual([...(yield* on(reader, killed, GhostDB.getSomes(["kept", "replaced"])))], [["kept", 1]])
    })
  )
}
