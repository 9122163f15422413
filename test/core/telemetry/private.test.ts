/** Keys and values stay out of spans and logs, also when a command fails. */
import { inspect } from "node:util"
import { assert, describe, it } from "@effect/vitest"
import { Cause, Effect, Exit, Fiber, Layer, Option, Result, Schema } from "effect"
import { Client, GhostDB, GhostDBTest, type Json, TestCluster } from "effect-ghostdb"
import * as FakeTransport from "../../support/FakeTransport.ts"
import { recorder } from "../../support/recorder.ts"
import { filtered } from "../../support/schemas.ts"
import * as TestClock from "../../support/TestClock.ts"
import * as Tracers from "../../support/Tracers.ts"

const secret = "s3cr3t"
const key = `${secret}-key`
const numbers = GhostDB.forSchema(Schema.Number, { prefix: "", onDecodeError: "fail" })
const exact = GhostDB.forSchema(Schema.Number, { prefix: "", expiry: "exact", ttl: 60, staleFor: "1 minute" })

const showingKeys = TestCluster.layer({ client: { keysInLogs: true } })

/** An effect as untyped code writes it. */
const untyped = (value: unknown) => Effect.succeed(value as number)

const failures: Record<string, Effect.Effect<unknown, unknown, GhostDB>> = {
  "an entry that does not decode": Effect.andThen(
    GhostDB.put(key, { token: secret }),
    numbers.getOrElse(key, Effect.succeed(1))
  ),
  "one of many that does not decode": Effect.andThen(
    GhostDB.put(key, { token: secret }),
    numbers.getOrElseMany([key, "other"], () => Effect.succeed([]))
  ),
  "a timeout": numbers.getOrElse(key, Effect.never, { timeout: { hard: "1 second" } }),
  "a key that no server can hold": numbers.getOrElse(`${key}\ud800`, Effect.succeed(1)),
  "a value that is not JSON": Effect.suspend(() => GhostDB.put(key, { [secret]: 1n } as never)),
  "many values that are not JSON": Effect.suspend(() =>
    GhostDB.putMany([
      [key, 1n as never],
      ["other", 1]
    ])
  )
}

describe("the spans of a failed command", () => {
  for (const [what, failure] of Object.entries(failures)) {
    it.effect(`${what}: the error's name, and neither key nor value`, () =>
      Effect.gen(function* () {
        const { spans, tracer } = Tracers.keeping(yield* Effect.tracer)
        const fiber = yield* Effect.forkChild(Effect.withTracer(Effect.exit(failure), tracer))
        yield* TestClock.adjust("1 second")
        const exit = yield* Fiber.join(fiber)
        assert.isNotEmpty(spans)
        for (const span of spans) assert.notInclude(inspect(span, { depth: 20 }), secret)
        assert.include(inspect(spans, { depth: 20 }), "Failure")
        // The caller gets the whole error: its message names the key, or what was expected.
        assert.match(Exit.isFailure(exit) ? Cause.pretty(exit.cause) : "", /the key sha256:|Expected .*number/)
      }).pipe(Effect.provide(GhostDBTest))
    )
  }

  it.effect("a result that the schema cannot encode leaves neither key nor value in them", () =>
    Effect.gen(function* () {
      const { spans, tracer } = Tracers.keeping(yield* Effect.tracer)
      assert.strictEqual<unknown>(yield* Effect.withTracer(numbers.getOrElse(key, untyped(secret)), tracer), secret)
      assert.isNotEmpty(spans)
      for (const span of spans) assert.notInclude(inspect(span, { depth: 20 }), secret)
    }).pipe(Effect.provide(GhostDBTest))
  )

  it.effect("an error of the user's effect is shown as it is", () =>
    Effect.gen(function* () {
      const { spans, tracer } = Tracers.keeping(yield* Effect.tracer)
      yield* Effect.exit(numbers.getOrElse("a", Effect.fail(new Error("the database is down")))).pipe(
        Effect.withTracer(tracer)
      )
      assert.include(inspect(spans, { depth: 20 }), "the database is down")
    }).pipe(Effect.provide(GhostDBTest))
  )
})

describe("an entry that does not decode", () => {
  for (const [what, store, value] of [
    ["a value", GhostDB.forSchema(Schema.Struct({ price: Schema.Number }), { prefix: "" }), { price: secret }],
    ["no entry at all", exact, { token: secret }]
  ] as const) {
    it.effect(`${what}: the user's own spans and logs do not show it, and the error says what was expected`, () =>
      Effect.gen(function* () {
        yield* GhostDB.put("a", value)
        const log = recorder()
        const { spans, tracer } = Tracers.keeping(yield* Effect.tracer)
        const read: Effect.Effect<unknown, unknown, GhostDB> = store.get("a")
        const error = yield* read.pipe(
          Effect.tapCause(Effect.logError),
          Effect.withSpan("request"),
          Effect.withTracer(tracer),
          Effect.provide(log.layer),
          Effect.flip
        )
        assert.match(String(error), /Expected (number|an entry with its expiry; onDecodeError: "miss" replaces)/)
        for (const shown of [error, ...spans, ...log.lines]) {
          assert.notInclude(`${inspect(shown, { depth: 20 })} ${String(shown)}`, secret)
        }
        assert.notInclude(JSON.stringify(error), secret)
      }).pipe(Effect.provide(GhostDBTest))
    )
  }
})

describe("the message of a value that does not fit", () => {
  const Account = Schema.Struct({ nick: Schema.OptionFromNullOr(Schema.String), email: Schema.String })
  const Prices = Schema.Struct({ prices: Schema.Record(Schema.String, Schema.Array(Schema.Number)) })
  const cases: Record<string, readonly [schema: unknown, json: Json, message: RegExp]> = {
    "a filter of a struct that prints on several lines": [
      filtered(Account, () => false),
      { nick: null, email: secret },
      /^Expected /
    ],
    "a filter that quotes its input": [filtered(Schema.String, (text) => `not ${text}`), secret, /^Expected /],
    "a transformation that quotes its input": [Schema.Struct({ id: Schema.BigInt }), { id: secret }, / at \$\.id$/],
    "text that is not JSON": [Schema.fromJsonString(Schema.Number), secret, /^Expected /],
    "a key of a record": [Prices, { prices: { [secret]: [1, secret] } }, /^Expected number at \$\.prices\.\*\[1\]$/],
    "a missing member": [Account, { nick: secret }, /^Missing key at \$\.email$/],
    "a union": [Schema.Union([Schema.Number, Schema.Boolean]), `\n${secret}`, /^Expected number.*boolean$/]
  }
  for (const [what, [schema, json, message]] of Object.entries(cases)) {
    it.effect(`has paths and types only: ${what}`, () =>
      Effect.gen(function* () {
        yield* GhostDB.put("a", json)
        const error = yield* Effect.flip(GhostDB.forSchema(schema as typeof Schema.String, { prefix: "" }).get("a"))
        assert.match(error.message, message)
        const shown = [
          String(error),
          error.stack,
          inspect(error),
          JSON.stringify(error),
          Cause.pretty(Cause.fail(error))
        ]
        assert.notInclude(shown.join(), secret)
      }).pipe(Effect.provide(GhostDBTest))
    )
  }

  it.effect("can be read whatever the depth of the value", () =>
    Effect.gen(function* () {
      const json = JSON.parse(`${"[".repeat(200_000)}${"]".repeat(200_000)}`)
      const db = yield* GhostDB
      const deep: typeof db = { ...db, get: () => Effect.succeedSome(json) }
      const anything = GhostDB.forSchema(Schema.Unknown, { prefix: "", onDecodeError: "fail" })
      const reads: ReadonlyArray<readonly [Effect.Effect<unknown, Error, GhostDB>, RegExp]> = [
        [numbers.get("a"), /^Expected number$/],
        [exact.get("a"), /^Expected an entry/],
        [anything.get("a"), /^JSON nested more than/]
      ]
      for (const [read, message] of reads) {
        const error = yield* Effect.flip(Effect.provideService(read, GhostDB, deep))
        assert.match(error.message, message)
      }
    }).pipe(Effect.provide(GhostDBTest))
  )

  it.effect("has no key of a record if JSON cannot hold the value", () =>
    Effect.gen(function* () {
      const error = yield* Effect.flip(
        GhostDB.forSchema(Prices, { prefix: "" }).put("a", { prices: { [secret]: [Number.NaN] } })
      )
      assert.include(error.message, "NaN at $.prices.*[0]")
    }).pipe(Effect.provide(GhostDBTest))
  )
})

describe("a mistake in a call", () => {
  const nodes = ["10.0.0.1"]
  const mistakes: Record<string, unknown> = {
    "headers as a text": { nodes, headers: `Authorization: Bearer ${secret}` },
    "a whole header as a name": { nodes, headers: { [`Authorization: Bearer ${secret}`]: true } },
    "tls as a text": { nodes, tls: secret },
    "a URL as the options": `redis://:${secret}@10.0.0.1`,
    "a URL as the nodes": { nodes: `http://ann:${secret}@10.0.0.1` },
    "a URL as a node": { nodes: [`http://ann:${secret}@10.0.0.1`] },
    "a query in a node": { nodes: [`10.0.0.1?token=${secret}`] }
  }
  for (const [what, options] of Object.entries(mistakes)) {
    it.effect(`shows no secret: ${what}`, () =>
      Effect.gen(function* () {
        const layer = Layer.provide(Client.layer(options as never), FakeTransport.layer(FakeTransport.hit))
        const text = yield* Effect.provide(Effect.succeed(""), layer).pipe(
          Effect.catchCause((cause) => Effect.succeed(Cause.pretty(cause)))
        )
        assert.match(text, /must be|is not a valid|an address is/)
        assert.notInclude(text, secret)
      })
    )
  }

  it.effect("shows no value that stands in the place of an effect or a pair", () =>
    Effect.gen(function* () {
      const calls: ReadonlyArray<Effect.Effect<unknown, unknown, GhostDB>> = [
        Effect.suspend(() => numbers.getOrElse("a", secret as never)),
        numbers.getOrElseMany(["a"], () => Effect.succeed([secret] as never))
      ]
      for (const call of calls) {
        const exit = yield* Effect.exit(call)
        assert.match(Exit.isFailure(exit) ? Cause.pretty(exit.cause) : "", /, not a string/)
      }
    }).pipe(Effect.provide(GhostDBTest))
  )
})

describe("the log", () => {
  const Throwing = filtered(Schema.String, (text) => text === "" || JSON.parse(text))
  const texts = GhostDB.forSchema(Throwing, { prefix: "", expiry: "exact", ttl: 60, staleFor: "1 minute" })
  const refused = Schema.decodeUnknownEffect(filtered(Schema.String, (text) => `not ${text}`))(secret)
  const reloads: Record<string, Effect.Effect<string, unknown, GhostDB>> = {
    "what a schema throws": Effect.andThen(
      GhostDB.put("c", secret),
      GhostDB.forSchema(Throwing, { prefix: "" }).getOrElse("c", Effect.succeed(""))
    ),
    "a schema's error as the cause of another": Effect.mapError(refused, (cause) => new Error("no row", { cause })),
    "a schema's error behind another": Effect.ensuring(Effect.fail("first"), Effect.orDie(refused))
  }
  for (const [what, reload] of Object.entries(reloads)) {
    it.effect(`and the spans do not show ${what}`, () => {
      const log = recorder()
      return Effect.gen(function* () {
        yield* texts.put("a", "")
        yield* TestClock.adjust("61 seconds")
        yield* texts.getOrElse("a", reload)
        yield* TestClock.adjust("1 second")
        const { spans, tracer } = Tracers.keeping(yield* Effect.tracer)
        assert.isTrue(Exit.isFailure(yield* Effect.exit(Effect.withTracer(texts.getOrElse("b", reload), tracer))))
        assert.include(inspect(log.lines, { depth: 5 }), "does not match its schema")
        assert.notInclude(inspect([log.lines, spans], { depth: 20 }), secret)
      }).pipe(Effect.provide(GhostDBTest), Effect.provide(log.layer))
    })
  }

  it.effect("escapes the line breaks in a key, so that a key cannot forge a line", () => {
    const log = recorder()
    const forged = "a\nlevel=ERROR\r\u2028b"
    return Effect.gen(function* () {
      yield* GhostDB.put(forged, "x".repeat(5_000_000))
      yield* exact.put(forged, 1)
      yield* TestClock.adjust("61 seconds")
      yield* exact.getOrElse(forged, Effect.fail(new Error(`no row for ${forged}`)))
      yield* TestClock.adjust("1 second")
      const texts = log.lines.map(({ annotations }) => Object.values(annotations).join())
      assert.strictEqual(texts.length, 2)
      for (const text of texts) assert.include(text, "a\\nlevel=ERROR\\u000d\\u2028b")
    }).pipe(Effect.provide(showingKeys), Effect.provide(log.layer))
  })

  it.effect("names a refresh that fails by a value that does not decode, without the value", () => {
    const log = recorder()
    return Effect.gen(function* () {
      yield* exact.getOrElse("a", Effect.succeed(1))
      yield* TestClock.adjust("61 seconds")
      const read = Schema.decodeUnknownEffect(Schema.Number)(secret)
      assert.deepStrictEqual(yield* exact.getOrElse("a", read), 1)
      yield* TestClock.adjust("1 second")
      const shown = inspect(log.lines, { depth: 5 })
      assert.include(shown, "could not be refreshed")
      assert.notInclude(shown, secret)
    }).pipe(Effect.provide(GhostDBTest), Effect.provide(log.layer))
  })

  it.effect("and errors show text of users and nodes without control characters or marks of direction", () => {
    const log = recorder()
    const odd = "\u009b31m\u202eabc\u2066"
    return Effect.gen(function* () {
      const exit = yield* Effect.exit(GhostDB.put(odd, { [odd]: 1n } as never))
      const timeout = numbers.getOrElse(odd, Effect.never, { timeout: { hard: "1 second" } })
      const late = yield* Effect.forkChild(Effect.flip(timeout))
      yield* TestClock.adjust("1 second")
      const refusal = yield* Effect.catchDefect(GhostDB.put(odd, { [odd]: Number.NaN }), Effect.succeed)
      const large = yield* GhostDB.put(odd, "x".repeat(5_000_000))
      assert.strictEqual(large, "NOT_STORED")
      const message = Exit.isFailure(exit)
        ? Option.getOrThrow(Result.getSuccess(Cause.findDefect(exit.cause)))
        : undefined
      const texts = [
        String(message),
        String(refusal),
        String(yield* Fiber.join(late)),
        ...log.lines.map((line) => `${line.text} ${inspect(line)}`)
      ]
      assert.strictEqual(texts.length, 4)
      for (const text of texts) {
        assert.notMatch(text, /[\u009b\u202e\u2066]/)
        assert.match(text, /u009b31m|the key sha256:/)
      }
    }).pipe(Effect.provide(showingKeys), Effect.provide(log.layer))
  })
})
