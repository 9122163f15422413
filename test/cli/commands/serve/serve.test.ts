import { execFileSync } from "node:child_process"
import { existsSync, lstatSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { assert, describe, it } from "@effect/vitest"
import { Effect, Fiber, Option, Result } from "effect"
import { GhostDB, GhostDBLive } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { tlsFile, tlsLines } from "../../../redis/certificates.ts"
import { isInstalled } from "../../../redis/programs.ts"
import { freePort, masters, sentinelOf, start } from "../../../redis/servers.ts"
import { hasMkfifo } from "../../../support/tools.ts"
import { until } from "../../../support/until.ts"
import { runHere, startHere } from "../../support.ts"

const temporaryFolder = Effect.acquireRelease(
  Effect.sync(() => mkdtempSync(join(tmpdir(), "ghostdb-"))),
  (folder) => Effect.sync(() => rmSync(folder, { recursive: true }))
)

/** Runs `serve` on a host. Returns its standard error up to the line that says how to stop it. */
const errorsOn = (host: string, ...options: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const folder = yield* temporaryFolder
    const words = ["serve", "--host", host, "--port", "0", "--nodes", "2", "--file", join(folder, "gdb.conf")]
    const { fiber, stderr } = yield* startHere([...words, ...options])
    yield* until("the servers are there", () => stderr().includes("Ctrl-C ends them"))
    yield* Fiber.interrupt(fiber)
    return stderr()
  })

describe("ghostdb serve", () => {
  it.live.each(["--replicas 500", "--emulate-quirks"])("has /health and /metrics with %s", (line) =>
    Effect.gen(function* () {
      const file = join(yield* temporaryFolder, "gdb.conf")
      const { fiber, stderr, stdout } = yield* startHere(["serve", "--port", "0", "--file", file, ...line.split(" ")])
      yield* until("the servers are there", () => stderr().includes("Ctrl-C ends them"))
      const [address] = stdout().split(" ")
      const ask = (path: string, init?: RequestInit) =>
        Effect.promise(async () => (await fetch(`http://${address}/${path}`, init)).text())
      yield* ask("put", { method: "POST", body: '{"Gobj":{"Key":"k","Value":1,"TTL":-1}}' })
      assert.strictEqual(yield* ask("health"), '{"Status":"OK"}\n')
      const metrics = yield* ask("metrics")
      assert.includeMembers(metrics.split("\n"), ["ghostdb_entries 1", "ghostdb_put_requests_total 1"])
      assert.match(metrics, /^ghostdb_build_info\{version="\d/m)
      assert.strictEqual(/^ghostdb_entry_bytes [1-9]/m.test(metrics), line !== "--emulate-quirks")
      assert.notMatch(metrics, /undefined|NaN/)
      yield* Fiber.interrupt(fiber)
    })
  )

  it.live("takes a host in brackets, as a nodes file has it", () =>
    Effect.gen(function* () {
      // The address is one of IPv4 in the notation of IPv6, so that no interface needs IPv6.
      assert.notMatch(yield* errorsOn("[::ffff:127.0.0.1]"), /other machines/)
    })
  )

  it.live("gives the system's reason if it cannot write its nodes file", () =>
    Effect.gen(function* () {
      const file = join(yield* temporaryFolder, "none", "gdb.conf")
      const { code, stderr } = yield* runHere(["serve", "--port", "0", "--file", file])
      assert.strictEqual(code, 2)
      assert.match(stderr, /^ghostdb: .*gdb\.conf.*: ENOENT: no such file or directory/)
    })
  )

  it.live("writes through no link that lies where its temporary file would be", () =>
    Effect.gen(function* () {
      const folder = yield* temporaryFolder
      const [file, victim] = [join(folder, "gdb.conf"), join(folder, "victim")]
      writeFileSync(victim, "mine")
      symlinkSync(victim, `${file}.${process.pid}.tmp`)
      const { fiber, stderr } = yield* startHere(["serve", "--port", "0", "--nodes", "1", "--file", file])
      yield* until("the servers are there", () => stderr().includes("Ctrl-C ends them"))
      assert.isFalse(lstatSync(file).isSymbolicLink())
      assert.match(readFileSync(file, "utf8"), /^# Written by ghostdb serve .*\n127\.0\.0\.1:\d+\n$/)
      assert.strictEqual(readFileSync(victim, "utf8"), "mine")
      yield* Fiber.interrupt(fiber)
    })
  )

  it.live.skipIf(!hasMkfifo)("does not wait for a named pipe in place of its nodes file", () =>
    Effect.gen(function* () {
      const file = join(yield* temporaryFolder, "gdb.conf")
      execFileSync("mkfifo", [file])
      const { code, stderr } = yield* runHere(["serve", "--port", "0", "--file", file])
      assert.strictEqual(code, 2)
      assert.include(stderr, "exists already")
    })
  )

  it.live("replaces a leftover nodes file with its own addresses, even if the process id in it is in use", () =>
    Effect.gen(function* () {
      const [file, port] = [join(yield* temporaryFolder, "gdb.conf"), yield* freePort]
      const content = `# Written by ghostdb serve (process ${process.pid}), and removed when it ends.\n127.0.0.1:${port}\n`
      const words = ["serve", "--nodes", "1", "--file", file]
      writeFileSync(file, content)
      const other = yield* runHere([...words, "--port", "0"])
      assert.include(other.stderr, "exists already")
      const { fiber, stderr } = yield* startHere([...words, "--port", `${port}`])
      yield* until("the server is there", () => stderr() !== "")
      assert.include(stderr(), "Ctrl-C ends them")
      yield* Fiber.interrupt(fiber)
      assert.isFalse(existsSync(file))
    })
  )

  it.live("keeps a leftover nodes file after any edit, and replaces one without", () =>
    Effect.gen(function* () {
      const file = join(yield* temporaryFolder, "gdb.conf")
      const words = ["serve", "--nodes", "2", "--port", "0", "--replicas", "40", "--file", file]
      const serve = Effect.fnUntraced(function* (...more: ReadonlyArray<string>) {
        const { fiber, stderr } = yield* startHere([...words, ...more])
        yield* until("serve has started or failed", () => stderr() !== "")
        const content = readFileSync(file, "utf8")
        yield* Fiber.interrupt(fiber)
        return { content, hasStarted: stderr().includes("Ctrl-C ends them") }
      })
      const left = (yield* serve()).content.replace(/process \d+/, "process 99999999")
      const edits = [
        `${left}cache-2.invalid:7992\n`,
        `${left}  # note\n`,
        left.replace(/127\.0\.0\.1/, "cache-2.invalid"),
        left.replace(/.*\n$/, ""),
        left.replace(/\n$/, " # mine\n"),
        left.replace("replicas=40", "replicas=41"),
        left.replace(/# ghostdb.*\n/, ""),
        left.replace("\n", " Keep it.\n"),
        left.replace(/ Checksum \w+/, "")
      ]
      for (const content of edits) {
        writeFileSync(file, content)
        assert.deepStrictEqual(yield* serve(), { content, hasStarted: false })
      }
      assert.isTrue((yield* serve("--force")).hasStarted)
      writeFileSync(file, left)
      assert.isTrue((yield* serve()).hasStarted)
    })
  )

  it.live.skipIf(!isInstalled)("--store answers from a Redis server, whose password it does not show", () =>
    Effect.gen(function* () {
      const { client, port } = yield* Effect.flatMap(freePort, start)
      yield* Effect.promise(() => client.set("ghostdb:a", "1"))
      const folder = yield* temporaryFolder
      const url = join(folder, "url")
      writeFileSync(url, `redis://127.0.0.1:${port}\n`)
      const file = join(folder, "gdb.conf")
      const { fiber, stderr } = yield* startHere(["serve", "--port", "0", "--store", `@${url}`, "--file", file])
      yield* until("the server is there", () => stderr().includes("Ctrl-C ends them"))
      const a = yield* Effect.provide(GhostDB.get("a"), GhostDBLive(file))
      assert.deepStrictEqual(a, Option.some(1))
      yield* Fiber.interrupt(fiber)
    })
  )

  it.live.skipIf(!isInstalled)("--store finds the Cluster of a server, and uses the prefix of other programs", () =>
    Effect.gen(function* () {
      const { options, servers } = yield* masters([8191, 16383], "--cluster-require-full-coverage", "no")
      const folder = yield* temporaryFolder
      const file = join(folder, "gdb.conf")
      const [url = ""] = options.url
      const { fiber, stderr } = yield* startHere([
        ...["serve", "--port", "0", "--store", url, "--prefix", "shop:", "--health-of-store", "--file", file]
      ])
      yield* until("the server is there", () => stderr().includes("Ctrl-C ends them"))
      const keys = ["a", "b", "c", "d", "e", "f"]
      const programs = Redis.layer({ ...options, prefix: "shop:" })
      yield* Effect.forEach(keys, (key, at) => GhostDB.put(key, at)).pipe(Effect.provide(programs))
      const found = yield* Effect.provide(
        Effect.forEach(keys, (key) => GhostDB.get(key)),
        GhostDBLive(file)
      )
      assert.deepStrictEqual(Option.all(found), Option.some([0, 1, 2, 3, 4, 5]))
      const [address = ""] = readFileSync(file, "utf8")
        .split("\n")
        .filter((line) => /^[^#]/.test(line))
      const health = (status: number) =>
        Effect.repeat(
          Effect.promise(async () => (await fetch(`http://${address.trim()}/health`)).status),
          { until: (found) => found === status }
        )
      yield* health(200)
      for (const { child } of servers) child.kill("SIGKILL")
      yield* health(503)
      yield* Fiber.interrupt(fiber)
    })
  )

  it.live.skipIf(!isInstalled)("--store asks Sentinels, and trusts an authority of one's own", () =>
    Effect.gen(function* () {
      const [plain, encrypted, secure] = yield* Effect.all([freePort, freePort, freePort])
      yield* start(plain, "--tls-port", `${encrypted}`, ...tlsLines.flatMap((line) => `--${line}`.split(" ")))
      yield* sentinelOf(encrypted, ...tlsLines, "tls-replication yes", `tls-port ${secure}`)
      const file = join(yield* temporaryFolder, "gdb.conf")
      const store = ["--store", `rediss://127.0.0.1:${secure}`, "--sentinel", "main", "--ca", tlsFile("ca.crt")]
      const { fiber, stderr } = yield* startHere(["serve", "--port", "0", ...store, "--file", file])
      yield* until("the server is there", () => stderr().includes("Ctrl-C ends them"))
      const stored = Effect.repeat(Effect.result(GhostDB.put("a", 1)), { until: Result.isSuccess })
      const read = yield* Effect.provide(Effect.andThen(stored, GhostDB.get("a")), GhostDBLive(file))
      assert.deepStrictEqual(read, Option.some(1))
      yield* Fiber.interrupt(fiber)
    })
  )

  it.effect("--store takes no options for entries of its own, and names a wrong URL without its password", () =>
    Effect.gen(function* () {
      const both = yield* runHere(["serve", "--store", "redis://a", "--memory", "1g"])
      assert.match(both.stderr, /holds no entries/)
      const alone = yield* runHere(["serve", "--prefix", "shop:"])
      assert.match(alone.stderr, /belong to --store/)
      const wrong = yield* runHere(["serve", "--store", "http://app:s3cret@a"])
      assert.match(wrong.stderr, /--store: the URL must name a server/)
      assert.notInclude(wrong.stderr, "s3cret")
    })
  )

  it.effect("--store needs one port, where three nodes need three", () =>
    Effect.gen(function* () {
      // The gateway refuses this dialect, so the command ends before it listens or connects.
      const last = ["serve", "--port", "65535", "--dialect", "v1"]
      assert.match((yield* runHere(last)).stderr, /3 ports from 65535/)
      for (const nodes of [[], ["--nodes", "2"]]) {
        assert.match((yield* runHere([...last, ...nodes, "--store", "redis://127.0.0.1:0"])).stderr, /is one node/)
      }
    })
  )

  describe("on a host that does not count as loopback", () => {
    // The system reads this name as 127.0.0.1 and the command does not, so these tests open no port to other machines.
    const host = "0x7f000001"
    const gateway = ["--store", "redis://127.0.0.1:0"]

    it.live.each([
      ["nodes for development", []],
      ["a simulation", ["--dialect", "raft"]],
      ["a node for production", ["--nodes", "1", "--memory", "256m"]],
      ["a node with TLS alone", ["--cert", "cert.pem", "--key", "key.pem"]],
      ["a gateway", gateway],
      ["a gateway whose --ca is for its Redis", [...gateway, "--ca", "ca.pem"]]
    ] as const)("refuses %s", ([, options]) =>
      Effect.gen(function* () {
        const { code, stderr, stdout } = yield* runHere(["serve", "--host", host, "--port", "0", ...options])
        assert.deepStrictEqual([code, stdout], [2, ""])
        assert.match(stderr, /--token.*--ca.*--open/s)
      })
    )

    it.live("goes on to read the files of a token or of client certificates", () =>
      Effect.gen(function* () {
        const absent = join(yield* temporaryFolder, "absent")
        for (const guard of [
          ["--token", `@${absent}`],
          ["--cert", absent, "--key", absent, "--ca", absent]
        ]) {
          const { stderr } = yield* runHere(["serve", "--host", host, "--port", "0", ...guard])
          assert.include(stderr, absent)
        }
      })
    )

    it.live("serves with --open, and warns once", () =>
      Effect.gen(function* () {
        const lines = (yield* errorsOn(host, "--open")).split("\n")
        assert.lengthOf(
          lines.filter((line) => /level=WARN .*other machines can reach.* nodes="\w+:\d+ \w+:\d+"/.test(line)),
          1
        )
        assert.notInclude(yield* errorsOn("127.0.0.1"), "WARN")
      })
    )
  })
})
