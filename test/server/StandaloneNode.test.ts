import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs"
import { request } from "node:http"
import { connect } from "node:net"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { connect as connectTls, type TLSSocket } from "node:tls"
import { describe, expect, it } from "@effect/vitest"
import { Clock, Duration, Effect, Exit, Result, Schedule, Scope } from "effect"
import { ok } from "../../src/server/node/ServerDialect.ts"
import { listen } from "../../src/server/production/Listener.ts"
import * as Clocks from "../support/Clocks.ts"
import { exchange } from "../support/oddRequests.ts"
import { recorder } from "../support/recorder.ts"
import { standalone } from "../support/standalone.ts"
import { pem, serverTls } from "../support/tls.ts"
import { isLinux } from "../support/tools.ts"
import { until } from "../support/until.ts"

interface Answer {
  readonly status: number | undefined
  readonly headers: Readonly<Record<string, unknown>>
  readonly body: string
}

const ask = (port: number, method: string, path: string, body = "", headers = {}) =>
  Effect.callback<Answer, Error>((resume) => {
    const sent = request({ host: "127.0.0.1", port, path, method, headers, agent: false }, (response) => {
      let text = ""
      response.setEncoding("utf8")
      response.on("data", (chunk) => {
        text += chunk
      })
      response.on("end", () =>
        resume(Effect.succeed({ status: response.statusCode, headers: response.headers, body: text }))
      )
    })
    sent.on("error", (error) => resume(Effect.fail(error)))
    sent.end(body)
  })

const put = (key: string, value: unknown, ttl = -1) => JSON.stringify({ Gobj: { Key: key, Value: value, TTL: ttl } })
const get = (key: string) => JSON.stringify({ Gobj: { Key: key } })
const raw = (command: string, body: string, header = "") =>
  Buffer.from(`POST /${command} HTTP/1.1\r\nHost: x\r\n${header}Content-Length: ${body.length}\r\n\r\n${body}`)

describe("a node for production", () => {
  it.live("has the entries of its last stop when it starts again", () =>
    Effect.gen(function* () {
      const snapshot = join(mkdtempSync(join(tmpdir(), "ghostdb-")), "data", "node.snapshot")
      const first = yield* Scope.make()
      const { port } = yield* Scope.provide(standalone({ snapshot }), first)
      yield* ask(port, "POST", "/put", put("k", "é"))
      yield* ask(port, "POST", "/put", put("short", "é", 0))
      yield* Scope.close(first, Exit.void)
      const again = yield* standalone({ snapshot })
      expect((yield* ask(again.port, "POST", "/get", get("k"))).body).toContain('"Value":"é"')
      expect((yield* ask(again.port, "POST", "/nodeSize", "{}")).body).toContain('"Value":1')
    })
  )

  it.live("keeps a snapshot that it cannot read beside its own", () =>
    Effect.gen(function* () {
      const folder = mkdtempSync(join(tmpdir(), "ghostdb-"))
      const snapshot = join(folder, "node.snapshot")
      writeFileSync(snapshot, "GHOSTDB of another time")
      const { layer, lines } = recorder()
      yield* Effect.scoped(standalone({ snapshot })).pipe(Effect.provide(layer))
      expect(readFileSync(`${snapshot}.unread`, "utf8")).toBe("GHOSTDB of another time")
      expect(String(readFileSync(snapshot))).toMatch(/^GDBSNAP/)
      expect(lines).toMatchObject([{ level: "WARN", annotations: { file: snapshot, kept: `${snapshot}.unread` } }])
    })
  )

  it.live("renames an unreadable snapshot instead of overwriting it", () =>
    Effect.gen(function* () {
      const snapshot = join(mkdtempSync(join(tmpdir(), "ghostdb-")), "node.snapshot")
      // Nobody can link a folder, not even root.
      mkdirSync(snapshot)
      writeFileSync(join(snapshot, "file"), "precious")
      yield* Effect.scoped(standalone({ snapshot }))
      expect(readFileSync(join(`${snapshot}.unread`, "file"), "utf8")).toBe("precious")
      expect(String(readFileSync(snapshot))).toMatch(/^GDBSNAP/)
    })
  )

  it.live("leaves the snapshot as it is if it cannot serve, as where the node runs already", () =>
    Effect.gen(function* () {
      const snapshot = join(mkdtempSync(join(tmpdir(), "ghostdb-")), "node.snapshot")
      yield* Effect.scoped(
        Effect.gen(function* () {
          const { port } = yield* standalone({ snapshot })
          for (const key of ["a", "b", "c"]) yield* ask(port, "POST", "/put", put(key, 1))
        })
      )
      const before = readFileSync(snapshot)
      const { port } = yield* standalone()
      const started = yield* Effect.result(Effect.scoped(standalone({ snapshot, port, entries: 1 })))
      expect(Result.isFailure(started)).toBe(true)
      expect(readFileSync(snapshot).equals(before)).toBe(true)
    })
  )

  it.live("says at its start that it cannot write snapshots, and serves", () =>
    Effect.gen(function* () {
      const file = join(mkdtempSync(join(tmpdir(), "ghostdb-")), "file")
      writeFileSync(file, "")
      const { layer, lines } = recorder()
      const { port } = yield* standalone({ snapshot: join(file, "node.snapshot") }).pipe(Effect.provide(layer))
      expect(lines[0]).toMatchObject({ level: "ERROR", text: expect.stringContaining("cannot write the snapshot") })
      expect((yield* ask(port, "GET", "/health")).status).toBe(200)
    })
  )

  it.live("answers what it has read before it ends", () =>
    Effect.gen(function* () {
      const scope = yield* Scope.make()
      const { port } = yield* Scope.provide(standalone(), scope)
      const bodies = Array.from({ length: 500 }, (_, i) => raw("put", put(`${i}`, "v")))
      let received = ""
      const socket = connect({ port, host: "127.0.0.1", allowHalfOpen: true })
      const closed = new Promise<string>((resolve) => {
        socket.on("error", (error) => resolve(error.message))
        socket.on("close", () => resolve("closed"))
      })
      socket.on("end", () => socket.end())
      socket.write(Buffer.concat(bodies))
      yield* Effect.callback<void>((resume) => {
        socket.on("data", (chunk) => {
          received += chunk
          resume(Effect.void)
        })
      })
      yield* Scope.close(scope, Exit.void)
      expect(yield* Effect.promise(() => closed)).toBe("closed")
      expect(received.match(/"STORED"/g)).toHaveLength(500)
    })
  )

  it.live("serves /health and /metrics, and names its version in the Server header", () =>
    Effect.gen(function* () {
      const { port } = yield* standalone()
      yield* ask(port, "POST", "/put", put("k", 1))
      yield* ask(port, "POST", "/get", get("none"))
      expect(yield* ask(port, "GET", "/health")).toMatchObject({ status: 200, body: '{"Status":"OK"}\n' })
      const { body, headers } = yield* ask(port, "GET", "/metrics")
      expect(headers["content-type"]).toBe("text/plain; version=0.0.4; charset=utf-8")
      expect(body).toContain("# TYPE ghostdb_entries gauge\nghostdb_entries 1\n")
      expect(body).toContain("\nghostdb_cache_misses_total 1\n")
      expect(body).toMatch(/\nghostdb_sys_bytes \d+\n/)
      expect((yield* ask(port, "GET", "/nothing")).status).toBe(405)
      expect((yield* ask(port, "POST", "/ping", "{}")).headers.server).toBe("effect-ghostdb/test (v2)")
    })
  )

  it.live("tells what an operator acts on: evictions, refused tokens, its version, its snapshot, its certificate", () =>
    Effect.gen(function* () {
      const snapshot = join(mkdtempSync(join(tmpdir(), "ghostdb-")), "node.snapshot")
      const { port } = yield* standalone({
        entries: 2,
        snapshot,
        snapshotInterval: Duration.millis(10),
        tokens: ["s3cret"],
        tls: serverTls
      })
      const authorization = "Authorization: Bearer s3cret\r\n"
      const scrape = Effect.promise(() =>
        exchange(
          port,
          [
            raw("get", get("a")),
            ...["a", "b", "c"].map((key) => raw("put", put(key, 1), authorization)),
            Buffer.from(`GET /metrics HTTP/1.1\r\nHost: x\r\n${authorization}Connection: close\r\n\r\n`)
          ],
          pem("ca.crt")
        )
      )
      const metrics = yield* Effect.repeat(scrape, { until: (text) => text.includes("ghostdb_snapshot_bytes") })
      expect(metrics).toMatch(/\nghostdb_evictions_total [1-9]\d*\n/)
      expect(metrics).toMatch(/\nghostdb_refused_tokens_total [1-9]\d*\n/)
      expect(metrics).toMatch(/\nghostdb_snapshot_bytes [1-9]\d*\n/)
      expect(metrics).toContain('\nghostdb_build_info{version="test",dialect="v2"} 1\n')
      // 31 December 2119
      expect(metrics).toContain("\nghostdb_certificate_end_timestamp_seconds 4733510399\n")
    })
  )

  it.live("answers HEAD where it answers GET", () =>
    Effect.gen(function* () {
      const { port } = yield* standalone({ tokens: ["s3cret"] })
      const health = yield* ask(port, "HEAD", "/health")
      expect(health).toMatchObject({ status: 200, body: "", headers: { "content-length": "16" } })
      expect((yield* ask(port, "HEAD", "/metrics")).status).toBe(401)
      expect((yield* ask(port, "HEAD", "/get")).status).toBe(405)
    })
  )

  it.live("warns of a certificate that ends within two weeks, every day", () =>
    Effect.gen(function* () {
      const { layer, lines } = recorder()
      const day = 24 * 60 * 60 * 1000
      let now = Date.parse("2119-12-31T23:59:59Z") - 16 * day
      const clock = Clocks.make({
        wall: () => now,
        monotonic: () => 0n,
        // Days pass at once, until the end of the year; nothing else happens in them.
        sleep: (time) => {
          if (Duration.toMillis(time) !== day || now > Date.parse("2120-01-01")) return Effect.never
          now += day
          return Effect.void
        }
      })
      yield* standalone({ tls: { ...serverTls, ca: pem("ca.crt") } }).pipe(
        Effect.provide(layer),
        Effect.provideService(Clock.Clock, clock)
      )
      yield* until(() => lines.at(-1)?.text.includes("the authority of --ca ended on 2119-12-31") === true)
      const count = (warning: string) => lines.filter(({ text }) => text.includes(warning)).length
      expect(count("the certificate of --cert ends on 2119-12-31")).toBe(14)
      expect(count("the authority of --ca ends on 2119-12-31")).toBe(14)
      expect(count("the certificate of --cert ended on 2119-12-31: clients refuse it")).toBeGreaterThan(0)
    })
  )

  it.live("has only one frequent timer when it is idle, of one second", () =>
    Effect.gen(function* () {
      const sleeps: Array<number> = []
      const clock = Clocks.make({
        wall: () => 0,
        monotonic: () => 0n,
        sleep: (time) => {
          sleeps.push(Duration.toMillis(time))
          return Effect.never
        }
      })
      const snapshot = join(mkdtempSync(join(tmpdir(), "ghostdb-")), "node.snapshot")
      const options = { tls: serverTls, snapshot, metricsInterval: Duration.seconds(1) }
      const { port } = yield* Effect.provideService(standalone(options), Clock.Clock, clock)
      const ping = raw("ping", "{}", "Connection: close\r\n")
      expect(yield* Effect.promise(() => exchange(port, [ping], pem("ca.crt")))).toContain("Pong!")
      expect(sleeps.filter((time) => time < 60_000)).toEqual([1000])
    })
  )

  it.live("takes other tokens, also on connections that are open", () =>
    Effect.gen(function* () {
      const { port, renew } = yield* standalone({ tokens: ["old", "new"] })
      const socket = connect(port, "127.0.0.1")
      let answers = ""
      socket.setEncoding("latin1").on("data", (text) => {
        answers += text
      })
      const statuses = (tokens: ReadonlyArray<string>) =>
        Effect.gen(function* () {
          answers = ""
          for (const token of tokens) socket.write(raw("ping", "{}", `Authorization: Bearer ${token}\r\n`))
          const found = () => answers.match(/(?<=HTTP\/1\.1 )\d+/g) ?? []
          yield* until(() => found().length >= tokens.length)
          return found()
        })
      expect(yield* statuses(["old", "new", "old"])).toEqual(["200", "200", "200"])
      yield* renew({ tls: undefined, tokens: ["new", "newer"] })
      expect(yield* statuses(["old"])).toEqual(["401"])
      expect(yield* statuses(["new", "newer", "old"])).toEqual(["200", "200", "401"])
      socket.destroy()
    })
  )

  it.live("takes other certificates for new connections; those that are open go on", () =>
    Effect.gen(function* () {
      const { port, renew } = yield* standalone({ tls: serverTls })
      const open = () =>
        Effect.promise(
          () =>
            new Promise<TLSSocket>((resolve, reject) => {
              const socket = connectTls({ port, host: "127.0.0.1", rejectUnauthorized: false }, () => resolve(socket))
              socket.on("error", reject)
            })
        )
      const nameOf = (socket: TLSSocket) => socket.getPeerCertificate().subject.CN
      const before = yield* open()
      expect(nameOf(before)).toBe("effect-ghostdb test server")
      // Half of a change: the key is still the old one.
      const half = yield* Effect.result(renew({ tls: { cert: pem("client.crt"), key: serverTls.key }, tokens: ["t"] }))
      expect(Result.isFailure(half)).toBe(true)
      const between = yield* open()
      expect(nameOf(between)).toBe("effect-ghostdb test server")
      yield* renew({ tls: { cert: pem("client.crt"), key: pem("client.key") }, tokens: [] })
      const after = yield* open()
      expect(nameOf(after)).toBe("effect-ghostdb test client")
      for (const socket of [before, between, after]) {
        const answer = new Promise((resolve) => socket.on("data", (text) => resolve(String(text))))
        socket.write(raw("ping", "{}"))
        expect(yield* Effect.promise(() => answer)).toContain("Pong!")
        socket.destroy()
      }
    })
  )

  it.live("answers the Python SDK, which asks by a GET whether a node is back", () =>
    Effect.gen(function* () {
      const { port } = yield* standalone()
      /** What it sends, byte for byte. */
      const call = (line: string, body?: string) =>
        Buffer.from(
          `${line} HTTP/1.1\r\nHost: 127.0.0.1:7991\r\nUser-Agent: python-requests/2.34.2\r\nAccept-Encoding: gzip, deflate\r\nAccept: */*\r\nConnection: keep-alive\r\n${
            body === undefined ? "" : `Content-type: application/json\r\nContent-Length: ${body.length}\r\n`
          }\r\n${body ?? ""}`
        )
      const gobj = (key: string, value = '""', ttl = -1) =>
        `{"Gobj": {"Key": "${key}", "Value": ${value}, "TTL": ${ttl}}}`
      const answers = yield* Effect.promise(() =>
        exchange(port, [
          call("POST /ping", gobj("")),
          call("POST /put", gobj("AMZN", '{"price": 3107.3, "name": "\\u00e9"}', 60)),
          call("POST /get", gobj("AMZN")),
          call("POST /add", gobj("AMZN", "1")),
          call("POST /nodeSize", gobj("")),
          call("POST /delete", gobj("AMZN")),
          call("POST /get", gobj("AMZN")),
          call("POST /getSysMetrics", gobj("")),
          call("POST /getAppMetrics", gobj("")),
          call("POST /flush", gobj("")),
          call("GET /ping"),
          raw("ping", "{}", "Connection: close\r\n")
        ])
      )
      const text = Buffer.from(answers, "latin1").toString()
      expect(text.match(/(?<=HTTP\/1\.1 )\d+|(?<="Value":).+?(?=,"TTL")|(?<="Message":").+?(?=")/g)).toEqual(
        [
          ["null", "Pong!"],
          ["null", "STORED"],
          ['{"price": 3107.3, "name": "\\u00e9"}', "OK"],
          ["null", "NOT_STORED"],
          ["1", "OK"],
          ["null", "REMOVED"],
          ["null", "CACHE_MISS"],
          ["null", "OK"],
          ["null", "OK"],
          ["null", "FLUSH"],
          ["null", "Pong!"],
          ["null", "Pong!"]
        ].flatMap((answer) => ["200", ...answer])
      )
    })
  )

  it.live("answers nobody without its token, except about its health", () =>
    Effect.gen(function* () {
      const { port } = yield* standalone({ tokens: ["s3cret"] })
      const right = { Authorization: "Bearer s3cret" }
      expect((yield* ask(port, "POST", "/put", put("k", 1), right)).body).toContain("STORED")
      for (const headers of [
        {},
        { Authorization: "s3cret" },
        { Authorization: "Bearer s3cre" },
        { Authorization: "Bearer s3cret2" },
        { Authorization: "Basic s3cret" },
        { Authorization: ["Bearer s3cret", "Bearer x"] }
      ]) {
        const refused = yield* ask(port, "POST", "/flush", "{}", headers)
        expect(refused, JSON.stringify(headers)).toMatchObject({
          status: 401,
          headers: { "www-authenticate": "Bearer" }
        })
        expect((yield* ask(port, "GET", "/metrics", "", headers)).status).toBe(401)
      }
      expect((yield* ask(port, "GET", "/health")).status).toBe(200)
      expect((yield* ask(port, "GET", "/metrics", "", right)).body).toContain("ghostdb_entries 1\n")
    })
  )

  it.live.skipIf(!isLinux)("notices clients that vanish without a word: it probes idle connections", () =>
    Effect.gen(function* () {
      for (const tls of [undefined, serverTls]) {
        const { port } = yield* standalone({ tls })
        const socket = connect(port, "127.0.0.1")
        yield* Effect.promise(() => new Promise((resolve) => socket.on("connect", resolve)))
        const ends = [port, socket.localPort ?? 0].map(
          (port) => `0100007F:${port.toString(16).toUpperCase().padStart(4, "0")}`
        )
        // The kernel's timer of the node's end is the one for keep-alive.
        const isProbed = () =>
          readFileSync("/proc/net/tcp", "utf8").includes(`${ends.join(" ")} 01 00000000:00000000 02:`)
        yield* Effect.repeat(Effect.sync(isProbed), {
          until: (probed) => probed,
          schedule: Schedule.spaced("20 millis")
        })
        socket.destroy()
      }
    })
  )

  it.live("under TLS, forgets clients that leave without encryption, as health checks of a port do", () =>
    Effect.gen(function* () {
      const { port } = yield* standalone({ tls: serverTls, connections: 3 })
      const visit = () =>
        new Promise((resolve) => {
          const socket = connect(port, "127.0.0.1", () => socket.end())
          socket.on("close", resolve).resume()
        })
      for (let i = 0; i < 10; i++) yield* Effect.promise(visit)
      const page = Buffer.from("GET /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
      const metrics = yield* Effect.promise(() => exchange(port, [page], pem("ca.crt")))
      expect(metrics).toContain("\nghostdb_connections 1\n")
    })
  )

  it.live("under TLS, ends connections that stay silent for longer than a request may take", () =>
    Effect.gen(function* () {
      const visit = Effect.fnUntraced(function* (requestSeconds: number) {
        const limits = { connections: 10, unfinishedBytes: 1000, requestSeconds }
        const listener = yield* Effect.acquireRelease(
          listen({ host: "127.0.0.1", port: 0, tls: serverTls, answer: () => ok("{}"), limits }),
          ({ close }) => close
        )
        const socket = connect(listener.port, "127.0.0.1").resume()
        return { socket, open: () => listener.counts().open }
      })
      const patient = yield* visit(3600)
      yield* until(() => patient.open() === 1)
      // The timer of the handshake is one of Node.js, which no test clock moves.
      const strict = yield* visit(0.05)
      yield* until(() => strict.socket.closed && strict.open() === 0)
      expect(strict.socket.bytesRead).toBe(0)
      expect([patient.socket.closed, patient.open()]).toEqual([false, 1])
    })
  )

  it.live("refuses a connection beyond its limit with an answer, and accepts again afterwards", () =>
    Effect.gen(function* () {
      const { port } = yield* standalone({ connections: 2 })
      const ping = raw("ping", "{}", "Connection: close\r\n")
      const idle = [connect(port, "127.0.0.1"), connect(port, "127.0.0.1")]
      yield* Effect.promise(() =>
        Promise.all(idle.map((socket) => new Promise((resolve) => socket.on("connect", resolve))))
      )
      expect(yield* Effect.promise(() => exchange(port, [ping]))).toMatch(/^HTTP\/1\.1 429 Too Many Requests\r\n/)
      for (const socket of idle) socket.destroy()
      let answer = ""
      while (!answer.includes("Pong!")) answer = yield* Effect.promise(() => exchange(port, [ping]))
    })
  )

  it.live("refuses a request for which there is no memory, and keeps the connection", () =>
    Effect.gen(function* () {
      const { port } = yield* standalone({ unfinishedBytes: 100_000 })
      const large = put("large", "x".repeat(500_000))
      const body = raw("put", large)
      for (const header of ["", "X-Latin: é\r\n"]) {
        const answer = yield* Effect.promise(() =>
          exchange(port, [
            header === "" ? body : Buffer.from(String(raw("put", large, header))),
            raw("put", put("small", 1)),
            raw("ping", "{}", "Connection: close\r\n")
          ])
        )
        expect(answer.match(/(?<=HTTP\/1\.1 )\d+|STORED|Pong!/g), header).toEqual([
          "429",
          "200",
          "STORED",
          "200",
          "Pong!"
        ])
      }
      expect((yield* ask(port, "GET", "/metrics")).body).toContain("\nghostdb_refused_requests_total 2\n")
    })
  )

  it.live("speaks TLS", () =>
    Effect.gen(function* () {
      const { port } = yield* standalone({ tls: serverTls })
      const ping = raw("ping", "{}", "Connection: close\r\n")
      expect(yield* Effect.promise(() => exchange(port, [ping], pem("ca.crt")))).toContain("Pong!")
    })
  )
})
