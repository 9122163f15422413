import { execFileSync } from "node:child_process"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { assert, describe, it } from "@effect/vitest"
import {
  Array as Arr,
  Cause,
  Deferred,
  Effect,
  Fiber,
  FileSystem,
  Option,
  Path,
  PlatformError,
  Queue,
  Schedule,
  Stream
} from "effect"
import * as LocalFile from "../../../src/client/discovery/LocalFile.ts"
import * as NodesFile from "../../../src/client/discovery/NodesFile.ts"
import * as TestClock from "../../support/TestClock.ts"
import { hasMkfifo } from "../../support/tools.ts"
import { logged, makeLogs, never, observe, unconfirmed } from "./observe.ts"

describe.concurrent("watchFile", () => {
  const files = Effect.gen(function* () {
    const fs = yield* FileSystem.FileSystem
    const path = yield* Path.Path
    const directory = yield* fs.makeTempDirectoryScoped()
    const file = path.join(directory, "gdb.conf")
    const write = (content: string) => fs.writeFileString(file, content)
    const replace = (content: string) =>
      Effect.andThen(fs.writeFileString(`${file}.new`, content), fs.rename(`${file}.new`, file))
    return { fs, path, directory, file, write, replace }
  })

  /** Watches a file by events alone. */
  const byEvents = (file: string) =>
    observe(NodesFile.watchFile(file, { ...unconfirmed, debounce: "5 millis", poll: never }))

  /**
   * Nothing shows when the system's watch is in place. After two observed changes it is, because the start of the
   * stream causes at most one. Leaves the file with the node `start`.
   */
  const warmUp = <E>(
    seen: Queue.Dequeue<ReadonlyArray<string>>,
    change: (content: string) => Effect.Effect<void, E, never>
  ) =>
    Effect.gen(function* () {
      for (let changes = 0; changes < 2 || (yield* Queue.size(seen)) < 2; changes++) {
        yield* Effect.delay(change(`warm-up-${changes}x`), "20 millis")
      }
      yield* change("start")
      yield* Stream.fromQueue(seen).pipe(
        Stream.takeUntil(([node]) => node === "start"),
        Stream.runDrain
      )
    })

  const watching = Effect.gen(function* () {
    const { directory, file, fs, path, replace, write } = yield* files
    yield* write("start")
    const { lines, nodes, seen } = yield* byEvents(file)
    assert.deepStrictEqual(nodes, ["start"])
    yield* warmUp(seen, replace)
    return { fs, path, directory, write, replace, file, seen, lines }
  })

  it.live("sees the file rewritten in place", () =>
    Effect.gen(function* () {
      const { seen, write } = yield* watching
      yield* write("10.0.0.1\n10.0.0.2")
      assert.deepStrictEqual(yield* Queue.take(seen), ["10.0.0.1", "10.0.0.2"])
      yield* write("10.0.0.2")
      assert.deepStrictEqual(yield* Queue.take(seen), ["10.0.0.2"])
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live("sees the file replaced by rename, repeatedly", () =>
    Effect.gen(function* () {
      const { replace, seen } = yield* watching
      for (const node of ["a", "b", "c"]) {
        yield* replace(node)
        assert.deepStrictEqual(yield* Queue.take(seen), [node])
      }
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live("ignores changes that affect no address", () =>
    Effect.gen(function* () {
      const { directory, fs, path, replace, seen } = yield* watching
      yield* replace("  start # with a comment")
      yield* fs.writeFileString(path.join(directory, "another"), "a")
      yield* replace("start\n\n")
      yield* replace("start\nb")
      assert.deepStrictEqual(yield* Queue.take(seen), ["start", "b"])
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live("keeps the nodes of a file that vanishes, until it comes back", () =>
    Effect.gen(function* () {
      const { file, fs, lines, replace, seen } = yield* watching
      yield* fs.remove(file)
      assert.match(yield* logged(lines, /cannot be read/), /^WARN .*gdb\.conf: .*; the nodes stay as they are$/)
      yield* replace("back")
      assert.deepStrictEqual(yield* Queue.take(seen), ["back"])
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live("keeps the nodes when the file does not parse, and says so once", () =>
    Effect.gen(function* () {
      const { directory, fs, lines, path, replace, seen } = yield* watching
      yield* replace("10.0.0.1\n10.0.0.256")
      assert.match(yield* logged(lines, /256/), /^WARN .*gdb\.conf:2: .*"10\.0\.0\.256"; the nodes stay/)
      // events that cause another read
      for (const name of ["a", "b", "c"]) {
        yield* fs.writeFileString(path.join(directory, name), name)
      }
      yield* replace("10.0.0.1\n10.0.0.256")
      yield* replace("10.0.0.1")
      assert.deepStrictEqual(yield* Queue.take(seen), ["10.0.0.1"])
      assert.deepStrictEqual(
        Arr.filter(yield* Queue.clear(lines), (line) => line.includes("256")),
        []
      )
      yield* replace("10.0.0.256")
      assert.match(yield* logged(lines, /256/), /gdb\.conf:1/)
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live("logs duplicates", () =>
    Effect.gen(function* () {
      const { lines, replace, seen } = yield* watching
      yield* replace("10.0.0.1\n10.0.0.1")
      assert.deepStrictEqual(yield* Queue.take(seen), ["10.0.0.1"])
      assert.match(
        yield* logged(lines, /dropped/),
        /^WARN .*gdb\.conf:2: line 1 has this address: dropped: "10\.0\.0\.1"$/
      )
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live("ends a storm of rewrites with the last one", () =>
    Effect.gen(function* () {
      const { replace, seen, write } = yield* watching
      for (let i = 1; i <= 50; i++) {
        yield* i % 3 === 0 ? write("no node!") : i % 3 === 1 ? write(`node-${i}x`) : replace(`node-${i}x`)
      }
      const reported = yield* Stream.fromQueue(seen).pipe(
        Stream.takeUntil(([node]) => node === "node-50x"),
        Stream.runCollect
      )
      for (const nodes of reported) {
        assert.match(nodes.join(), /^node-\d+x$/)
      }
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live("sees a ConfigMap swapped", () =>
    Effect.gen(function* () {
      const { directory, file, fs, path } = yield* files
      // gdb.conf -> ..data/gdb.conf and ..data -> ..1, like the kubelet's layout
      let version = 0
      const swap = Effect.fnUntraced(function* (content: string) {
        version++
        yield* fs.makeDirectory(path.join(directory, `..${version}`))
        yield* fs.writeFileString(path.join(directory, `..${version}`, "gdb.conf"), content)
        yield* fs.symlink(`..${version}`, path.join(directory, "..data_tmp"))
        yield* fs.rename(path.join(directory, "..data_tmp"), path.join(directory, "..data"))
        if (version > 1) yield* fs.remove(path.join(directory, `..${version - 1}`), { recursive: true })
      })
      yield* swap("first")
      yield* fs.symlink(path.join("..data", "gdb.conf"), file)
      const { nodes, seen } = yield* byEvents(file)
      assert.deepStrictEqual(nodes, ["first"])
      yield* warmUp(seen, swap)
      for (const node of ["a", "b", "c"]) {
        yield* swap(node)
        assert.deepStrictEqual(yield* Queue.take(seen), [node])
      }
    }).pipe(Effect.provide(NodeServices.layer))
  )

  for (const [what, linked] of [
    ["a ConfigMap's file through a second link", "file"],
    ["a file in a switched folder", "folder"],
    ["a file in a folder that others take the place of", "replaced"]
  ] as const) {
    it.live(`sees ${what} at each change, without a poll`, () =>
      Effect.gen(function* () {
        const { directory, fs, path } = yield* files
        const outside = yield* files
        const current = path.join(directory, "current")
        let release = 0
        const publish = Effect.fnUntraced(function* (content: string) {
          const next = path.join(directory, `release-${++release}`)
          yield* fs.makeDirectory(next)
          yield* fs.writeFileString(path.join(next, "gdb.conf"), content)
          if (linked === "replaced") {
            if (release > 1) yield* fs.rename(current, path.join(directory, `old-${release}`))
            yield* fs.rename(next, current)
          } else {
            yield* fs.symlink(`release-${release}`, path.join(directory, "new"))
            yield* fs.rename(path.join(directory, "new"), current)
            if (release > 1) yield* fs.remove(path.join(directory, `release-${release - 1}`), { recursive: true })
          }
        })
        yield* publish("first")
        const file = path.join(current, "gdb.conf")
        if (linked === "file") yield* fs.symlink(file, outside.file)
        const { seen } = yield* byEvents(linked === "file" ? outside.file : file)
        // Each change moves the watch, and nothing shows when it is in place again. So a change is repeated until it
        // is seen. The start of the stream can account for only one of them.
        for (const node of ["a", "b", "c", "d"]) {
          const repeated = Effect.forever(Effect.delay(Effect.uninterruptible(publish(node)), "100 millis"))
          const publishing = yield* Effect.forkChild(repeated)
          assert.deepStrictEqual(yield* Queue.take(seen), [node])
          yield* Fiber.interrupt(publishing)
        }
      }).pipe(Effect.provide(NodeServices.layer))
    )
  }

  it.live("reads UTF-16 with a byte-order mark, as Windows writes it", () =>
    Effect.gen(function* () {
      const { file, fs } = yield* files
      const little = Buffer.from("\ufeff[::1]:7991 # a name: 中Ċ\r\n10.0.0.2\r\n", "utf16le")
      for (const bytes of [little, Buffer.from(little).swap16()]) {
        yield* fs.writeFile(file, bytes)
        assert.deepStrictEqual((yield* NodesFile.readFile(file)).nodes, ["[::1]:7991", "10.0.0.2"])
      }
      yield* fs.writeFile(file, little.subarray(2))
      assert.match((yield* Effect.flip(NodesFile.readFile(file))).message, /gdb\.conf:1: not UTF-8 text/)
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live("one line of the log tells of any number of duplicates", () =>
    Effect.gen(function* () {
      const { file, write } = yield* files
      const logs = yield* makeLogs
      yield* write("10.0.0.1\n10.0.0.2\n".repeat(1000))
      yield* Effect.provide(NodesFile.readFile(file), logs.layer)
      const [line = "", ...others] = Arr.fromIterable(yield* Queue.clear(logs.lines))
      assert.match(
        line,
        /gdb\.conf:3: line 1 has this address: dropped: "10\.0\.0\.1"; 1997 more lines repeat an address$/
      )
      assert.deepStrictEqual(others, [])
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live.skipIf(!hasMkfifo)(
    "a pipe that nobody writes ends after the timeout, and keeps no thread of the process",
    () =>
      Effect.gen(function* () {
        const { file } = yield* files
        execFileSync("mkfifo", [file])
        // One more than the process has threads for files.
        for (let reads = 0; reads < 5; reads++) {
          const { message } = yield* Effect.flip(NodesFile.watchFile(file, { timeout: "50 millis" }))
          assert.match(message, /gdb\.conf: cannot be read within 50ms$/)
        }
        const reading = yield* Effect.forkChild(NodesFile.readFile(file))
        yield* Effect.sleep("20 millis")
        yield* Fiber.interrupt(reading)
        assert.isTrue(yield* (yield* FileSystem.FileSystem).exists(file))
      }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live("says in one line what to do about a path without a file, and shows no secret of a misspelt URL", () =>
    Effect.gen(function* () {
      const pretty = (file: string) =>
        Effect.map(Effect.flip(Effect.sandbox(NodesFile.readFile(file))), (cause) => Cause.pretty(cause))
      const missing = yield* pretty("/no/such/gdb.conf")
      assert.match(
        missing,
        /^NodesFileError: \/no\/such\/gdb\.conf: cannot be read: ENOENT: .*ghostdb serve.*Client\.layer/
      )
      assert.notInclude(missing, "\n")
      for (const address of ["10.0.0.1", "localhost:7991", "[::1]:7991", "10.0.0.1,10.0.0.2"])
        assert.match(yield* pretty(address), /this is an address, not a file: .*Client\.layer\(\{ nodes \}\)/)
      assert.match(yield* pretty('"/etc/gdb.conf"'), /remove the quotes and blanks/)
      for (const url of [
        "https:/app:s3cret@127.0.0.1:9/nodes",
        "htps://app:s3cret@127.0.0.1:9/nodes",
        "app:s3cret@127.0.0.1/nodes",
        "//app:s3cret@127.0.0.1/nodes",
        '"https://app:s3cret@127.0.0.1/nodes',
        "\u200bhttps://app:s3cret@127.0.0.1/nodes",
        "NODES=https://app:s3cret@127.0.0.1/nodes",
        "config.example/nodes?token=s3cret"
      ]) {
        const text = yield* pretty(url)
        assert.match(text, /^NodesFileError: nodes URL: /)
        assert.notInclude(text, "s3cret")
      }
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live("sees the file behind a symbolic link replaced", () =>
    Effect.gen(function* () {
      const link = yield* files
      const target = yield* files
      yield* target.write("first")
      yield* link.fs.symlink(target.file, link.file)
      const { seen } = yield* byEvents(link.file)
      yield* warmUp(seen, target.replace)
      for (const node of ["a", "b", "c"]) {
        yield* target.replace(node)
        assert.deepStrictEqual(yield* Queue.take(seen), [node])
      }
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live("loses nothing between the call and the start of the stream", () =>
    Effect.gen(function* () {
      const { file, write } = yield* files
      yield* write("before")
      const { changes, nodes } = yield* NodesFile.watchFile(file, {
        ...unconfirmed,
        debounce: "0 millis",
        poll: never
      })
      yield* write("between")
      assert.deepStrictEqual(nodes, ["before"])
      for (const _ of [1, 2]) {
        assert.deepStrictEqual(yield* Stream.runHead(changes), Option.some(["between"]))
      }
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live("an event during a read causes another read", () =>
    Effect.gen(function* () {
      const { file, fs, write } = yield* files
      yield* write("old")
      const events = yield* Queue.unbounded<FileSystem.WatchEvent>()
      const reads = yield* Queue.unbounded<Deferred.Deferred<string>>()
      const slow: FileSystem.FileSystem = {
        ...fs,
        watch: () => Stream.fromQueue(events),
        readFile: () =>
          Effect.flatMap(Deferred.make<string>(), (read) =>
            Effect.andThen(
              Queue.offer(reads, read),
              Effect.map(Deferred.await(read), (text) => Buffer.from(text))
            )
          )
      }
      const observing = yield* observe(
        NodesFile.watchFile(file, { ...unconfirmed, debounce: "0 millis", poll: never })
      ).pipe(Effect.provideService(FileSystem.FileSystem, slow), Effect.forkChild)
      yield* Deferred.succeed(yield* Queue.take(reads), "old")
      const started = yield* Queue.take(reads)
      for (const _ of Arr.range(1, 100)) {
        yield* Queue.offer(events, { _tag: "Update", path: "gdb.conf" })
      }
      yield* Deferred.succeed(started, "old")
      yield* Deferred.succeed(yield* Queue.take(reads), "new")
      const { seen } = yield* Fiber.join(observing)
      assert.deepStrictEqual(yield* Queue.take(seen), ["new"])
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.effect("reads for events on the way to the file, and not for those of other files", () =>
    Effect.gen(function* () {
      const real = yield* FileSystem.FileSystem
      const missing = PlatformError.systemError({ _tag: "NotFound", module: "FileSystem", method: "readLink" })
      const links = new Map([
        ["/app/gdb.conf", "/mount/..data/nodes"],
        ["/mount/..data", "..1"]
      ])
      const watches = new Map<string, Queue.Queue<FileSystem.WatchEvent>>()
      let reads = 0
      const fs: FileSystem.FileSystem = {
        ...real,
        stat: () => Effect.fail(missing),
        readLink: (path) => (links.has(path) ? Effect.succeed(links.get(path)!) : Effect.fail(missing)),
        readFile: () => Effect.sync(() => Buffer.from(`a # ${++reads}`)),
        watch: (directory) =>
          Queue.unbounded<FileSystem.WatchEvent>().pipe(
            Effect.map((events) => {
              watches.set(directory, events)
              return Stream.fromQueue(events)
            }),
            Stream.unwrap
          )
      }
      yield* Effect.provideService(byEvents("/app/gdb.conf"), FileSystem.FileSystem, fs)
      const settle = Effect.replicateEffect(TestClock.adjust("1 second"), 5)
      const readsFor = Effect.fnUntraced(function* (directory: string, paths: ReadonlyArray<string>) {
        yield* settle
        const before = reads
        for (const path of paths) {
          for (const _tag of ["Create", "Update", "Remove"] as const) {
            yield* Queue.offer(watches.get(directory)!, { _tag, path })
          }
        }
        yield* settle
        return reads - before
      })
      yield* settle
      for (const [directory, names] of [
        ["/app", ["gdb.conf", "GDB.conf", "/app/gdb.conf", "app", ""]],
        ["/mount", ["..data", "..1"]],
        ["/mount/..1", ["nodes"]]
      ] as const) {
        assert.strictEqual(yield* readsFor(directory, ["app.log", "app.log.1", "db-journal", "gdb.conf.log"]), 0)
        for (const name of names) assert.isAbove(yield* readsFor(directory, [name]), 0, name)
      }
      links.set("/mount/..1/nodes", "other")
      yield* readsFor("/mount/..1", ["nodes"])
      assert.isAbove(yield* readsFor("/mount/..1", ["other"]), 0)
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live("drops the events of other files without a FileSystem too", () =>
    Effect.gen(function* () {
      const { directory, fs, path } = yield* files
      const names = new Set<string>()
      let events = 0
      const changes = LocalFile.changes(directory, (name) => names.add(name) && name === "gdb.conf")
      yield* Effect.forkScoped(Stream.runForEach(changes, () => Effect.sync(() => events++)))
      const write = (name: string) => Effect.delay(fs.writeFileString(path.join(directory, name), "a"), "2 millis")
      for (const log of ["a.log", "b.log", "c.log"]) yield* Effect.repeat(write(log), { until: () => names.has(log) })
      assert.strictEqual(events, 0)
      yield* Effect.repeat(write("gdb.conf"), { until: () => events > 0 })
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.effect("logs a failed watch, restarts it, and reads without events meanwhile", () =>
    Effect.gen(function* () {
      const { directory, file, fs, write } = yield* files
      yield* write("a")
      const watches = yield* Queue.unbounded<string>()
      const error = PlatformError.systemError({ _tag: "Unknown", module: "FileSystem", method: "watch" })
      const outcomes = [Stream.fail(error), Stream.fail(error), Stream.die(new Error("no watch left")), Stream.empty]
      const failing: FileSystem.FileSystem = {
        ...fs,
        watch: (path) => Stream.unwrap(Effect.map(Queue.offer(watches, path), () => outcomes.shift() ?? Stream.never))
      }
      const { lines, seen } = yield* Effect.provideService(
        observe(NodesFile.watchFile(file)),
        FileSystem.FileSystem,
        failing
      )
      for (const _ of [1, 2, 3, 4]) {
        assert.strictEqual(yield* Queue.take(watches), yield* fs.realPath(directory))
        yield* TestClock.adjust("1 second")
      }
      yield* Queue.take(watches)
      const messages = Arr.fromIterable(yield* Queue.clear(lines))
      assert.lengthOf(messages, 2)
      assert.match(messages[0]!, /^WARN .*gdb\.conf: watching failed, trying again: Unknown: FileSystem\.watch/)
      assert.match(messages[1]!, /no watch left/)
      yield* write("a\nb")
      yield* TestClock.adjust("30 seconds")
      yield* Queue.take(watches)
      // the debounce, which starts some time after the watch
      const reported = yield* Effect.race(Queue.take(seen), Effect.forever(TestClock.adjust("100 millis")))
      assert.deepStrictEqual(reported, ["a", "b"])
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live("survives the removal of its directory", () =>
    Effect.gen(function* () {
      const { directory, file, fs, lines, seen, write } = yield* Effect.gen(function* () {
        const all = yield* files
        yield* all.write("a")
        const observed = yield* observe(
          NodesFile.watchFile(all.file, { ...unconfirmed, debounce: "5 millis", poll: Schedule.spaced("50 millis") })
        )
        return { ...all, ...observed }
      })
      yield* fs.remove(directory, { recursive: true })
      yield* logged(lines, /cannot be read/)
      yield* fs.makeDirectory(directory)
      yield* write("b")
      assert.deepStrictEqual(yield* Queue.take(seen), ["b"])
      assert.isTrue(yield* fs.exists(file))
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live("fails if the file initially is missing, is not a file, or does not parse", () =>
    Effect.gen(function* () {
      const { directory, file, write } = yield* files
      for (const read of [Effect.asVoid(NodesFile.watchFile(file)), Effect.asVoid(NodesFile.readFile(file))]) {
        const error = yield* Effect.flip(read)
        assert.strictEqual(error.file, file)
        assert.match(error.message, /gdb\.conf: cannot be read: ENOENT/)
      }
      assert.match((yield* Effect.flip(NodesFile.watchFile(directory))).message, /cannot be read: EISDIR/)
      yield* write("10.0.0.1\n1.2.3\n")
      for (const read of [Effect.asVoid(NodesFile.watchFile(file)), Effect.asVoid(NodesFile.readFile(file))]) {
        const { line, text } = yield* Effect.flip(read)
        assert.deepStrictEqual([line, text], [2, "1.2.3"])
      }
    }).pipe(Effect.provide(NodeServices.layer))
  )

  it.live("reads once", () =>
    Effect.gen(function* () {
      const { file, write } = yield* files
      const logs = yield* makeLogs
      yield* write("\ufeff10.0.0.1\n10.0.0.2\n10.0.0.1")
      const { nodes } = yield* Effect.provide(NodesFile.readFile(file), logs.layer)
      assert.deepStrictEqual(nodes, ["10.0.0.1", "10.0.0.2"])
      assert.match(yield* Queue.take(logs.lines), /gdb\.conf:3/)
    }).pipe(Effect.provide(NodeServices.layer))
  )
})
