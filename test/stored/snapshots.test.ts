/** A node starts with the whole of a release's snapshot, and heeds its record of writes. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { basename, join } from "node:path"
import { gunzipSync } from "node:zlib"
import { assert, it } from "@effect/vitest"
import { Clock, Effect, Layer, References } from "effect"
import { Client, type Dialect, GhostDB, type Json, SocketTransport } from "effect-ghostdb"
import * as Clocks from "../support/Clocks.ts"
import * as Machine from "../support/Machine.ts"
import { freePort } from "../support/ports.ts"
import { standalone } from "../support/standalone.ts"
import { limits } from "./places.ts"

/** Starts a node whose snapshot is `PORT.snapshot` in the folder `data`, runs commands on it, and stops it. */
const on = <A, E>(
  { data, dialect, port }: { readonly dialect: Dialect; readonly port: number; readonly data: string },
  commands: Effect.Effect<A, E, GhostDB>
) => {
  const client = Client.layer({ nodes: [`127.0.0.1:${port}`], dialect, ...limits })
  return standalone({ dialect, port, snapshot: join(data, `${port}.snapshot`) }).pipe(
    Effect.provideService(References.MinimumLogLevel, "Error"),
    Effect.andThen(Effect.provide(commands, Layer.provide(client, SocketTransport.layer))),
    Effect.scoped
  )
}

/** An empty folder, until the scope closes. */
const newFolder = Effect.acquireRelease(
  Effect.sync(() => mkdtempSync(join(tmpdir(), "ghostdb-"))),
  (folder) => Effect.sync(() => rmSync(folder, { recursive: true }))
)

/** Several blocks of a snapshot, with keys and values of all kinds. */
const entries = Array.from({ length: 2000 }, (_, at): readonly [key: string, value: Json] => [
  `${at} é\u0001日本`,
  [at, null, "\u2028😀", { text: "x".repeat((at * 7) % 1500) }][at % 4] ?? null
])

/** The entries that have no TTL. The others live for an hour. */
const lasting = entries.slice(0, 1000)

/** Gives this process a fixed boot id until the scope closes, since a record of writes counts only in its own boot. */
const sameBoot = Effect.acquireRelease(
  Effect.sync(() => Object.assign(Machine.simulate(), { bootId: "5f0c1a52-7d3e-4b69-9a84-2c6e0d17b3f8\n" })),
  (machine) => Effect.sync(machine.restore)
)

/** Runs an effect so many minutes after the time of the snapshots on record. */
const atMinute = <A, E, R>(minutes: number, effect: Effect.Effect<A, E, R>) =>
  Effect.clockWith((real) => {
    const shift = Date.UTC(2026, 0, 1, 0, minutes) - real.currentTimeMillisUnsafe()
    const clock = Clocks.make({
      wall: () => real.currentTimeMillisUnsafe() + shift,
      monotonic: () => real.monotonicTimeNanosUnsafe(),
      sleep: (duration) => real.sleep(duration)
    })
    return Effect.provideService(effect, Clock.Clock, clock)
  })

const finds = (expected: typeof entries) =>
  Effect.map(GhostDB.getSomes(entries.map(([key]) => key)), (found) =>
    assert.deepStrictEqual<unknown>([...found], expected)
  )

const findsOnlyKept = Effect.map(GhostDB.getSomes(["kept", "replaced"]), (found) =>
  assert.deepStrictEqual([...found], [["kept", 1]])
)

/** Gives a folder with the files that are on record, for a node on this port. */
const unpacked = (record: string, port: number) =>
  Effect.map(newFolder, (data) => {
    const folder = join(import.meta.dirname, "fixtures", record)
    for (const file of readdirSync(folder)) {
      const name = basename(file, ".gz").replace("PORT", `${port}`)
      writeFileSync(join(data, name), gunzipSync(readFileSync(join(folder, file))))
    }
    return data
  })

for (const dialect of ["v1", "v2"] as const) {
  it.live(`a node reads the snapshot of ${dialect}, with its TTLs`, () =>
    Effect.gen(function* () {
      const port = yield* freePort
      const data = yield* unpacked(`0.1.0-450521b/stopped-${dialect}`, port)
      yield* atMinute(50, on({ dialect, port, data }, finds(entries)))
      // A file that was not read whole is kept under another name.
      assert.deepStrictEqual(readdirSync(data), [`${port}.snapshot`])
      yield* atMinute(70, on({ dialect, port, data }, finds(lasting)))
    })
  )
}

it.live("a node reads the record of writes, and leaves out only the key that it has", () =>
  Effect.gen(function* () {
    yield* sameBoot
    const port = yield* freePort
    const data = yield* unpacked("0.1.0-7e3bb5f/killed", port)
    yield* on({ dialect: "v2", port, data }, findsOnlyKept)
  })
)
