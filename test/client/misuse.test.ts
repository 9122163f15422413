/** Mistakes that the compiler refuses, but untyped code can make. */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs"
import { join } from "node:path"
import { fileURLToPath, pathToFileURL } from "node:url"
import { assert, describe, it } from "@effect/vitest"
import { Cause, Effect, Exit, Layer, Option, Result, Schema } from "effect"
import { FetchHttpClient } from "effect/http"
import {
  Client,
  FetchTransport,
  GhostDB,
  GhostDBConfig,
  GhostDBLive,
  GhostDBTest,
  HttpClientTransport,
  NearCache,
  TestCluster
} from "effect-ghostdb"
import * as KeyValueStore from "effect-ghostdb/KeyValueStore"
import { build } from "esbuild"
import * as FakeTransport from "../support/FakeTransport.ts"
import { recorder } from "../support/recorder.ts"

const root = fileURLToPath(new URL("../..", import.meta.url))

/** What is logged when a client is built. */
const loggedWith = (options: object, transport = FakeTransport.layer(FakeTransport.hit)) => {
  const { layer, lines } = recorder()
  return Effect.void.pipe(
    Effect.provide(Client.layer({ nodes: ["10.0.0.1"], ...options })),
    Effect.provide(Layer.provideMerge(transport, layer)),
    Effect.map(() => lines.map(({ level, text }) => `${level} ${text}`))
  )
}

/** The message of the defect that the effect dies with. */
const defectOf = <R>(effect: Effect.Effect<unknown, unknown, R>) =>
  Effect.map(Effect.exit(effect), (exit) => {
    const defect = Exit.isFailure(exit)
      ? Option.getOrUndefined(Result.getSuccess(Cause.findDefect(exit.cause)))
      : undefined
    return defect instanceof Error ? defect.message : `no defect: ${exit}`
  })

describe("misuse", () => {
  for (const [what, argument] of [
    ["undefined", undefined],
    ["an array", ["10.0.0.1"]],
    ["an object", { nodes: ["10.0.0.1"] }],
    ["a URL object", new URL("file:///gdb.conf")],
    ["a number", 7991]
  ] as const) {
    it.effect(`${what} as the nodes file is a defect that says what is expected`, () =>
      Effect.gen(function* () {
        const live: ReturnType<typeof GhostDBLive> = Reflect.apply(GhostDBLive, undefined, [argument])
        const exit = yield* Effect.exit(Effect.provide(GhostDB.ping, live))
        assert.isTrue(Exit.isFailure(exit) && Cause.hasDies(exit.cause))
        const text = Exit.isFailure(exit) ? Cause.pretty(exit.cause) : ""
        assert.match(text, /GhostDBLive takes the path or the URL of a nodes file, as a string/)
        assert.match(text, /Client\.layer\(\{ nodes \}\)/)
        assert.notMatch(text, /SchemaError/)
      })
    )
  }

  for (const [path, message] of [
    ["", "nodes file: its path is empty"],
    ["  ", "nodes file: its path is empty"],
    ["file:///tmp/gdb.conf", "nodes URL: not an http or https URL; a file is named by its path"],
    ["ftp://user:secret@host/gdb.conf", "nodes URL: not an http or https URL; a file is named by its path"]
  ] as const) {
    it.effect(`${JSON.stringify(path)} as the nodes file is an error that names the problem`, () =>
      Effect.gen(function* () {
        const error = yield* Effect.flip(Effect.provide(GhostDB.ping, GhostDBLive(path)))
        assert.strictEqual(error.message, message)
      })
    )
  }

  for (const [what, nodes, shown] of [
    ["one address", "10.0.0.1", "a string"],
    ["nothing", undefined, "undefined"],
    ["numbers", [7991], "an array"],
    ["an object", { a: "10.0.0.1" }, "an object"]
  ] as const) {
    it.effect(`${what} as the nodes is a defect that says what is expected`, () =>
      Effect.gen(function* () {
        const defect = yield* defectOf(loggedWith({ nodes }))
        assert.strictEqual(
          defect,
          `nodes must be an array of addresses, as "10.0.0.1" or "10.0.0.1:7991", not ${shown}`
        )
      })
    )
  }

  const store = GhostDB.forSchema(Schema.Number, { prefix: "" })
  for (const [what, many] of [
    ["getMany", GhostDB.getMany],
    ["getSomes", GhostDB.getSomes],
    ["deleteMany", GhostDB.deleteMany],
    ["expireTags", GhostDB.expireTags],
    ["putMany", GhostDB.putMany],
    ["addMany", GhostDB.addMany],
    ["getMany of a store", store.getMany],
    ["putMany of a store", store.putMany],
    ["getOrElseMany of a store", store.getOrElseMany]
  ] as const) {
    it.effect(`${what} with anything but a collection is a defect; a string is not taken for a list of keys`, () =>
      Effect.gen(function* () {
        for (const [argument, shown] of [
          // To `expireTags` a string is one tag.
          what === "expireTags" ? [7, "7"] : ["key", '"key"'],
          [undefined, "undefined"],
          [{ a: 1 }, "an object"]
        ]) {
          const effect: Effect.Effect<unknown, unknown, GhostDB> = Reflect.apply(many, undefined, [
            argument,
            () => Effect.succeed([])
          ])
          const defect = yield* defectOf(Effect.provide(effect, GhostDBTest))
          assert.match(defect, /^many (keys|tags|entries \[key, value\]) are an array or another iterable, not /)
          assert.isTrue(defect.endsWith(`${shown}`), defect)
        }
      })
    )
  }

  for (const [args, problem] of [
    [[undefined], "a store is made of a Schema, not of undefined"],
    [[{ type: "number" }], "a store is made of a Schema, not of an object"],
    [[Schema.Number, { expiry: "exakt" }], 'expiry must be one of server, exact, not "exakt"'],
    [[Schema.Number, { prefix: 7 }], "prefix must be a string, not 7"],
    [[Schema.Number, { expiry: "exact", tags: "all" }], 'tags must be an array or a function, not "all"'],
    [
      [Schema.Number, { staleFor: "1 minute", refreshAhead: true }],
      'staleFor, refreshAhead: only a store with expiry: "exact" has this'
    ],
    [[Schema.Number, { perfix: "n:", ttl: 60 }], "a store has no such option: perfix"]
  ] as const) {
    it(`a store with invalid arguments: ${problem}`, () => {
      assert.throws(
        () => Reflect.apply(GhostDB.forSchema, undefined, [args[0], { prefix: "", ...args.at(1) }]),
        problem
      )
    })
  }

  const later = GhostDB.forSchema(Schema.Number, { prefix: "n:", expiry: "exact" })
  for (const [call, expected] of [
    [
      () => GhostDB.put("a", 1, 0),
      /^GhostDB\.put of sha256:ca978112ca1b at .+misuse.test.*: a TTL is .* as "5m", .*: not 0$/
    ],
    [() => GhostDB.add("a", 1, Number.NaN), /^GhostDB\.add of sha256:ca978112ca1b at .*not NaN$/],
    [() => GhostDB.putMany([["a", 1]], { ttl: 1.5 }), /^GhostDB\.putMany at .*not 1\.5$/],
    [() => GhostDB.addMany([["a", 1]], { ttl: -7 }), /^GhostDB\.addMany at .*not -7$/],
    [() => later.put("a", 1, 0), /^put of sha256:5c2e4235dfbc at .+misuse.test.*: a TTL is/],
    [() => later.addMany([["a", 1]], { ttl: 0.5 }), /^addMany at .*: a TTL is/],
    [
      () => Reflect.apply(later.getOrElse, later, ["a", Effect.succeed(1), { refreshAhead: "2 seconds" }]),
      /^getOrElse of sha256:5c2e4235dfbc at .+misuse.test.*: refreshAhead is true, or a number, .* as 1\.5, .*: not "2 seconds"$/
    ],
    [
      () => Effect.flatMap(GhostDB, (db) => db.put("a", 1, 0)),
      /^put of sha256:ca978112ca1b at .+misuse.test.*: a TTL is/
    ]
  ] satisfies ReadonlyArray<readonly [() => Effect.Effect<unknown, unknown, GhostDB>, RegExp]>) {
    it.effect(`a mistake names the call and its line: ${expected.source}`, () =>
      Effect.map(defectOf(Effect.provide(call(), GhostDBTest)), (defect) => assert.match(defect, expected))
    )
  }

  for (const [options, problem] of [
    [{ timeout: "5s" }, 'timeout is { hard, soft }, as { hard: "5s" }: not "5s"'],
    [{ timeout: 5 }, "timeout is { hard, soft }"],
    [{ lock: null }, "lock is true, or { lease, wait }: not null"],
    [{ expiry: "exact", failure: null }, "failure is { schema, ttl }: not null"],
    [{ expiry: "exact", failure: Schema.String }, "failure is { schema, ttl }: not a function"],
    [{ expiry: "exact", failure: { ttl: 5 } }, "failure is { schema, ttl }: its schema is undefined"]
  ] as const) {
    it.effect(`an option of a kind that would be ignored is refused: ${problem}`, () => {
      assert.throws(
        () => Reflect.apply(GhostDB.forSchema, undefined, [Schema.Number, { prefix: "", ...options }]),
        problem
      )
      const call = Reflect.apply(later.getOrElse, later, ["a", Effect.succeed(1), { ...options, expiry: undefined }])
      return Effect.map(defectOf(Effect.provide(call, GhostDBTest)), (defect) => assert.include(defect, problem))
    })
  }

  it.effect("timeout: null is treated as no timeout", () =>
    Effect.map(
      Effect.provide(Reflect.apply(later.getOrElse, later, ["a", Effect.succeed(1), { timeout: null }]), GhostDBTest),
      (value) => assert.strictEqual(value, 1)
    )
  )

  const program = Effect.succeed(1)
  for (const [what, call, problem] of [
    ["a value", ["a", 1], "getOrElse takes an effect, or a function that returns one, not a number"],
    ["a promise", ["a", Promise.resolve(1)], "or a function that returns one, not a promise: see Effect.promise"],
    ["an async function", ["a", async () => 1], "or a function that returns one, not a promise: see Effect.promise"],
    ["nothing", ["a"], "or a function that returns one, not undefined"]
  ] as const) {
    it.effect(`getOrElse with ${what} in place of an effect`, () =>
      Effect.map(defectOf(Effect.provide(Reflect.apply(later.getOrElse, later, call), GhostDBTest)), (defect) =>
        assert.include(defect, problem)
      )
    )
  }
  for (const [what, loader, problem] of [
    ["an effect", program, "getOrElseMany takes a function that returns an effect, not an effect"],
    ["an async function", async () => new Map(), "that returns an effect, not a promise: see Effect.promise"],
    [
      "a loader of what is no collection",
      () => Effect.succeed(new Date(0)),
      "many values [key, value] are an array or another iterable"
    ],
    ["a loader of values", () => Effect.succeed([1, 2]), "a loader returns pairs [key, value], not a number"]
  ] as const) {
    it.effect(`getOrElseMany with ${what}`, () =>
      Effect.map(
        defectOf(Effect.provide(Reflect.apply(later.getOrElseMany, later, [["a", "b"], loader]), GhostDBTest)),
        (defect) => assert.include(defect, problem)
      )
    )
  }

  it.effect(
    "a function of tags that returns none: the value is returned, and a warning says why it is not stored",
    () => {
      const { layer, lines } = recorder()
      const options = { prefix: "", expiry: "exact", tags: () => "user" }
      const store: typeof later = Reflect.apply(GhostDB.forSchema, undefined, [Schema.Number, options])
      return Effect.gen(function* () {
        assert.strictEqual(yield* store.getOrElse("a", program), 1)
        assert.match(JSON.stringify(lines), /the tags of a value must be an array, not a string/)
      }).pipe(Effect.provide(GhostDBTest), Effect.provide(layer))
    }
  )

  it.effect(
    "a misspelt option of a near cache causes a warning, and a KeyValueStore without a prefix is refused",
    () => {
      const { layer, lines } = recorder()
      const near: typeof GhostDBTest = Reflect.apply(NearCache.layer, NearCache, [{ capacity: 10, ttl: 1, maxByte: 5 }])
      const store: typeof GhostDBTest = Reflect.apply(KeyValueStore.layer, undefined, [{}])
      return Effect.gen(function* () {
        yield* Effect.provide(GhostDB.get("a"), Layer.provide(near, GhostDBTest))
        assert.match(JSON.stringify(lines), /ignores unknown options: maxByte; a known one is, for instance, capacity/)
        const defect = yield* defectOf(Effect.provide(GhostDB.get("a"), Layer.provideMerge(store, GhostDBTest)))
        assert.strictEqual(defect, 'a KeyValueStore has a string as its prefix, as "my-app", not undefined')
      }).pipe(Effect.provide(layer))
    }
  )

  it("an invalid TTL in a store's options throws an error that names the caller's file", () => {
    assert.throws(
      () => GhostDB.forSchema(Schema.Number, { prefix: "n:", ttl: -7 }),
      /^GhostDB\.forSchema of "n:" at .+misuse.test.*: a TTL is/
    )
  })

  it("an error from the bundle for Node.js names the caller's file too", async () => {
    // Inside the project, so that the bundle finds its dependencies.
    mkdirSync(join(root, "build"), { recursive: true })
    const folder = mkdtempSync(join(root, "build", "misuse-"))
    try {
      const file = join(folder, "node", "shared-CODE.js")
      await build({
        entryPoints: [join(root, "src", "GhostDB.ts")],
        outfile: file,
        bundle: true,
        packages: "external",
        format: "esm",
        platform: "node",
        logLevel: "error"
      })
      const bundled: typeof import("effect-ghostdb/GhostDB") = await import(pathToFileURL(file).href)
      assert.throws(
        () => bundled.GhostDB.forSchema(Schema.Number, { prefix: "n:", ttl: -7 }),
        /^GhostDB\.forSchema of "n:" at .+misuse.test.*: a TTL is/
      )
    } finally {
      rmSync(folder, { recursive: true })
    }
  })

  it.effect("an unknown option of a call causes one warning that names it", () => {
    const { layer, lines } = recorder()
    const lookup: Effect.Effect<unknown, unknown, GhostDB> = Effect.suspend(() =>
      Reflect.apply(later.getOrElse, later, ["a", Effect.succeed(1), { ttl: "5m", timeOut: "1s", prefix: "m:" }])
    )
    return Effect.gen(function* () {
      for (let times = 0; times < 3; times++) assert.strictEqual(yield* lookup, 1)
      assert.strictEqual(lines.length, 1)
      assert.match(lines[0]?.text ?? "", /getOrElse ignores unknown options: timeOut, prefix; a known one is/)
    }).pipe(Effect.provide(GhostDBTest), Effect.provide(layer))
  })

  it("undefined options of a store are ignored silently", () => {
    const options = { staleFor: undefined, tags: undefined, prefix: "", expiry: undefined, other: undefined }
    assert.isDefined(Reflect.apply(GhostDB.forSchema, undefined, [Schema.Number, options]))
  })

  it.effect("a client used after its layer has closed says so", () =>
    Effect.gen(function* () {
      const db = yield* Effect.provide(GhostDB, GhostDBTest)
      const error = yield* Effect.flip(db.get("key"))
      assert.match(error.message, /the client's layer has been closed/)
    })
  )

  it.effect("a key of a megabyte is shortened in logs and error messages", () =>
    Effect.gen(function* () {
      const { layer, lines } = recorder()
      const key = "k".repeat(5_000_000)
      const putUndefined: Effect.Effect<unknown, unknown, GhostDB> = Reflect.apply(GhostDB.put, undefined, [key])
      const program = Effect.gen(function* () {
        assert.strictEqual(yield* GhostDB.put(key, 1), "NOT_STORED")
        yield* GhostDB.putMany([
          [key, 1],
          ["other", 2]
        ])
        return [(yield* Effect.flip(GhostDB.get(`${key}\ud800`))).message, yield* defectOf(putUndefined)]
      })
      const messages = yield* program.pipe(Effect.provide(GhostDBTest), Effect.provide(layer))
      // The removal of each old value is too large as well.
      assert.strictEqual(lines.length, 4)
      for (const text of [...messages, ...lines.map((line) => JSON.stringify(line))]) assert.isBelow(text.length, 500)
    })
  )

  it.effect("a member of tls that is not handed on causes a warning", () =>
    Effect.gen(function* () {
      const tls = { ca: "PEM", minVersion: "TLSv1.3" }
      assert.match((yield* loggedWith({ tls, protocol: "https" })).join(), /unknown options: tls\.minVersion;/)
    })
  )

  it.live("nodes beside a nodes file cause a warning", () => {
    const { layer, lines } = recorder()
    const options = { nodes: ["127.0.0.1:1"], nodesTimeout: "0 seconds" } as const
    return Effect.gen(function* () {
      yield* Effect.flip(Layer.build(GhostDBLive("/no/such/gdb.conf", options)))
      assert.match(JSON.stringify(lines), /ignores unknown options: nodes;/)
    }).pipe(Effect.provide(layer))
  })

  it.effect("tls with protocol http causes a warning: requests are not encrypted", () =>
    Effect.gen(function* () {
      const lines = yield* loggedWith({ tls: { ca: "PEM" }, protocol: "http" })
      assert.match(lines.join(), /^WARN .*GhostDB ignores the option tls, and sends without encryption/s)
      assert.deepStrictEqual(yield* loggedWith({ tls: { ca: "PEM" }, protocol: "https" }), [])
      assert.deepStrictEqual(yield* loggedWith({ tls: { ca: undefined, rejectUnauthorized: true } }), [])
    })
  )

  for (const [name, transport] of [
    ["fetch", FetchTransport.layer],
    ["an HttpClient", Layer.provide(HttpClientTransport.layer, FetchHttpClient.layer)]
  ] as const) {
    it.effect(`options that a transport over ${name} cannot follow cause a warning that names them`, () =>
      Effect.gen(function* () {
        const logged = (options: object) => loggedWith(options, transport)
        const common = { tls: { ca: "PEM" }, protocol: "https", connections: 2 }
        assert.match((yield* logged(common)).join(), /^WARN .*GhostDB ignores tls, connections: this transport/s)
        const lines = yield* logged({ idleTimeout: "1 minute", pipelining: 8 })
        assert.match(lines.join(), /^WARN .*GhostDB ignores idleTimeout, pipelining: /s)
        assert.deepStrictEqual(yield* logged({ connections: 1, headers: { a: "b" } }), [])
      })
    )
  }

  it.effect("an unknown option causes a warning that names it", () =>
    Effect.gen(function* () {
      const lines = yield* loggedWith({ timeout: "1 second", attemptTimeout: "300 millis", retries: 3 })
      assert.strictEqual(lines.length, 1)
      assert.match(lines[0] ?? "", /^WARN .*timeout, retries/s)
    })
  )

  it.effect("known options, and undefined ones, cause no warning", () =>
    Effect.gen(function* () {
      const known = Object.keys(GhostDBConfig.defaults).map((name) => [name, undefined])
      assert.deepStrictEqual(
        yield* loggedWith({ ...Object.fromEntries(known), changes: undefined, other: undefined }),
        []
      )
    })
  )

  it.effect("an unknown node of the test cluster is a defect that lists the known ones", () =>
    Effect.gen(function* () {
      const cluster = yield* TestCluster
      assert.match(yield* defectOf(cluster.stop("node-9")), /"node-9" .* has node-1, node-2$/)
    }).pipe(Effect.provide(TestCluster.layer({ nodes: 2 })))
  )
})
