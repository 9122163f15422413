/**
 * A node of the sources starts with the whole snapshot of each release, and one of the previous release with theirs.
 */
import { readdirSync, readFileSync, writeFileSync } from "node:fs"
import { basename, join } from "node:path"
import process from "node:process"
import { gunzipSync } from "node:zlib"
import { afterAll, assert, beforeAll, it } from "@effect/vitest"
import { Effect } from "effect"
import { GhostDB } from "effect-ghostdb"
import { build, start } from "../cli/support.ts"
import { freePort } from "../support/ports.ts"
import { standalone } from "../support/standalone.ts"
import { until } from "../support/until.ts"
import { codeSince, previous } from "./releases.ts"
import {
  atMinute,
  entries,
  firstWithSnapshots,
  firstWithWrites,
  lasting,
  leftByKilled,
  type Node,
  newFolder,
  nodeOf,
  on,
  sameBoot,
  write
} from "./snapshots.ts"

let command: Awaited<ReturnType<typeof build>>
beforeAll(async () => {
  command = await build()
})
afterAll(() => command.remove())

const ofCommand: Node = ({ data, dialect, port }) =>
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

/** This node runs in the test's process, where the test chooses the time and the machine's boot id. */
const inProcess: Node = ({ data, dialect, port }) =>
  standalone({ dialect, port, snapshot: join(data, `${port}.snapshot`) })

const finds = (expected: typeof entries) =>
  Effect.map(GhostDB.getSomes(entries.map(([key]) => key)), (found) =>
    assert.deepStrictEqual<unknown>([...found], expected)
  )

const findsOnlyKept = Effect.map(GhostDB.getSomes(["kept", "replaced"]), (found) =>
  assert.deepStrictEqual([...found], [["kept", 1]])
)

/** Gives a folder with the files that are on record, for a node on this port. */
const unpacked = (record: string, port: number) =>
  Effect.tap(newFolder, (data) => {
    const folder = join("test/released", record)
    for (const file of readdirSync(folder)) {
      const name = basename(file, ".gz").replace("PORT", `${port}`)
      writeFileSync(join(data, name), gunzipSync(readFileSync(join(folder, file))))
    }
  })

for (const dialect of ["v1", "v2"] as const) {
  it.live(`the sources read the oldest snapshot of ${dialect} on record, with its TTLs`, () =>
    Effect.gen(function* () {
      const port = yield* freePort
      const data = yield* unpacked(`${firstWithSnapshots}/stopped-${dialect}`, port)
      yield* atMinute(50, on(inProcess, { dialect, port, data }, finds(entries)))
      // A file that was not read whole is kept under another name.
      assert.deepStrictEqual(readdirSync(data), [`${port}.snapshot`])
      yield* atMinute(70, on(inProcess, { dialect, port, data }, finds(lasting)))
    })
  )
}

it.live("the sources read the oldest record of writes, and leave out only the key that it has", () =>
  Effect.gen(function* () {
    yield* sameBoot
    const port = yield* freePort
    const data = yield* unpacked(`${firstWithWrites}/killed`, port)
    yield* on(inProcess, { dialect: "v2", port, data }, findsOnlyKept)
  })
)

/** Writers and readers. Only a rollback to the previous release is promised. */
const pairsOf = async (release: string, sources: Node) => {
  const released = await nodeOf(release)
  const upgrade = [`the sources read what ${release} wrote`, released, sources] as const
  const rollback = [`${release} reads what the sources wrote`, sources, released] as const
  return release === previous ? [upgrade, rollback] : [upgrade]
}

for (const { name } of await codeSince(firstWithSnapshots)) {
  for (const [who, writer, reader] of await pairsOf(name, ofCommand)) {
    for (const dialect of ["v1", "v2"] as const) {
      it.live(`a snapshot of ${dialect}: ${who}`, () =>
        Effect.gen(function* () {
          const port = yield* freePort
          const data = yield* newFolder
          yield* on(writer, { dialect, port, data }, write)
          assert.deepStrictEqual(readdirSync(data), [`${port}.snapshot`])
          yield* on(reader, { dialect, port, data }, finds(entries))
          assert.deepStrictEqual(readdirSync(data), [`${port}.snapshot`])
        })
      )
    }
  }
}

for (const { name } of await codeSince(firstWithWrites)) {
  for (const [who, writer, reader] of await pairsOf(name, inProcess)) {
    it.live(`the record of writes of a node that was killed: ${who}`, () =>
      Effect.gen(function* () {
        yield* sameBoot
        const port = yield* freePort
        const data = yield* leftByKilled(writer, port)
        yield* on(reader, { dialect: "v2", port, data }, findsOnlyKept)
      })
    )
  }
}
