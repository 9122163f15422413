import { fileURLToPath } from "node:url"
import { inspect } from "node:util"
import { describe, expect, it } from "@effect/vitest"
import { Cause, Deferred, Effect, Equal, Exit, Fiber, Layer, Option, Redacted, Schema, Scope, Stream } from "effect"
import { GhostDB, NearCache } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { Redis as Client } from "ioredis"
import { vi } from "vitest"
import * as Later from "../../src/core/runtime/Later.ts"
import { recorder } from "../support/recorder.ts"
import * as TestClock from "../support/TestClock.ts"
import * as Tracers from "../support/Tracers.ts"
import { inUtf16, pem } from "../support/tls.ts"
import { poll } from "../support/until.ts"
import { isInstalled } from "./programs.ts"
import { folder, freePort, keysOf, replicaOf, start } from "./servers.ts"

describe("the options", () => {
  const refusals: ReadonlyArray<readonly [name: string, options: Redis.RedisOptions, message: RegExp]> = [
    ["no server", {}, /url must name a server/],
    ["a URL of another kind, without its password", { url: "http://app:s3cret@cache" }, /url must name a server/],
    ["a text that is no URL", { url: "localhost:6379" }, /redis:\/\/localhost:6379/],
    ["several servers that are neither", { url: ["redis://a", "redis://b"] }, /cluster: true, or sentinel/],
    ["a Cluster behind Sentinels", { url: "redis://a", cluster: true, sentinel: "main" }, /exclude each other/],
    ["a % in a password that is no escape", { url: "redis://:s3cret%off@a" }, /must be escaped, as %25 for %/],
    ["a ? in a password", { url: "redis://app:1234?s3cret@a" }, /must be escaped/],
    ["a # in a password", { url: Redacted.make("redis://app:1234#s3cret@a") }, /must be escaped/],
    ["a database that is no number", { url: "redis://a?db=s3cret" }, /url must name a server/],
    ["tls beside a client without it", { client: new Client({ lazyConnect: true }), tls: {} }, /set tls on the client/],
    ["an invalid common option", { url: "redis://a", deadline: "0 seconds" }, /deadline must be/]
  ]
  for (const [name, options, message] of refusals) {
    it.effect(`refuse ${name}`, () =>
      Effect.gen(function* () {
        const exit = yield* Effect.exit(Effect.scoped(Redis.make(options)))
        const text = Exit.isFailure(exit) ? Cause.pretty(exit.cause) : ""
        expect(text).toMatch(message)
        expect(text).not.toContain("s3cret")
      })
    )
  }
})

it("refuses empty and cut-off certificates, with which other authorities would be trusted", () => {
  const problemWith = (tls: Redis.RedisOptions["tls"]) => Redis.problemOf({ url: "rediss://127.0.0.1:1", tls })
  expect(problemWith({ ca: "" })).toMatch(/^tls\.ca is empty/)
  expect(problemWith({ ca: [pem("ca.crt"), pem("ca.crt").slice(0, 200)] })).toMatch(/^tls\.ca is cut off/)
  expect(problemWith({ cert: "\n" })).toMatch(/^tls\.cert is empty/)
  expect(problemWith({ ca: pem("ca.crt") })).toBeUndefined()
})

it.each(["rediss", "redis"])("names a key of the wrong type, with a URL of %s", (scheme) => {
  const problemWith = (key: unknown) => Redis.problemOf({ url: `${scheme}://127.0.0.1:1`, tls: { key: key as never } })
  expect(problemWith("hunter2")).toBe("tls.key must be a Redacted, as Redacted.make(text), not a string")
  expect(problemWith(Redacted.make(Buffer.from("hunter2")))).toBe("tls.key must hold a string in PEM, not an object")
})

describe("options without effect", () => {
  const url = "redis://127.0.0.1:1"
  const tls = { ca: "PEM" }
  const at = { host: "127.0.0.1", port: 1 }
  const server = (options: { keyPrefix?: string; tls?: object }) => new Client({ ...at, ...options, lazyConnect: true })
  for (const [name, options, expected] of [
    ["a misspelt one", { url, perfix: "shop:" }, /GhostDB ignores unknown options: perfix;/],
    ["a parameter of the URL", { url: `${url}?family=6` }, /ignores the parameters of the URL, except for db/],
    ["a database in the path and as a parameter", { url: `${url}/1?db=2` }, /ignores the parameters of the URL/],
    ["a member of tls", { url: "rediss://127.0.0.1:1", tls: { minVersion: "TLSv1.3" } }, /options: tls\.minVersion;/],
    ["none for a keyPrefix that begins the prefix", { client: server({ keyPrefix: "a:" }), prefix: "a:b:" }, undefined],
    [
      "what a client has of its own",
      { client: server({ tls: {} }), cluster: true, tls, password: Redacted.make("s3cret") },
      /ignores cluster, tls, password beside the option client/
    ],
    [
      "what only a later URL says",
      { url: [url, "rediss://app:s3cret@127.0.0.1:1/2"], sentinel: "main" },
      /ignores the scheme, the database, the user, the password in all URLs but the first/
    ],
    ["none for a login in the first URL", { url: ["redis://app:s3cret@127.0.0.1:1", url], cluster: true }, undefined],
    ["an option for Sentinels without them", { url, sentinelTls: true }, /ignores sentinelTls without the option/],
    [
      "none",
      { url: "rediss://127.0.0.1:1?db=3", tls, prefix: "shop:", deadline: "2 seconds", cluster: undefined },
      undefined
    ]
  ] as const) {
    it.effect(`cause one warning, of the layer or else of its invalidations: ${name}`, () => {
      const { layer, lines } = recorder()
      return Effect.gen(function* () {
        const make: ReturnType<typeof Redis.make> = Reflect.apply(Redis.make, undefined, [options])
        const listen: ReturnType<typeof Redis.invalidations> = Reflect.apply(Redis.invalidations, undefined, [options])
        for (const start of [
          Effect.asVoid(Effect.provideServiceEffect(listen, GhostDB, make)),
          Effect.asVoid(listen)
        ]) {
          yield* start
          const warnings = lines.splice(0).flatMap(({ text }) => (text.includes("ignores") ? [text] : []))
          expect(warnings).toEqual(expected === undefined ? [] : [expect.stringMatching(expected)])
          expect(warnings.join()).not.toContain("s3cret")
        }
      }).pipe(Effect.provide(layer))
    })
  }
})

it.effect("an empty prefix causes a warning, since flush then takes other programs' keys", () => {
  const { layer, lines } = recorder()
  return Effect.gen(function* () {
    const url = `redis://127.0.0.1:${yield* freePort}`
    for (const prefix of ["", "a", undefined]) yield* Redis.make({ url, prefix })
    expect(lines.filter(({ text }) => text.includes("prefix"))).toMatchObject([
      { level: "WARN", text: expect.stringContaining("also those of other programs") }
    ])
  }).pipe(Effect.provide(layer))
})

describe("without a server", () => {
  it.effect("a command waits for attemptTimeout; later ones fail at once, and say why", () =>
    Effect.gen(function* () {
      const node = `redis://127.0.0.1:${yield* freePort}`
      const db = yield* Redis.make({ url: node, deadline: "1 hour" })
      const failure = { node, reason: "Refused", detail: "ECONNREFUSED" }
      const waiting = yield* Effect.forkChild(Effect.flip(db.get("a")))
      const { dead } = Option.getOrThrow(
        yield* Stream.runHead(Stream.filter(db.topology, ({ dead }) => dead[0]?.failure.reason === "Refused"))
      )
      expect(dead).toMatchObject([{ node, failure }])
      expect(yield* Effect.sync(() => Option.fromNullishOr(waiting.pollUnsafe()))).toEqual(Option.none())
      yield* TestClock.adjust("1 second")
      expect(yield* Fiber.join(waiting)).toMatchObject({ _tag: "NoMoreServers", failures: [failure] })
      expect(yield* Effect.flip(db.put("a", 1))).toMatchObject({ _tag: "NoMoreServers", failures: [failure] })
      // A caller that tries again at once leaves time to connect.
      const turn = new Promise((resolve) => setImmediate(resolve, "turn"))
      const trying = Effect.runPromise(Effect.replicateEffect(Effect.flip(db.get("a")), 1000, { discard: true }))
      expect(yield* Effect.promise(() => Promise.race([trying, turn]))).toBe("turn")
      yield* Effect.promise(() => trying)
    })
  )
})

describe.skipIf(!isInstalled)("a Redis server", () => {
  it.effect(
    "a command that begins just before the connection is ready needs no timer, so a test's clock may stand",
    () =>
      Effect.gen(function* () {
        const { port } = yield* Effect.flatMap(freePort, start)
        const lastReply = yield* Deferred.make<() => void>()
        const { call } = Client.prototype
        // The reply to `INFO` is the last that a new connection waits for.
        const holding = function (this: Client, ...[name, args, onReply]: Array<unknown>) {
          if (name !== "info" || typeof onReply !== "function") return Reflect.apply(call, this, [name, args, onReply])
          const hold = (...reply: Array<unknown>) =>
            Later.complete(
              lastReply,
              Exit.succeed(() => onReply(...reply))
            )
          return Reflect.apply(call, this, [name, args, hold])
        }
        yield* Effect.acquireRelease(
          Effect.sync(() => vi.spyOn(Client.prototype, "call").mockImplementation(holding)),
          (spy) => Effect.sync(() => spy.mockRestore())
        )
        const db = yield* Redis.make({ url: `redis://127.0.0.1:${port}` })
        const becomeReady = yield* Deferred.await(lastReply)
        const read = Effect.runFork(db.get("a"))
        becomeReady()
        expect(yield* Fiber.join(read)).toEqual(Option.none())
      })
  )

  it.live("holds plain JSON under the prefix, with the server's own TTL; a flush leaves other keys", () =>
    Effect.gen(function* () {
      const { client, port } = yield* Effect.flatMap(freePort, start)
      const db = yield* Redis.make({ url: `redis://127.0.0.1:${port}/0`, prefix: "a[b]*:" })
      yield* Effect.promise(() => client.set("ab:other", "1"))
      expect(yield* db.put("k", { price: 1 }, "1 minute")).toBe("STORED")
      expect(yield* Effect.promise(() => client.get("a[b]*:k"))).toBe('{"price":1}')
      expect(yield* Effect.promise(() => client.ttl("a[b]*:k"))).toBeGreaterThan(30)
      expect(yield* db.flush).toBe("FLUSHED")
      expect(yield* keysOf({ client })).toEqual(["ab:other"])
    })
  )

  it.live("a wrong password is named in the failure, and shown nowhere", () =>
    Effect.gen(function* () {
      const port = yield* freePort
      const { client } = yield* start(port)
      yield* Effect.promise(() => client.config("SET", "requirepass", "right"))
      const { layer, lines } = recorder()
      const db = yield* Effect.provide(
        Redis.make({
          url: `redis://127.0.0.1:${port}`,
          password: Redacted.make("s3cret"),
          attemptTimeout: "1 second"
        }),
        layer
      )
      const error = yield* Effect.flip(db.get("a"))
      expect(error.message).toMatch(/password/)
      expect(`${error.message} ${JSON.stringify(lines)}`).not.toContain("s3cret")
    })
  )

  it.live("errors say why the server refused, and another program's list is read as a miss", () =>
    Effect.gen(function* () {
      const master = yield* Effect.flatMap(freePort, start)
      const { client, port } = master
      const url = `redis://127.0.0.1:${port}`
      const replica = yield* replicaOf(master)
      const member = yield* Effect.flatMap(Effect.all([freePort, freePort]), ([own, bus]) =>
        start(own, "--cluster-enabled", "yes", "--cluster-port", `${bus}`)
      )
      yield* Effect.promise(() => client.rpush("ghostdb:list", "x"))
      yield* Effect.promise(() => client.set("ghostdb:text", "not JSON"))
      yield* Effect.promise(() => client.acl("SETUSER", "app", "on", "nopass", "~app:*", "+@all"))
      const db = yield* Redis.make({ url })
      const reasonOf = (command: Effect.Effect<unknown, unknown>) => Effect.map(Effect.flip(command), String)
      const withOptions = (options: Redis.RedisOptions) =>
        Effect.flatMap(Redis.make({ attemptTimeout: "2 seconds", ...options }), (db) => reasonOf(db.put("a", 1)))
      expect(yield* db.get("list")).toEqual(Option.none())
      expect(yield* db.get("text")).toEqual(Option.none())
      expect(yield* withOptions({ url, username: "app", password: Redacted.make("any") })).toContain("NOPERM")
      expect(yield* withOptions({ url: `${url}/99` })).toContain("no database of that number")
      expect(yield* withOptions({ url, cluster: true })).toContain("belongs to no Cluster")
      expect(yield* withOptions({ url, sentinel: "main" })).toContain("no Sentinel answers")
      expect(yield* withOptions({ url: `redis://127.0.0.1:${replica.port}` })).toContain("is a replica")
      expect(yield* withOptions({ url: `redis://127.0.0.1:${member.port}` })).toContain("CLUSTERDOWN")
      yield* Effect.promise(() => client.config("SET", "maxmemory", "1mb"))
      expect(yield* reasonOf(db.put("a", 1))).toContain("evicts nothing")
      expect(yield* Effect.promise(() => client.keys("*a"))).toEqual([])
    })
  )

  it.live("a URL names the database in its path or in db, and holds any password in escapes", () =>
    Effect.gen(function* () {
      const { client, port } = yield* Effect.flatMap(freePort, start)
      const password = "50%off?#/@: ü"
      yield* Effect.promise(() => client.acl("SETUSER", "app", "on", `>${password}`, "~*", "&*", "+@all"))
      const at = `redis://app:${encodeURIComponent(password)}@127.0.0.1:${port}`
      for (const [url, db] of [
        [`${at}/3`, 3],
        [`${at}?db=4`, 4],
        [`${at}/?db=5`, 5],
        [`${at}/6?db=7`, 6]
      ] as const) {
        const service = yield* Redis.make({ url })
        yield* service.put("k", db)
        yield* Effect.promise(() => client.select(db))
        expect(yield* Effect.promise(() => client.get("ghostdb:k"))).toBe(`${db}`)
      }
    })
  )

  it.live("over TLS, a server with a certificate of one's own authority", () =>
    Effect.gen(function* () {
      const [port, plain] = yield* Effect.all([freePort, freePort])
      const file = (name: string) => fileURLToPath(new URL(`../fixtures/tls/${name}`, import.meta.url))
      const certificates = ["--tls-cert-file", file("server.crt"), "--tls-key-file", file("server.key")]
      const ca = ["--tls-ca-cert-file", file("ca.crt"), "--tls-auth-clients", "no"]
      yield* start(plain, "--tls-port", `${port}`, ...certificates, ...ca)
      const url = `rediss://127.0.0.1:${port}`
      const authority = pem("ca.crt")
      for (const text of [authority, inUtf16(authority).toString("utf8"), authority.replaceAll("\n", "\\n")]) {
        const db = yield* Redis.make({ url, tls: { ca: text } })
        expect(yield* db.put("k", 1)).toBe("STORED")
      }
      const withoutScheme = url.replace("rediss:", "redis:")
      expect(yield* (yield* Redis.make({ url: withoutScheme, tls: { ca: authority } })).put("k", 1)).toBe("STORED")
      for (const options of [{ url }, { url: withoutScheme, tls: {} }]) {
        const distrusting = yield* Redis.make(options)
        expect(String(yield* Effect.flip(distrusting.get("k")))).toMatch(/CERT|VERIFY/)
      }
    })
  )

  it.live("takes the settings of a client that the program has, and leaves that client alone", () =>
    Effect.gen(function* () {
      const { port } = yield* Effect.flatMap(freePort, start)
      const own = new Client({ port, host: "127.0.0.1", db: 3 })
      yield* Effect.addFinalizer(() => Effect.sync(() => own.disconnect()))
      const scope = yield* Scope.make()
      const db = yield* Scope.provide(Redis.make({ client: own, prefix: "" }), scope)
      yield* db.put("k", 1)
      yield* Scope.close(scope, Exit.void)
      expect(yield* Effect.promise(() => own.get("k"))).toBe("1")
    })
  )

  it.live("a server that comes back without the last writes never answers with what they replaced", () =>
    Effect.gen(function* () {
      const port = yield* freePort
      const dir = yield* folder
      const before = yield* start(port, "--dir", dir)
      const db = yield* Redis.make({
        url: `redis://127.0.0.1:${port}`,
        attemptTimeout: "1 minute",
        deadline: "1 minute"
      })
      yield* db.put("kept", "kept")
      yield* db.put("price", "old")
      yield* Effect.promise(() => before.client.save())
      yield* Effect.sleep("30 millis")
      yield* db.put("price", "new")
      yield* db.delete("kept")
      before.client.disconnect()
      before.child.kill("SIGKILL")
      const after = yield* start(port, "--dir", dir)
      expect(yield* db.get("price")).toEqual(Option.none())
      expect(yield* db.get("kept")).toEqual(Option.none())
      expect(yield* db.add("price", "newer")).toBe("STORED")
      expect(yield* Effect.promise(() => after.client.get("ghostdb:price"))).toBe('"newer"')
    })
  )

  it.live("the end of its scope is no outage: nothing is logged, and later commands fail at once", () =>
    Effect.gen(function* () {
      const { port } = yield* Effect.flatMap(freePort, start)
      const { layer, lines } = recorder()
      const make = Redis.make({ url: `redis://127.0.0.1:${port}`, attemptTimeout: "1 hour", deadline: "1 hour" })
      const db = yield* Effect.scoped(Effect.tap(make, (db) => db.put("k", 1))).pipe(Effect.provide(layer))
      expect(yield* Effect.flip(db.get("k"))).toMatchObject({ _tag: "NoMoreServers" })
      expect(yield* Effect.flip(db.flush)).toMatchObject({ _tag: "NoMoreServers" })
      expect(lines).toEqual([])
    })
  )

  it.live("a command that was interrupted in an outage is not sent afterwards", () =>
    Effect.gen(function* () {
      const port = yield* freePort
      const limits = { attemptTimeout: "1 minute", deadline: "1 minute" } as const
      const db = yield* Redis.make({ url: `redis://127.0.0.1:${port}`, ...limits })
      const writing = yield* Effect.forkChild(db.put("interrupted", 1))
      const waiting = yield* Effect.forkChild(db.get("waiting"))
      yield* Effect.sleep("1 millis")
      yield* Fiber.interrupt(writing)
      const { client } = yield* start(port)
      yield* Fiber.join(waiting)
      expect(yield* keysOf({ client })).toEqual([])
    })
  )

  it.live("spans are those of other clients: with the name of an error, and never a key or a value", () =>
    Effect.gen(function* () {
      const { port } = yield* Effect.flatMap(freePort, start)
      const db = yield* Redis.make({ url: `redis://127.0.0.1:${port}` })
      const { spans, tracer } = Tracers.keeping(yield* Effect.tracer)
      const commands = Effect.gen(function* () {
        yield* db.put("s3cret", "s3cret")
        expect(yield* db.get("s3cret")).toEqual(Option.some("s3cret"))
        yield* Effect.exit(db.get("s3cret\ud800"))
        yield* Effect.provideService(GhostDB.getMany(["s3cret", "s3cret\ud800"]), GhostDB, db)
      })
      yield* Effect.withTracer(commands, tracer)
      expect(inspect(spans, { depth: 20 })).not.toContain("s3cret")
      const seen = spans.map(({ attributes, name }) => [name, attributes.get("error.type")])
      expect(seen).toEqual([
        ["ghostdb put", undefined],
        ["ghostdb get", undefined],
        ["ghostdb get", "KeyError"],
        ["ghostdb BATCH get", "KeyError"]
      ])
    })
  )

  it.live("a near cache drops what others write, whoever they are", () =>
    Effect.gen(function* () {
      const { client, port } = yield* Effect.flatMap(freePort, start)
      const servers = { url: `redis://127.0.0.1:${port}`, prefix: "p:" }
      const near = Redis.invalidations(servers).pipe(
        Effect.map((invalidations) =>
          NearCache.layer({ capacity: 100, ttl: "1 hour", invalidations, consistent: false })
        ),
        Layer.unwrap,
        Layer.provide(Redis.layer(servers))
      )
      const prices = GhostDB.forSchema(Schema.Number, { prefix: "", expiry: "exact", tags: ["prices"] })
      yield* Effect.gen(function* () {
        const reads = (value: Option.Option<unknown>) => poll(GhostDB.get("k"), (found) => Equal.equals(found, value))
        yield* Effect.promise(() => client.set("p:k", "1"))
        yield* reads(Option.some(1))
        yield* Effect.promise(() => client.set("p:k", "2"))
        yield* reads(Option.some(2))
        yield* Effect.promise(() => client.flushall())
        yield* reads(Option.none())
        yield* prices.getOrElse("tea", Effect.succeed(4))
        yield* Effect.provide(GhostDB.expireTags(["prices"]), Redis.layer(servers))
        yield* poll(prices.get("tea"), Option.isNone)
      }).pipe(Effect.provide(near))
    })
  )
})
