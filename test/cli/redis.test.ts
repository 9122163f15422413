/** The commands on Redis, without a gateway. */
import { describe, expect } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { GhostDB, Stats } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { tlsFile, tlsLines } from "../redis/certificates.ts"
import { documented } from "../redis/documented.ts"
import { isInstalled } from "../redis/programs.ts"
import * as Servers from "../redis/servers.ts"
import { shared } from "../redis/shared.ts"
import { poll } from "../support/until.ts"
import { fileOf, live } from "./scene.ts"
import { runHere } from "./support.ts"

const run = (line: string, env: Readonly<Record<string, string>> = {}) =>
  runHere([...line.split(" "), ...(line.includes("--timeout") ? [] : ["--timeout", "1m"])], { env })

const saying = (code: number, pattern: RegExp) => ({ code, stdout: "", stderr: expect.stringMatching(pattern) })

describe.skipIf(!isInstalled)("on Redis", () => {
  for (const kind of ["server", "cluster"] as const) {
    live(`the commands find a program's entries in a ${kind}`, () =>
      Effect.gen(function* () {
        const url = `redis://127.0.0.1:${(yield* shared(kind))[0]}`
        const prefix = `${crypto.randomUUID()}:`
        const here = `--store ${url} --prefix ${prefix}`
        const output = (line: string) => Effect.map(run(`${line} ${here}`), ({ stdout }) => stdout)
        const quotes = GhostDB.store("quote", Schema.Number, { ttl: "1 hour", tags: ["t"], readTimeout: "1 minute" })
        yield* Effect.gen(function* () {
          yield* quotes.getOrElse("AMZN", Effect.succeed(3107.3))
          expect((yield* run(`get quote:AMZN ${here}`)).stderr).toContain("--explain")
          expect(yield* output("get quote:AMZN --explain")).toMatch(
            /^key .*\nserver +redis:\/\/127.*\n\nversion .*\nvalue +3107.3\nstate +fresh\n.*\n.*\ntags +"t"\n$/
          )
          expect(yield* run(`get quote:AMZN --nodes ${url}`)).toEqual(saying(1, /prefix "ghostdb:" \(--prefix/))
          const env = { GHOSTDB_NODES: url, GHOSTDB_PREFIX: prefix }
          expect((yield* run("delete quote:AMZN", env)).stdout).toBe("REMOVED\n")
          expect(yield* quotes.getOrElse("AMZN", Effect.succeed(1))).toBe(1)
          expect([yield* output("put k 1 --ttl 1h"), yield* output("add k 2")]).toEqual(["STORED\n", "NOT_STORED\n"])
          expect(yield* output("get k --explain")).toMatch(/^time left +(59m|1h)/m)
          expect(JSON.parse(yield* output("size --json")).total).toBe(3)
          yield* Effect.provide(
            poll(output("stores"), (text) => text.includes("quote")),
            Stats.layer({ interval: "100 millis" })
          )
          expect(yield* run(`flush ${here}`)).toEqual(saying(2, /under the prefix/))
          expect([yield* output("flush --yes"), yield* output("get k")]).toEqual(["FLUSHED\n", ""])
          yield* run(`put k 1 --store ${url} --prefix ${prefix}staging:`)
          expect((yield* run(`flush --yes ${here}`)).stderr).toMatch(/the entries under ".*staging:" stay/)
        }).pipe(Effect.provide(Redis.layer({ url, prefix, cluster: kind === "cluster", deadline: "1 minute" })))
      })
    )
  }

  const user = (...rows: ReadonlyArray<string>) => ["shop", "on", ">secret", "~ghostdb:*", ...documented(...rows)]
  const withRights = {
    "one server": Effect.map(
      Effect.flatMap(Servers.freePort, (port) => Servers.start(port, "--user", ...user("the cache"))),
      ({ port }) => `${port}`
    ),
    "a Cluster": Effect.map(
      Servers.masters([8191, 16_383], "--user", ...user("the cache", "a Cluster")),
      ({ servers }) => `${servers[0]!.port}`
    ),
    Sentinel: Effect.gen(function* () {
      const master = yield* Servers.start(yield* Servers.freePort, "--user", ...user("the cache"))
      const sentinel = yield* Servers.sentinelOf(master.port, "sentinel down-after-milliseconds main 600000")
      const rights = documented("the Sentinels' user").map((right) => right.replace(/^\+(switch|promoted)/, "&$&"))
      yield* Servers.call(sentinel, "acl", "SETUSER", "shop", "on", ">secret", ...rights)
      yield* Servers.call(sentinel, "acl", "SETUSER", "default", "off")
      return `${sentinel.port} --sentinel main`
    })
  }
  for (const [kind, servers] of Object.entries(withRights)) {
    live(`the rights that the guide lists are enough for each command on ${kind}`, () =>
      Effect.gen(function* () {
        const store = `--store redis://shop:secret@127.0.0.1:${yield* servers}`
        const ofKeys = ["a", "b"].flatMap((key) => [
          `put ${key} 1`,
          `get ${key}`,
          `get ${key} --explain`,
          `delete ${key}`
        ])
        for (const line of [...ofKeys, "add a 1", "size", "stores --json", "flush --yes"]) {
          expect([line, yield* run(`${line} ${store}`)]).toMatchObject([line, { code: 0, stderr: "" }])
        }
        for (const line of ["expire a b c d e f", "clear page"]) {
          expect((yield* run(`${line} ${store}`)).stdout).toContain("NOT_FOUND")
        }
      })
    )
  }

  live("its messages name no option of the layer", () =>
    Effect.gen(function* () {
      const { port } = yield* Servers.start(yield* Servers.freePort)
      const url = `redis://127.0.0.1:${port}`
      const node = (yield* Servers.masters([16_383], "--user", ...user("the cache"))).servers[0]!
      const expected = [
        [`${url},${url}/`, /no Cluster: give one URL, or add --sentinel/],
        [`${url}/99`, /at the end of the URL\)/],
        [`${url}?keyPrefix=a:`, /give --prefix "a:ghostdb:"/],
        [`${url} --prefix=`, /^(?!.*layer)/s],
        [`redis://:100%@127.0.0.1:${port}`, /in the URL has .* use \$GHOSTDB_PASSWORD/],
        [`redis://shop:secret@127.0.0.1:${node.port}`, /lacks the ACL permission \+cluster\|slots/]
      ] as const
      for (const [store, words] of expected) {
        const { stderr } = yield* run(`get k --store ${store}`)
        expect(stderr).toMatch(words)
        expect(stderr).not.toMatch(/layer|cluster: true/)
      }
    })
  )

  live("its address or its URL among the nodes gets the remedy", () =>
    Effect.gen(function* () {
      const address = `127.0.0.1:${(yield* Servers.start(yield* Servers.freePort)).port}`
      expect(yield* run(`get k --nodes ${address}`)).toEqual(saying(3, /needs --store .*Redis\.layer.* needs --tls/))
      // A ping uses up its time, since it also tries TLS.
      yield* poll(run(`ping --nodes ${address} --timeout 1s`), ({ stdout }) => stdout.includes("--store"))
      for (const nodes of [fileOf(`redis://${address}\n`), `${address},rediss://${address}`]) {
        expect(yield* run(`get k --nodes ${nodes}`)).toEqual(saying(2, /Redis\.layer.*--store/))
      }
      expect(yield* run(`get k --nodes valkey://${address}`)).toEqual(saying(2, /as "redis:/))
    })
  )

  live("a password comes from the URL, a file or the environment, and is never shown", () =>
    Effect.gen(function* () {
      const { port, client } = yield* Servers.start(yield* Servers.freePort)
      yield* Effect.promise(() => client.config("SET", "requirepass", "s3cr#t"))
      const [url, withPassword] = [`redis://127.0.0.1:${port}`, `redis://:s3cr%23t@127.0.0.1:${port}`]
      const stored = { code: 0, stdout: "STORED\n", stderr: "" }
      expect(yield* run(`put k 1 --store ${url}`, { GHOSTDB_PASSWORD: "s3cr#t" })).toEqual(stored)
      expect(yield* run(`put k 1 --store ${withPassword}`, { GHOSTDB_PASSWORD: "other" })).toEqual(stored)
      expect(yield* run(`put k 1 --store @${fileOf(`\ufeff${withPassword}\r\n`)}`)).toEqual(stored)
      expect(yield* run(`get k --store ${url}`)).toEqual(saying(3, /NOAUTH/))
      const wrong = yield* run(`get k --store redis://:hunter2@127.0.0.1:${port}`)
      expect(wrong).toEqual(saying(3, /WRONGPASS/))
      const unescaped = yield* run(`get k --nodes redis://:hunter2#@127.0.0.1:${port}`)
      expect([unescaped.code, `${wrong.stderr}${unescaped.stderr}`.includes("hunter2")]).toEqual([2, false])
    })
  )

  live("it finds the master through a Sentinel", () =>
    Effect.gen(function* () {
      const { options, servers } = yield* Servers.sentinel
      expect((yield* run(`put k 1 --store ${options.url} --sentinel main`)).stdout).toBe("STORED\n")
      expect(yield* Servers.call(servers[0]!, "exists", "ghostdb:k")).toBe(1)
    })
  )

  live("rediss:// checks the server's certificate", () =>
    Effect.gen(function* () {
      const secure = yield* Servers.freePort
      const flags = [...tlsLines, `tls-port ${secure}`].flatMap((line) => `--${line}`.split(" "))
      yield* Servers.start(yield* Servers.freePort, ...flags)
      const put = `put k 1 --store rediss://localhost:${secure}`
      expect(yield* run(put)).toEqual(saying(3, /CERT|certificate/))
      for (const option of [`--ca ${tlsFile("ca.crt")}`, "--insecure"]) {
        expect((yield* run(`${put} ${option}`)).stdout).toBe("STORED\n")
      }
    })
  )
})

live("a server that is not there, and options that do not fit, get a sentence", () =>
  Effect.gen(function* () {
    const url = `redis://127.0.0.1:${yield* Servers.freePort}`
    expect(yield* run(`get k --store ${url}`)).toEqual(saying(3, /refused/i))
    expect(yield* run(`get k --store ${url} --tls`)).toEqual(saying(2, /rediss:\/\//))
    expect(yield* run("get k --store localhost")).toEqual(saying(2, /redis:\/\/localhost/))
    expect((yield* run(`get k --store ${url} --replicas 3`)).stderr).toMatch(/--replicas has no effect on Redis/)
    expect(yield* run(`delete k --prefix shop: --nodes ${url.slice(8)}`)).toEqual(saying(2, /--prefix is for Redis/))
    for (const command of ["ping", "metrics", "ring", "leader", "top", "bench"]) {
      for (const option of ["--store", "--nodes"]) {
        expect(yield* run(`${command} ${option} ${url}`)).toEqual(saying(2, /is only for GhostDB's nodes/))
      }
    }
  })
)
