import { execFileSync, spawnSync } from "node:child_process"
import {
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync
} from "node:fs"
import { hostname, tmpdir } from "node:os"
import { join } from "node:path"
import { describe, expect, it } from "@effect/vitest"
import { Duration, Effect, Exit, Fiber, Scope } from "effect"
import * as NodeSnapshot from "../../../src/server/production/NodeSnapshot.ts"
import { OffHeapKeyspace } from "../../../src/server/production/OffHeapKeyspace.ts"
import { ownerOf } from "../../../src/server/production/SnapshotOwner.ts"
import { recorder } from "../../support/recorder.ts"
import * as TestClock from "../../support/TestClock.ts"
import { hasMkfifo } from "../../support/tools.ts"

const newFile = () => join(mkdtempSync(join(tmpdir(), "ghostdb-")), "7991.snapshot")

/** A node that serves, as far as its snapshot is concerned. Its only entry is its own name, unless its file had entries. */
const start = (file: string, host: string) =>
  Effect.gen(function* () {
    const log = recorder()
    const entries = new OffHeapKeyspace({ keyspaceSize: 100, maxMemory: 2 ** 20 })
    const scope = yield* Scope.make()
    const made = NodeSnapshot.make({
      file,
      entries,
      dialect: "v2",
      host,
      interval: Duration.minutes(5),
      onDrop: () => {}
    })
    const snapshot = yield* Effect.provide(Scope.provide(made, scope), log.layer)
    const found = entries.use("name", 0)
    const value = found === undefined ? undefined : String(found.value)
    if (found === undefined) {
      entries.apply({ _tag: "Put", key: "name", entry: { value: host, expiresAt: Number.POSITIVE_INFINITY } }, 0)
    }
    yield* Effect.provide(
      Scope.provide(
        snapshot.begin(() => snapshot.past),
        scope
      ),
      log.layer
    )
    return { value, snapshot, log: log.lines, stop: Scope.close(scope, Exit.void) }
  })

const turn = Effect.promise(() => new Promise((resolve) => setImmediate(resolve)))

const text = ({ log }: { log: ReadonlyArray<{ text: string }> }) => log.map(({ text }) => text).join("\n")

describe("the snapshot of a node", () => {
  it.effect("is in a folder and a file that only its user can read, and writes through nothing that lies there", () =>
    Effect.gen(function* () {
      const file = join(newFile(), "data", "7991.snapshot")
      yield* Effect.flatMap(start(file, "a"), ({ stop }) => stop)
      expect(statSync(join(file, "..")).mode & 0o777).toBe(0o700)
      const other = newFile()
      const letter = join(other, "..", "letter")
      writeFileSync(letter, "precious")
      for (const name of [other, `${other}.tmp`, `${other}.owner`, `${other}.unread`]) symlinkSync(letter, name)
      yield* Effect.flatMap(start(other, "a"), ({ stop }) => stop)
      expect(readFileSync(letter, "utf8")).toBe("precious")
      expect(lstatSync(other).isFile()).toBe(true)
      expect(statSync(other).mode & 0o777).toBe(0o600)
    })
  )

  it.effect("leaves nothing behind of a node that was killed while it wrote", () =>
    Effect.gen(function* () {
      const file = newFile()
      writeFileSync(`${file}.tmp`, "half")
      writeFileSync(`${file}.0b0c.tmp`, "half")
      writeFileSync(`${file}x.tmp`, "of another")
      const node = yield* start(file, "a")
      expect(readdirSync(join(file, "..")).sort()).toEqual(["7991.snapshot.owner", "7991.snapshotx.tmp"])
      yield* node.stop
      expect(readdirSync(join(file, "..")).sort()).toEqual(["7991.snapshot", "7991.snapshotx.tmp"])
    })
  )

  it.effect("is one node's: a second one with that file serves, says so, and neither reads nor writes it", () =>
    Effect.gen(function* () {
      const file = newFile()
      const first = yield* start(file, "a")
      const second = yield* start(file, "b")
      expect(text(second)).toContain(`it is that of another node, ${hostname()} a.`)
      expect(second.snapshot.figures().failures).toBe(1)
      yield* first.stop
      yield* second.stop
      // In either order.
      const secondAgain = yield* start(file, "b")
      expect(secondAgain.value).toBeUndefined()
      expect(text(secondAgain)).toContain(`it is that of another node, ${hostname()} a.`)
      const firstAgain = yield* start(file, "a")
      expect(firstAgain.value).toBe("a")
      yield* secondAgain.stop
      yield* firstAgain.stop
      expect((yield* start(file, "a")).value).toBe("a")
    })
  )

  it.effect("is taken over by a second node after the first one has stopped", () =>
    Effect.gen(function* () {
      const file = newFile()
      const old = yield* start(file, "old")
      const next = yield* start(file, "new")
      yield* old.stop
      const { figures } = next.snapshot
      for (let failures = 1; figures().bytes === undefined; failures++) {
        yield* TestClock.adjust("5 minutes")
        while (figures().failures === failures && figures().bytes === undefined) yield* turn
      }
      expect(figures().failures).toBe(3)
      yield* next.stop
      expect((yield* start(file, "new")).value).toBe("new")
    })
  )

  it.live("is read when the node that still writes it has ended", () =>
    Effect.gen(function* () {
      const file = newFile()
      const before = yield* start(file, "a")
      const stopping = yield* Effect.forkChild(before.stop)
      yield* Effect.yieldNow
      const after = yield* start(file, "a")
      expect(after.value).toBe("a")
      yield* Fiber.join(stopping)
      expect(yield* Effect.promise(() => ownerOf(file, "c"))).toBe(`${hostname()} a`)
      yield* after.stop
      expect(yield* Effect.promise(() => ownerOf(file, "c"))).toBeUndefined()
    })
  )

  const plants: ReadonlyArray<readonly [name: string, plant: (mark: string) => void, isSkipped?: boolean]> = [
    ["a file", (mark) => writeFileSync(mark, "text")],
    ["a named pipe", (mark) => execFileSync("mkfifo", [mark]), !hasMkfifo],
    ["a folder", (mark) => mkdirSync(join(mark, "full"), { recursive: true })],
    ["a link to a device", (mark) => symlinkSync("/dev/zero", mark)],
    [
      "a socket on which nobody listens",
      (mark) => {
        const program = `require("net").createServer().listen(process.argv[1], () => process.kill(process.pid, "SIGKILL"))`
        expect(spawnSync(process.execPath, ["--eval", program, mark]).signal).toBe("SIGKILL")
      }
    ]
  ]
  for (const [name, plant, isSkipped] of plants) {
    it.effect.skipIf(isSkipped)(`has no owner after a crash, with ${name} in the mark's place`, () =>
      Effect.gen(function* () {
        const file = newFile()
        yield* Effect.flatMap(start(file, "a"), ({ stop }) => stop)
        plant(`${file}.owner`)
        const node = yield* start(file, "a")
        expect(node.value).toBe("a")
        yield* node.stop
        expect((yield* start(file, "a")).value).toBe("a")
      })
    )
  }

  it.effect("has a folder with a long name", () =>
    Effect.gen(function* () {
      const file = join(newFile(), "a".repeat(100), "b".repeat(100), "7991.snapshot")
      yield* start(file, "a")
      expect(text(yield* start(file, "b"))).toContain("it is that of another node")
      expect(readdirSync(join(file, ".."))).toEqual(["7991.snapshot.owner"])
    })
  )
})
