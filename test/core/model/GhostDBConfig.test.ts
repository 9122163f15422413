import { inspect } from "node:util"
import { describe, it } from "@effect/vitest"
import { assertFalse, assertInstanceOf, assertTrue, deepStrictEqual, strictEqual } from "@effect/vitest/utils"
import {
  Array as Arr,
  Cause,
  Clock,
  Config,
  ConfigProvider,
  Duration,
  Effect,
  Exit,
  Layer,
  Option,
  Redacted,
  Result,
  Schedule,
  Schema
} from "effect"
import { Client, GhostDBConfig, type GhostDBOptions, type NodeFailure, Transport } from "effect-ghostdb"
import * as FastCheck from "fast-check"
import { isOtherForm } from "../../../src/core/model/DurationForms.ts"
import * as Backoff from "../../../src/core/runtime/Backoff.ts"
import * as Fibers from "../../../src/core/runtime/Fibers.ts"
import { prop } from "../../support/prop.ts"
import { anyUnits } from "../../support/strings.ts"

/** Options as untyped code passes them. */
const untyped = (options: object): GhostDBOptions => options

const problem = (options: object) =>
  Result.getOrElse(Result.flip(GhostDBConfig.resolve(untyped(options))), () => "none")
const resolve = (options: GhostDBOptions) => Result.getOrThrow(GhostDBConfig.resolve(options))

/** The delays of a schedule after `count` failures in a row. */
const delays = (schedule: Schedule.Schedule<unknown, NodeFailure>, count: number) =>
  Effect.flatMap(Clock.Clock, (clock) => {
    const { nextAt } = Backoff.make(schedule, clock)
    const delay = Effect.map(nextAt({ node: "10.0.0.1", reason: "Refused", detail: "" }), (time) =>
      time === undefined ? undefined : time - Fibers.now(clock)
    )
    return Effect.all(Arr.replicate(delay, count))
  })

/** A transport for layers that are built and never used. */
const idle = Layer.succeed(Transport.Transport, {
  connect: () => Effect.succeed({ post: () => Effect.never, interrupt: () => Effect.void, release: () => Effect.void })
})

describe("GhostDBConfig", () => {
  describe("defaults", () => {
    it("are those of the documentation", () => {
      const { election: _election, retry: _retry, revive: _revive, ...plain } = GhostDBConfig.defaults
      deepStrictEqual(plain, {
        port: 7991,
        protocol: "http",
        replicas: 1,
        attemptTimeout: 1000,
        deadline: 5000,
        failureThreshold: 3,
        connections: 1,
        idleTimeout: 90_000,
        pipelining: 256,
        onRevival: "keep",
        overwrites: true,
        headers: {},
        tls: {},
        maxRequestBytes: 4 * 1024 * 1024,
        maxReplyBytes: 64 * 1024 * 1024,
        dialect: "auto",
        readFrom: "leaderPreferred",
        leaderLease: 2000,
        failover: "standIn",
        pollInterval: 30_000,
        nodesTimeout: 15_000,
        metrics: true,
        spans: "auto",
        keysInSpans: false,
        keysInLogs: false,
        failOpen: false
      })
    })

    it("are the settings without options", () => {
      deepStrictEqual(resolve({}), GhostDBConfig.defaults)
    })

    it("apply if untyped code passes undefined", () => {
      const undefineds = Object.fromEntries(Object.keys(GhostDBConfig.defaults).map((name) => [name, undefined]))
      deepStrictEqual(resolve(untyped(undefineds)), GhostDBConfig.defaults)
    })

    it.effect("try a node again twice, after about 20 and 40 ms", () =>
      Effect.gen(function* () {
        for (const _ of Arr.range(1, 50)) {
          const [first = 0, second = 0, ...rest] = yield* delays(GhostDBConfig.defaults.retry, 5)
          assertTrue(first >= 16 && first <= 24, `${first} ms`)
          assertTrue(second >= 32 && second <= 48, `${second} ms`)
          // the third failure ends the schedule
          deepStrictEqual(rest, [undefined, undefined, undefined])
        }
      })
    )

    it.effect("revive every second, give or take a fifth, forever", () =>
      Effect.gen(function* () {
        const waits = yield* delays(GhostDBConfig.defaults.revive, 200)
        strictEqual(waits.length, 200)
        for (const wait of waits) assertTrue(wait !== undefined && wait >= 800 && wait <= 1200, `${wait} ms`)
        assertTrue(new Set(waits).size > 1, "clients must not come back at once")
      })
    )

    it.effect("look for a leader every 100 ms", () =>
      Effect.gen(function* () {
        deepStrictEqual(yield* delays(GhostDBConfig.defaults.election, 3), [100, 100, 100])
      })
    )
  })

  it("accepts every option", () => {
    const retry = Schedule.recurs(7)
    const token = Redacted.make("secret")
    const given = {
      port: 65535,
      protocol: "https",
      replicas: 40,
      retry,
      failureThreshold: 1,
      connections: 8,
      onRevival: "flush",
      tls: { ca: ["a", "b"], rejectUnauthorized: false },
      maxRequestBytes: 1,
      maxReplyBytes: Number.MAX_SAFE_INTEGER,
      dialect: "raft",
      readFrom: "any",
      spans: "never"
    } as const
    const settings = resolve({
      ...given,
      attemptTimeout: "2 seconds",
      deadline: Duration.millis(2500),
      headers: { "X-Token": token }
    })
    deepStrictEqual(settings, {
      ...GhostDBConfig.defaults,
      ...given,
      attemptTimeout: 2000,
      deadline: 2500,
      headers: { "X-Token": token }
    })
    strictEqual(settings.retry, retry)
  })

  it("accepts durations and their texts, and converts them to milliseconds", () => {
    for (const [input, millis] of [
      ["300 millis", 300],
      ["2 minutes", 120_000],
      [Duration.seconds(3), 3000],
      [Duration.nanos(1_500_000n), 1.5]
    ] as const) {
      strictEqual(resolve({ attemptTimeout: input }).attemptTimeout, millis)
      strictEqual(resolve({ deadline: input }).deadline, millis)
    }
  })

  describe("refuses in one line that names the option and what it must be", () => {
    const counts = ["failureThreshold", "connections", "pipelining", "maxRequestBytes", "maxReplyBytes"]
    for (const name of counts) {
      it(name, () => {
        for (const value of [0, -1, 1.5, Number.NaN, Number.POSITIVE_INFINITY, 2 ** 53, null]) {
          strictEqual(problem({ [name]: value }), `${name} must be a whole number, 1 or more, not ${value}`)
        }
        strictEqual(problem({ [name]: "3" }), `${name} must be a whole number, 1 or more, not "3"`)
      })
    }

    it("replicas", () => {
      for (const value of [0, -1, 1.5, 65537, Number.NaN, null]) {
        strictEqual(problem({ replicas: value }), `replicas must be a whole number between 1 and 65536, not ${value}`)
      }
    })

    for (const name of ["retry", "revive", "election"]) {
      it(name, () => {
        for (const [value, shown] of [
          [5, "5"],
          ["1 second", '"1 second"'],
          [{}, "an object"],
          [null, "null"]
        ] as const)
          strictEqual(problem({ [name]: value }), `${name} must be a Schedule, not ${shown}`)
      })
    }

    it("port", () => {
      for (const value of [0, -1, 1.5, 65536, Number.NaN]) {
        strictEqual(problem({ port: value }), `port must be a whole number between 1 and 65535, not ${value}`)
      }
      for (const port of [1, 65535]) strictEqual(resolve({ port }).port, port)
    })

    for (const name of ["attemptTimeout", "deadline", "leaderLease", "pollInterval"]) {
      it(name, () => {
        const bad = [
          // Without a unit.
          [500, "500"],
          [1_500_000n, "1500000"],
          [[2, 500_000_000], "an array"],
          [Number.NaN, "NaN"],
          [Duration.zero, "0"],
          [Duration.infinity, "Infinity"],
          ["soon", '"soon"'],
          ["5", '"5"'],
          [{}, "an object"],
          [true, "true"]
        ]
        // Nanoseconds and pairs are durations, as for Effect.
        for (const [value, shown] of bad.filter(([value]) => !isOtherForm(value))) {
          strictEqual(
            problem({ [name]: value }),
            `${name} must be a Duration or its text, as "5 seconds", longer than 0 and finite, not ${shown}`
          )
        }
      })
    }

    it("idleTimeout", () => {
      for (const value of [500, Number.NaN, true]) {
        strictEqual(
          problem({ idleTimeout: value }),
          `idleTimeout must be a Duration or its text, as "90 seconds", longer than 0, not ${value}`
        )
      }
      strictEqual(resolve({ idleTimeout: "5 minutes" }).idleTimeout, 300_000)
      strictEqual(resolve({ idleTimeout: Duration.infinity }).idleTimeout, Number.POSITIVE_INFINITY)
    })

    for (const [name, known] of [
      ["protocol", "http, https"],
      ["onRevival", "keep, flush"],
      ["dialect", "auto, v1, v2, raft"],
      ["readFrom", "leaderPreferred, leader, any"],
      ["failover", "standIn, whenDown, none"],
      ["spans", "auto, always, never"]
    ] as const) {
      it(name, () => {
        for (const value of ["", "other", known.toUpperCase()]) {
          strictEqual(problem({ [name]: value }), `${name} must be one of ${known}, not "${value}"`)
        }
        for (const value of [1, null, true]) {
          strictEqual(problem({ [name]: value }), `${name} must be one of ${known}, not ${value}`)
        }
      })
    }

    for (const name of ["failOpen", "metrics", "keysInSpans", "keysInLogs"]) {
      it(name, () => {
        strictEqual(problem({ [name]: "no" }), `${name} must be true or false, not "no"`)
        for (const value of [0, null]) {
          strictEqual(problem({ [name]: value }), `${name} must be true or false, not ${value}`)
        }
      })
    }

    it("headers and tls", () => {
      for (const [value, shown] of [
        [[["a", "b"]], "an array"],
        [true, "a boolean"],
        ["a: b", "a string"],
        [null, "null"]
      ]) {
        strictEqual(problem({ headers: value }), `headers must be an object, not ${shown}`)
        strictEqual(problem({ tls: value }), `tls must be an object, not ${shown}`)
      }
      for (const [tls, message] of [
        [{ ca: 1 }, "tls.ca must be a string in PEM, not a number"],
        [{ ca: ["PEM", null] }, "tls.ca[1] must be a string in PEM, not null"],
        [{ cert: Buffer.from("PEM") }, "tls.cert must be a string in PEM, not an object"],
        [{ cert: "PEM", key: "hunter2" }, "tls.key must be a Redacted, as Redacted.make(text), not a string"]
      ]) {
        strictEqual(problem({ tls }), message)
      }
      for (const value of [1, null, ["a"], Redacted.make(1)]) {
        strictEqual(
          problem({ headers: { "x-count": value } }),
          'headers: the value of "x-count" must be a string, or one that is Redacted'
        )
      }
    })

    it("anything but an object", () => {
      for (const [options, shown] of [
        [3, "a number"],
        ["fast", "a string"],
        [[], "an array"],
        [() => {}, "a function"]
      ]) {
        strictEqual(
          Result.getOrElse(Result.flip(Reflect.apply(GhostDBConfig.resolve, undefined, [options])), () => "none"),
          `the options must be an object, not ${shown}`
        )
      }
    })

    it("the line includes the given value, shortened if it is long", () => {
      strictEqual(problem({ dialect: "v".repeat(1_000_000) }).length < 400, true)
    })

    it("the first of several problems", () => {
      strictEqual(problem({ deadline: 0, replicas: 0 }), "replicas must be a whole number between 1 and 65536, not 0")
    })
  })

  describe("headers", () => {
    it("are accepted plain or Redacted, and kept Redacted", () => {
      const { headers } = resolve({
        headers: { Authorization: "Bearer a", "X-Trace": Redacted.make("b"), "x-empty": "" }
      })
      deepStrictEqual(Object.keys(headers), ["Authorization", "X-Trace", "x-empty"])
      deepStrictEqual(
        Object.values(headers).map((value) => [Redacted.isRedacted(value), Redacted.value(value)]),
        [
          [true, "Bearer a"],
          [true, "b"],
          [true, ""]
        ]
      )
    })

    const injections = [
      "a\r\nX-Evil: 1",
      "a\nb",
      "a\rb",
      "\u0000",
      "a\u007f",
      "\u001b[0m",
      "a\r\n\r\nPOST /flush HTTP/1.1"
    ]
    // cut to one byte, the last character of each is CR or LF
    const foreign = ["\u010a", "\u010d", "caf\u00e9", "\u2028", "😀", "\ud800"]

    it("that would inject into the request are refused, without showing the value", () => {
      for (const value of [...injections, ...foreign]) {
        for (const given of [value, Redacted.make(value), `${value} hunter2`]) {
          strictEqual(
            problem({ headers: { "X-Token": given } }),
            'headers: the value of "X-Token" holds a character that HTTP does not allow, such as a line break'
          )
        }
      }
    })

    it("are taken from a Headers and from a Map, of untyped code", () => {
      for (const headers of [new Headers({ authorization: "Bearer a" }), new Map([["authorization", "Bearer a"]])]) {
        const { authorization } = resolve(untyped({ headers })).headers
        strictEqual(authorization && Redacted.value(authorization), "Bearer a")
      }
      strictEqual(problem({ headers: new Set(["a"]) }), "headers must be an object, not an object")
    })

    it("lose the line break at the end of a value, as a secret in a file has one", () => {
      for (const value of ["Bearer a\n", Redacted.make("Bearer a\r\n")]) {
        const { authorization } = resolve({ headers: { authorization: value } }).headers
        strictEqual(authorization && Redacted.value(authorization), "Bearer a")
      }
    })

    it("with an invalid name are refused", () => {
      for (const name of ["", " ", "a b", "a:", "a\r\nb", "a\u0000", "é", "X-Token ", "(a)", '"a"', "\ud800"]) {
        strictEqual(
          problem({ headers: { [name]: "hunter2" } }),
          "headers: name number 1 is not a valid HTTP header name"
        )
      }
    })

    it("that frame the request are reserved for the transport", () => {
      const names = ["Content-Length", "content-type", "TRANSFER-ENCODING", "Connection", "host", "Expect", "upgrade"]
      for (const name of names)
        strictEqual(problem({ headers: { [name]: "a" } }), `headers: ${name} is set by the transport`)
    })

    prop(
      "that are accepted take up one line of the request",
      { name: FastCheck.string({ unit: "binary" }), value: anyUnits },
      ({ name, value }) => {
        Result.match(GhostDBConfig.resolve({ headers: { [name]: value } }), {
          onFailure: (problem) => assertFalse(/[\r\n]/.test(problem)),
          onSuccess: ({ headers }) => {
            const [line = ""] = Object.entries(headers).map(([name, value]) => `${name}: ${Redacted.value(value)}`)
            assertTrue(/^[!-9;-~]+: [\t -~]*$/.test(line), JSON.stringify(line))
          }
        })
      },
      { fastCheck: { numRuns: 500 } }
    )
  })

  it("never prints Redacted values", () => {
    const settings = resolve({
      headers: { authorization: "hunter2", "x-api-key": Redacted.make("hunter2") },
      tls: { key: Redacted.make("hunter2"), cert: "PEM" }
    })
    const { authorization } = settings.headers
    strictEqual(authorization && Redacted.value(authorization), "hunter2")
    for (const shown of [
      JSON.stringify(settings),
      JSON.stringify(settings, null, 2),
      String(settings),
      String(settings.headers.authorization),
      `${settings.tls.key}`,
      inspect(settings, { depth: null, showHidden: true, getters: true }),
      inspect(settings.headers, { customInspect: false, depth: null, showHidden: true }),
      inspect(new Error("options", { cause: settings }), { depth: null }),
      Cause.pretty(Cause.die(settings))
    ]) {
      assertFalse(shown.includes("hunter2"), shown)
    }
  })

  describe("invalid options", () => {
    it.effect("are a defect of the layer, never of the caller", () =>
      Effect.gen(function* () {
        for (const options of [{ replicas: 0 }, { attemptTimeout: "soon" }, { headers: { "a b": "c" } }]) {
          const exit = yield* Effect.exit(
            Layer.build(Layer.provide(Client.layer({ nodes: ["10.0.0.1"], ...untyped(options) }), idle))
          )
          const defect = Exit.isFailure(exit)
            ? Option.getOrUndefined(Result.getSuccess(Cause.findDefect(exit.cause)))
            : undefined
          assertInstanceOf(defect, Cause.IllegalArgumentError)
          strictEqual(defect.message, problem(options))
        }
      })
    )

    it.effect("are a ConfigError of layerConfig", () =>
      Effect.gen(function* () {
        const error = yield* Client.layerConfig({
          nodes: Config.Array(Schema.String, "NODES"),
          port: Config.Int("PORT")
        }).pipe(
          Layer.provide(idle),
          Layer.build,
          Effect.provideService(
            ConfigProvider.ConfigProvider,
            ConfigProvider.fromUnknown(
              Object.fromEntries(
                new Map([
                  ["NODES", "10.0.0.1,10.0.0.2"],
                  ["PORT", "70000"]
                ])
              )
            )
          ),
          Effect.flip
        )
        deepStrictEqual(
          error,
          new Config.ConfigError(
            new ConfigProvider.SourceError({ message: "port must be a whole number between 1 and 65535, not 70000" })
          )
        )
      })
    )

    it.effect("are read by layerConfig from the configuration, secrets Redacted", () =>
      Effect.gen(function* () {
        const connected: Array<Transport.TransportSettings> = []
        const transport = Layer.succeed(Transport.Transport, {
          connect: (settings) =>
            Effect.sync(() => {
              connected.push(settings)
              return { post: () => Effect.never, interrupt: () => Effect.void, release: () => Effect.void }
            })
        })
        yield* Client.layerConfig({
          nodes: Config.Array(Schema.String, "NODES"),
          port: Config.Int("PORT"),
          attemptTimeout: Config.Duration("TIMEOUT"),
          headers: { authorization: Config.Redacted("TOKEN") }
        }).pipe(
          Layer.provide(transport),
          Layer.build,
          Effect.provideService(
            ConfigProvider.ConfigProvider,
            ConfigProvider.fromUnknown(
              Object.fromEntries(
                new Map([
                  ["NODES", "10.0.0.1, 10.0.0.2"],
                  ["PORT", "8000"],
                  ["TIMEOUT", "300 millis"],
                  ["TOKEN", "hunter2"]
                ])
              )
            )
          )
        )
        const [settings] = connected
        strictEqual(settings?.port, 8000)
        strictEqual(settings?.attemptTimeout, 300)
        deepStrictEqual(
          Option.map(Option.fromNullishOr(settings?.headers.authorization), Redacted.value),
          Option.some("hunter2")
        )
        assertFalse(inspect(connected, { depth: null, showHidden: true }).includes("hunter2"))
      })
    )
  })
})
