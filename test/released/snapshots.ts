/** Nodes that write snapshots, and what they have in them. The tests and `recordSnapshots.ts` share these. */
import { deepStrictEqual } from "node:assert/strict"
import { cpSync, mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { Clock, Effect, Layer, References, Result, type Scope } from "effect"
import { Client, type Dialect, GhostDB, type Json, SocketTransport } from "effect-ghostdb"
import * as Clocks from "../support/Clocks.ts"
import * as Machine from "../support/Machine.ts"
import { defaults } from "../support/standalone.ts"
import { fileOf } from "./releases.ts"

/** The first release that wrote snapshots. */
export const firstWithSnapshots = "0.1.0-450521b"

/** The first release that kept a record of the writes since its snapshot. */
export const firstWithWrites = "0.1.0-7e3bb5f"

/** How a node is started. Its snapshot is `PORT.snapshot` in the folder `data`. */
export interface Setting {
  readonly dialect: Dialect
  readonly port: number
  readonly data: string
}

/** Serves until the scope closes, and then writes its snapshot. */
export type Node = (setting: Setting) => Effect.Effect<unknown, unknown, Scope.Scope>

/** A release's node for production has options of its own, since no program gives them. */
export const nodeOf = async (release: string): Promise<Node> => {
  const { StandaloneNode } = await import(fileOf(release))
  return ({ data, dialect, port }) =>
    StandaloneNode.make({ ...defaults, dialect, port, snapshot: join(data, `${port}.snapshot`), product: release })
}

/** Starts a node, runs commands on it, and stops it. */
export const on = <A, E>(node: Node, setting: Setting, commands: Effect.Effect<A, E, GhostDB>) => {
  const { dialect, port } = setting
  // A busy machine must not look like a dead node.
  const client = Client.layer({
    nodes: [`127.0.0.1:${port}`],
    dialect,
    attemptTimeout: "1 minute",
    deadline: "2 minutes"
  })
  return Effect.provideService(node(setting), References.MinimumLogLevel, "Error").pipe(
    Effect.andThen(Effect.provide(commands, Layer.provide(client, SocketTransport.layer))),
    Effect.scoped
  )
}

/** An empty folder, until the scope closes. */
export const newFolder = Effect.acquireRelease(
  Effect.sync(() => mkdtempSync(join(tmpdir(), "ghostdb-"))),
  (folder) => Effect.sync(() => rmSync(folder, { recursive: true }))
)

/** Several blocks of a snapshot, with keys and values of all kinds. */
export const entries = Array.from({ length: 2000 }, (_, at): readonly [key: string, value: Json] => [
  `${at} é\u0001日本`,
  [at, null, "\u2028😀", { text: "x".repeat((at * 7) % 1500) }][at % 4] ?? null
])

/** The entries that have no TTL. The others live for an hour. */
export const lasting = entries.slice(0, 1000)

/** Stores the entries. */
export const write = Effect.gen(function* () {
  const forever = yield* GhostDB.putMany(lasting)
  const withTtl = yield* GhostDB.putMany(entries.slice(lasting.length), { ttl: "1 hour" })
  for (const result of [...forever.values(), ...withTtl.values()]) deepStrictEqual(result, Result.succeed("STORED"))
})

/** Gives the folder of a node that was killed. Its snapshot has two keys, and "replaced" was written again since. */
export const leftByKilled = (node: Node, port: number) =>
  Effect.gen(function* () {
    const data = yield* newFolder
    const left = yield* newFolder
    const kill = Effect.sync(() => cpSync(data, left, { recursive: true, filter: (file) => !/owner$/.test(file) }))
    yield* on(node, { dialect: "v2", port, data }, Effect.zip(GhostDB.put("kept", 1), GhostDB.put("replaced", 1)))
    yield* on(node, { dialect: "v2", port, data }, Effect.zip(GhostDB.put("replaced", 2), kill))
    return left
  })

/** Gives this process a fixed boot id until the scope closes, since a record of writes counts only in its own boot. */
export const sameBoot = Effect.acquireRelease(
  Effect.sync(() => Object.assign(Machine.simulate(), { bootId: "5f0c1a52-7d3e-4b69-9a84-2c6e0d17b3f8\n" })),
  (machine) => Effect.sync(machine.restore)
)

/** Runs an effect so many minutes after the time of the snapshots on record. */
export const atMinute = <A, E, R>(minutes: number, effect: Effect.Effect<A, E, R>) =>
  Effect.clockWith((real) => {
    const shift = Date.UTC(2026, 0, 1, 0, minutes) - real.currentTimeMillisUnsafe()
    const clock = Clocks.make({
      wall: () => real.currentTimeMillisUnsafe() + shift,
      monotonic: () => real.monotonicTimeNanosUnsafe(),
      sleep: (duration) => real.sleep(duration)
    })
    return Effect.provideService(effect, Clock.Clock, clock)
  })
