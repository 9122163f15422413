import { existsSync, mkdtempSync, readdirSync, readFileSync, writeFileSync } from "node:fs"
import { connect, type Socket } from "node:net"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import { Effect, Schedule } from "effect"
import { NodeServer } from "effect-ghostdb"
import { exchange } from "../../../support/oddRequests.ts"
import { pem, serverTls } from "../../../support/tls.ts"
import { isLinux } from "../../../support/tools.ts"
import { until } from "../../../support/until.ts"
import { build, type Ended, start } from "../../support.ts"

let command: Awaited<ReturnType<typeof build>>
beforeAll(async () => {
  command = await build()
})
afterAll(() => command.remove())

const folder = () => mkdtempSync(join(tmpdir(), "ghostdb-"))

const post = (address: string, path: string, body: string, headers: Record<string, string> = {}) =>
  Effect.tryPromise(async () => {
    const answer = await fetch(`http://${address}/${path}`, { method: "POST", body, headers })
    return { status: answer.status, text: await answer.text() }
  })

const put = (key: string) => `{"Gobj":{"Key":"${key}","Value":"of ${key}","TTL":-1}}`
const get = (key: string) => `{"Gobj":{"Key":"${key}"}}`

/** Starts the command, and returns the addresses that it prints. */
const serve = (args: ReadonlyArray<string>, options = {}) =>
  Effect.gen(function* () {
    const running = yield* start(process.execPath, [command.main, "serve", "--json", ...args], options)
    yield* until("the nodes serve", () => running.stdout().endsWith("\n"))
    const { nodes }: { nodes: ReadonlyArray<string> } = JSON.parse(running.stdout())
    return { ...running, nodes }
  })

const end = ({ child, ended }: { child: { kill: (signal: "SIGTERM") => boolean }; ended: Effect.Effect<Ended> }) =>
  Effect.suspend(() => {
    child.kill("SIGTERM")
    return ended
  })

describe("ghostdb serve for production", () => {
  it.live.each([
    { args: ["--data", "data"], env: {}, says: /production mode: no nodes file is written; --file gdb.conf writes/ },
    { args: [], env: { GHOSTDB_TOKEN: "a-token-of-some-length" }, says: /GHOSTDB_TOKEN is set.*no nodes file.*--file/ }
  ])("says that it writes no nodes file, and so does the advice of ping", ({ args, env, says }) =>
    Effect.gen(function* () {
      const cwd = folder()
      const running = yield* serve(["--nodes", "1", "--port", "0", ...args], { cwd, env: { ...process.env, ...env } })
      const ping = yield* start(process.execPath, [command.main, "ping"], { cwd })
      assert.match((yield* ping.ended).stderr, /no nodes file.*--data.*GHOSTDB_TOKEN.*--file/)
      assert.match((yield* end(running)).stderr, says)
    })
  )

  it.live.skipIf(!isLinux)("gives each node a process, starts it again, and keeps the entries over a restart", () =>
    Effect.gen(function* () {
      const data = folder()
      const cwd = folder()
      const args = ["--nodes", "2", "--port", "0", "--data", data]
      const first = yield* serve(args, { cwd })
      for (const node of first.nodes) yield* post(node, "put", put("k"))
      const processes = readFileSync(`/proc/${first.child.pid}/task/${first.child.pid}/children`, "utf8")
        .trim()
        .split(" ")
      assert.lengthOf(processes, 2)
      process.kill(Number(processes[0]), "SIGKILL")
      const [one = "", other = ""] = first.nodes
      // It comes back on its port, and without the entry: no snapshot was written yet.
      const sizes = Effect.forEach([one, other], (node) =>
        Effect.orElseSucceed(post(node, "nodeSize", "{}"), () => undefined)
      )
      let found: ReadonlyArray<string | undefined> = []
      while (found.filter((size) => size === "0").length !== 1 || found.includes(undefined)) {
        found = (yield* sizes).map((answer) => /"Value":(\d+)/.exec(answer?.text ?? "")?.[1])
      }
      for (const node of first.nodes) yield* post(node, "put", put("k"))
      const { code, stderr } = yield* end(first)
      assert.strictEqual(code, 0)
      const log = stderr
        .trimEnd()
        .split("\n")
        .map((line) => JSON.parse(line))
      assert.deepStrictEqual(
        log.map(({ message }) => message),
        [
          "serving",
          "production mode: no nodes file is written; --file gdb.conf writes one",
          "a node's process ended: starting it again",
          "SIGTERM: ending",
          "SIGTERM: ended"
        ]
      )
      assert.deepStrictEqual(readdirSync(data).sort(), ["any-1.snapshot", "any-2.snapshot"])
      // The operator has a nodes file.
      assert.deepStrictEqual(readdirSync(cwd), [])
      const again = yield* serve(args, { cwd })
      for (const node of again.nodes) assert.include((yield* post(node, "get", get("k"))).text, '"of k"')
    })
  )

  it.live("serves on when it may open no more files", () =>
    Effect.gen(function* () {
      const limited = ["-c", 'ulimit -n 60; exec "$@"', "sh", process.execPath, command.main, "serve", "--json"]
      const options = ["--nodes", "1", "--port", "0", "--memory", "256m", "--metrics-interval", "300ms"]
      const running = yield* start("sh", [...limited, ...options])
      yield* until("the node serves", () => running.stdout().endsWith("\n"))
      const [node = ""]: ReadonlyArray<string> = JSON.parse(running.stdout()).nodes
      const port = Number(node.split(":")[1])
      yield* post(node, "put", put("k"))
      const open = () => connect(port, "127.0.0.1").on("error", () => {})
      let answers = ""
      const early = open().on("data", (text) => {
        answers += text
      })
      const send = (command: string, body: string) =>
        early.write(`POST /${command} HTTP/1.1\r\nHost: x\r\nContent-Length: ${body.length}\r\n\r\n${body}`)
      send("ping", "{}")
      yield* until("the first connection is served", () => answers.includes("Pong!"))
      // It records its metrics meanwhile, and cannot open the file that tells its memory.
      const others: Array<Socket> = []
      while (!answers.includes('"Sys":0,')) {
        others.push(...Array.from({ length: 50 }, open))
        answers = ""
        send("getSysMetrics", "{}")
        yield* until("it answers", () => answers.endsWith("}\n"))
      }
      send("get", get("k"))
      yield* until("it has its entries", () => answers.includes('"of k"'))
      for (const socket of others) socket.destroy()
      yield* Effect.retry(post(node, "ping", "{}"), Schedule.spaced("50 millis"))
      early.destroy()
      assert.strictEqual((yield* end(running)).code, 0)
    })
  )

  it.live.skipIf(!isLinux)(
    "serves on and keeps its entries when nobody reads its log, or the disk with it is full",
    () =>
      Effect.forEach(["1", "2"], (nodes) =>
        Effect.gen(function* () {
          const data = folder()
          const file = join(data, "gdb.conf")
          const unwritable = ["-c", 'exec "$@" >/dev/full 2>&1', "sh", process.execPath, command.main, "serve"]
          const options = ["--nodes", nodes, "--port", "0", "--data", data, "--file", file]
          const running = yield* start("sh", [...unwritable, ...options])
          yield* until("the nodes serve", () => existsSync(file))
          const [, node = ""] = readFileSync(file, "utf8").split("\n")
          yield* post(node, "put", put("k"))
          const { code } = yield* end(running)
          assert.strictEqual(code, 0)
          assert.include(readFileSync(join(data, "any-1.snapshot"), "latin1"), "of k")
        })
      )
  )

  it.live("goes on saving its entries, however many signals ask it to end", () =>
    Effect.forEach(["1", "2"], (nodes) =>
      Effect.gen(function* () {
        const data = folder()
        const running = yield* serve(["--nodes", nodes, "--port", "0", "--data", data])
        const [node = ""] = running.nodes
        const value = "v".repeat(3_000_000)
        for (let i = 0; i < 5; i++) {
          yield* post(node, "put", `{"Gobj":{"Key":"${i}","Value":"${value}","TTL":-1}}`)
        }
        const signals = ["SIGTERM", "SIGINT", "SIGHUP", "SIGQUIT"] as const
        for (let i = 0; running.child.exitCode === null && running.child.signalCode === null; i++) {
          running.child.kill(signals[i % 4])
          yield* Effect.sleep("10 millis")
        }
        assert.strictEqual((yield* running.ended).code, 0)
        const again = yield* serve(["--nodes", nodes, "--port", "0", "--data", data])
        const [same = ""] = again.nodes
        assert.include((yield* post(same, "nodeSize", "{}")).text, '"Value":5')
      })
    )
  )

  it.live("reads its tokens again at SIGHUP, however the file was saved; one without a token changes nothing", () =>
    Effect.gen(function* () {
      const file = join(folder(), "token")
      const files = [
        "old\n",
        "\ufeff\r\n  old \r\n\r\nnew\r\n",
        Buffer.from("\ufeffold\r\nnew\r\n", "utf16le"),
        " \n\n",
        "a token\nnew\n",
        "new"
      ]
      const expected = ["200 401", "200 200", "200 200", "200 200", "200 200", "401 200"]
      for (const nodes of ["1", "2"]) {
        writeFileSync(file, files[0] ?? "")
        const running = yield* serve(["--nodes", nodes, "--port", "0", "--token", `@${file}`])
        let log = ""
        running.child.stderr?.on("data", (text) => {
          log += text
        })
        for (const [i, content] of files.entries()) {
          writeFileSync(file, content)
          running.child.kill("SIGHUP")
          yield* until("it has read them", () => (log.match(/tokens and certificates/g) ?? []).length > i)
          for (const node of running.nodes) {
            const statuses = Effect.forEach(["old", "new"], (token) =>
              Effect.map(post(node, "ping", "{}", { Authorization: `Bearer ${token}` }), ({ status }) => status)
            )
            // Its process gets them a little later.
            yield* Effect.repeat(statuses, { until: (found) => found.join(" ") === expected[i] })
          }
        }
        assert.strictEqual((yield* end(running)).code, 0)
      }
    })
  )

  it.live("reads its tokens again with --store too, even while the store is away", () =>
    Effect.gen(function* () {
      const file = join(folder(), "token")
      writeFileSync(file, "old")
      const noRedis = yield* NodeServer.make()
      const running = yield* serve(["--store", `redis://${noRedis.address}`, "--port", "0", "--token", `@${file}`])
      const ask = (token: string) => post(running.nodes[0] ?? "", "ping", "{}", { Authorization: `Bearer ${token}` })
      writeFileSync(file, "new")
      running.child.kill("SIGHUP")
      yield* Effect.repeat(ask("new"), { until: ({ status }) => status !== 401 })
      assert.strictEqual((yield* ask("old")).status, 401)
      assert.strictEqual((yield* end(running)).code, 0)
    })
  )

  it.live("takes its token from a file or the environment", () =>
    Effect.gen(function* () {
      const file = join(folder(), "token")
      writeFileSync(file, "s3cret\n")
      const one = ["--nodes", "1", "--port", "0"]
      for (const running of [
        yield* serve([...one, "--token", `@${file}`]),
        yield* serve(one, { env: { GHOSTDB_TOKEN: "s3cret" } })
      ]) {
        const [node = ""] = running.nodes
        assert.strictEqual((yield* post(node, "ping", "{}")).status, 401)
        assert.strictEqual((yield* post(node, "ping", "{}", { Authorization: "Bearer s3cret" })).status, 200)
      }
    })
  )

  it.live("warns of an empty GHOSTDB_TOKEN, also on loopback", () =>
    Effect.gen(function* () {
      const running = yield* serve(["--port", "0"], { cwd: folder(), env: { GHOSTDB_TOKEN: "" } })
      assert.strictEqual((yield* post(running.nodes[0] ?? "", "ping", "{}")).status, 200)
      assert.include((yield* end(running)).stderr, "GHOSTDB_TOKEN is empty")
    })
  )

  it.live("keeps its certificates at SIGHUP if a file is unusable, and says why", () =>
    Effect.gen(function* () {
      const files = folder()
      const write = (texts: object) => {
        for (const [name, text] of Object.entries({ ...serverTls, ...texts })) writeFileSync(join(files, name), text)
      }
      write({})
      const running = yield* serve(["--nodes", "1", "--port", "0", "--cert", "cert", "--key", "key"], { cwd: files })
      let log = ""
      running.child.stderr?.on("data", (text) => {
        log += text
      })
      const port = Number(running.nodes[0]?.split(":")[1])
      const ping = Buffer.from("POST /ping HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}")
      for (const [texts, reason] of [
        [{ cert: "" }, "--cert is empty"],
        [{ key: "" }, "--key is empty"],
        [{ cert: pem("ended.crt") }, "the certificate of --cert ended on 2020-12-31"]
      ] as const) {
        write(texts)
        log = ""
        running.child.kill("SIGHUP")
        yield* until("it has read them", () => log.includes("tokens and certificates"))
        assert.include(log, `stay as they were: ${reason}`)
        assert.include(yield* Effect.promise(() => exchange(port, [ping], pem("ca.crt"))), "Pong!")
      }
    })
  )

  it.live("says in one line what it cannot do", () =>
    Effect.gen(function* () {
      const cases = [
        [["--dialect", "raft", "--data", "x"], "a simulation"],
        [["--memory", "10m"], "256m at least"],
        [["--cert", "/none"], "--cert and --key belong together"],
        [["--store", "rediss://127.0.0.1:1", "--ca", "/dev/null"], "--ca is empty"],
        [["--token", "a b"], "--token or $GHOSTDB_TOKEN is"]
      ] as const
      for (const [args, message] of cases) {
        const { ended } = yield* start(process.execPath, [command.main, "serve", ...args], { cwd: folder() })
        const { code, stderr } = yield* ended
        assert.strictEqual(code, 2, args.join(" "))
        assert.match(stderr, /^ghostdb: .*\n$/)
        assert.include(stderr, message)
      }
    })
  )
})
