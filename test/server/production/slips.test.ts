/** An operator's slip with the folder of a node brings no replaced value back. */
import fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import { tmpdir } from "node:os"
import { dirname, join } from "node:path"
import { afterEach, describe, expect, it, vi } from "@effect/vitest"
import { Duration, Effect } from "effect"
import { recorder } from "../../support/recorder.ts"
import { standalone } from "../../support/standalone.ts"
import { isLinux } from "../../support/tools.ts"

const original = { openSync: fs.openSync, unlinkSync: fs.unlinkSync, writeSync: fs.writeSync }
const { open } = fs.promises

const patch = (functions: Partial<Record<keyof typeof original, unknown>>, promises: object = {}) => {
  Object.assign(fs, original, functions)
  Object.assign(fs.promises, { open }, promises)
  syncBuiltinESMExports()
}
afterEach(() => patch({}))

const fail = (code: string): never => {
  throw Object.assign(new Error(code), { code })
}

/** No file can be made or removed. With `isReadOnly`, none can be changed either. Rights would not bind root. */
const lockFolders = (isReadOnly: boolean) => {
  const isRefused = (flags: unknown) => flags === "wx+" || (isReadOnly && flags !== "r")
  patch(
    {
      openSync: (path: string, flags: string | number) =>
        path.includes(".snapshot") && isRefused(flags) ? fail("EROFS") : original.openSync(path, flags),
      unlinkSync: () => fail("EROFS")
    },
    { open: async (path: string, flags: string) => (flags === "wx" ? fail("EROFS") : open(path, flags)) }
  )
}

const newFile = () => join(fs.mkdtempSync(join(tmpdir(), "ghostdb-")), "1.snapshot")

const post = (address: string, command: string, Value?: string) =>
  Effect.promise(async () => {
    const body = JSON.stringify({ Gobj: { Key: "price", Value, TTL: -1 } })
    const reply = await fetch(`http://${address}/${command}`, { method: "POST", body })
    return { status: reply.status, value: JSON.parse(await reply.text()).Gobj?.Value }
  })

/** One run of a node: returns the value that it starts with, and its log. It stores `next`, if that is given. */
const run = (snapshot: string, next?: string, host = "127.0.0.1") => {
  const { layer, lines } = recorder()
  return Effect.gen(function* () {
    const { address } = yield* standalone({ snapshot, host })
    const { value } = yield* post(address, "get")
    if (next !== undefined) yield* post(address, "put", next)
    return { value, log: lines.map(({ text }) => text).join("\n") }
  }).pipe(Effect.scoped, Effect.provide(layer))
}

describe("a folder that cannot be written", () => {
  it.live("makes the node give up its snapshot, so that the next start restores no outdated value", () =>
    Effect.gen(function* () {
      const file = newFile()
      yield* run(file, "old")
      lockFolders(false)
      const locked = yield* run(file, "new")
      expect(locked).toEqual({ value: "old", log: expect.stringContaining("gave up the snapshot") })
      patch({})
      expect((yield* run(file)).value).toBeNull()
    })
  )

  it.live("keeps the node from starting if its snapshot cannot be given up either", () =>
    Effect.gen(function* () {
      const file = newFile()
      yield* run(file, "old")
      lockFolders(true)
      expect((yield* Effect.flip(run(file, "new"))).message).toMatch(/would bring back old values.*EROFS/)
      patch({})
      expect((yield* run(file)).value).toBe("old")
    })
  )

  it.live("fails each write that a running node cannot record, also when it is repeated", () =>
    Effect.gen(function* () {
      const file = newFile()
      yield* run(file, "old")
      const { address } = yield* standalone({ snapshot: file })
      lockFolders(true)
      Object.assign(fs, { writeSync: () => fail("EROFS") })
      syncBuiltinESMExports()
      for (const value of ["new", "new"]) expect((yield* post(address, "put", value)).status).toBe(500)
      expect((yield* post(address, "get")).value).toBe("old")
      patch({})
    }).pipe(Effect.scoped, Effect.provide(recorder().layer))
  )
})

it.live("a node whose --host changes back and forth goes on with its snapshot", () =>
  Effect.gen(function* () {
    const file = newFile()
    const hosts = ["127.0.0.1", "localhost", "127.0.0.1", "localhost"]
    const found = yield* Effect.forEach(hosts, (host, at) =>
      Effect.map(run(file, `run ${at}`, host), ({ value }) => value)
    )
    expect(found).toEqual([null, "run 0", "run 1", "run 2"])
  })
)

describe("a folder that is renamed while its node runs", () => {
  /** Returns the value that the next run finds under the new name. */
  const afterRenaming = (
    snapshotInterval: Duration.Duration,
    then: (file: string, address: string) => Effect.Effect<unknown>
  ) =>
    Effect.gen(function* () {
      const file = newFile()
      const renamed = `${dirname(file)}-renamed`
      yield* run(file, "old")
      yield* Effect.gen(function* () {
        const { address } = yield* standalone({ snapshot: file, snapshotInterval })
        fs.renameSync(dirname(file), renamed)
        yield* then(file, address)
      }).pipe(Effect.scoped, Effect.provide(recorder().layer))
      return (yield* run(join(renamed, "1.snapshot"))).value
    })

  it.live("keeps its entries if the node stops before its next snapshot", () =>
    Effect.gen(function* () {
      expect(yield* afterRenaming(Duration.hours(1), () => Effect.void)).toBe("old")
    })
  )

  it.live("brings nothing back that was replaced after the next snapshot", () =>
    Effect.gen(function* () {
      const value = yield* afterRenaming(Duration.millis(50), (file, address) =>
        Effect.gen(function* () {
          // The second snapshot shows that all steps of the first one are over.
          const nextSnapshot = Effect.promise(() => vi.waitFor(() => fs.unlinkSync(file), { timeout: 100_000 }))
          yield* Effect.andThen(nextSnapshot, nextSnapshot)
          yield* post(address, "put", "new")
        })
      )
      expect(value).toBeNull()
    })
  )
})

/** Copies keep their time of birth on macOS, and some file systems have none. */
const tellsCopies = isLinux && fs.statSync(tmpdir()).birthtimeMs > 0

describe.skipIf(!tellsCopies)("a copy of a snapshot", () => {
  it.live("is not served where it has replaced the original, and is kept for the operator", () =>
    Effect.gen(function* () {
      const file = newFile()
      yield* run(file, "old")
      const backup = fs.readFileSync(file)
      expect((yield* run(file, "new")).value).toBe("old")
      fs.writeFileSync(file, backup)
      expect(yield* run(file)).toEqual({ value: null, log: expect.stringContaining("it was restored from a copy") })
      expect(fs.readFileSync(`${file}.unread`).equals(backup)).toBe(true)
    })
  )

  it.live("is served in another folder, with a warning; a renamed folder needs none", () =>
    Effect.gen(function* () {
      const [file, other] = [newFile(), newFile()]
      yield* run(file, "kept")
      fs.copyFileSync(file, other)
      expect(yield* run(other)).toEqual({ value: "kept", log: expect.stringContaining("is a copy from elsewhere") })
      fs.renameSync(dirname(file), `${dirname(file)}-renamed`)
      const renamed = yield* run(join(`${dirname(file)}-renamed`, "1.snapshot"))
      expect(renamed).toEqual({ value: "kept", log: expect.not.stringContaining("copy") })
    })
  )
})

it.live("a full disk leaves no file behind, and none open", () =>
  Effect.gen(function* () {
    const file = newFile()
    yield* run(file, "old")
    const opened: Array<number> = []
    for (const writeSync of [() => fail("ENOSPC"), () => 1]) {
      patch({
        writeSync,
        openSync: (...args: Parameters<typeof fs.openSync>) => {
          const descriptor = original.openSync(...args)
          if (String(args[0]).endsWith(".written")) opened.push(descriptor)
          return descriptor
        }
      })
      yield* run(file)
      expect(fs.readdirSync(dirname(file))).toEqual(["1.snapshot"])
    }
    expect(opened).toHaveLength(2)
    // A number may have been used again, but not for a file that has been removed.
    const isLeaked = (descriptor: number) =>
      Effect.orElseSucceed(
        Effect.try(() => fs.fstatSync(descriptor).isFile() && fs.fstatSync(descriptor).nlink === 0),
        () => false
      )
    expect(yield* Effect.filter(opened, isLeaked)).toEqual([])
  })
)
