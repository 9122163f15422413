/** A key may be a secret, so logs and the messages of errors show only its digest. */

import { describe, expect, it } from "@effect/vitest"
import { Cause, Effect, Logger, Schema } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"
import { digestOf } from "../support/digestOf.ts"

const token = "s3cret-token"
const digest = digestOf(`session:${token}`)

const User = Schema.Struct({ id: Schema.Number })
const sessions = GhostDB.store("session", User, { ttl: "1 hour" })
const texts = GhostDB.store("session", Schema.String, { ttl: "1 hour" })
const large = "x".repeat(2000)

type Call = Effect.Effect<unknown, unknown, GhostDB>

/** The log of a call, in which its failure is logged as a program's runner would. */
const logOf = Effect.fnUntraced(
  function* (call: Call, keysInLogs?: boolean) {
    const lines: Array<string> = []
    const logger = Logger.layer([Logger.map(Logger.formatJson, (line) => void lines.push(line))])
    const db = yield* (yield* TestCluster).client({ keysInLogs, maxRequestBytes: 1024 })
    yield* call.pipe(
      Effect.catchCause((cause) => Effect.logError(Cause.pretty(cause))),
      Effect.provideService(GhostDB, db),
      Effect.provide(logger)
    )
    return lines.join("\n")
  },
  Effect.scoped,
  Effect.provide(TestCluster.layer())
)

const warnings: Record<string, Call> = {
  "a loaded value that does not fit": sessions.getOrElse(token, Effect.succeed(JSON.parse('{ "id": "7" }'))),
  "the same in a namespace": GhostDB.withNamespace(sessions.getOrElse(token, Effect.succeed(JSON.parse("7"))), "acme"),
  "a loaded value that is too large": texts.getOrElse(token, Effect.succeed(large)),
  "a put that is too large": GhostDB.put(`session:${token}`, large),
  "a tag in place of a list": GhostDB.store("session", Schema.String, {
    ttl: "1 hour",
    tags: (_, key) => `of ${key}` as never
  }).getOrElse(token, Effect.succeed("value")),
  "too many tags": texts.getOrElse(
    token,
    Effect.as(GhostDB.dependsOn(Array.from({ length: 20_000 }, (_, at) => `${token} ${at}`)), "value")
  )
}

const errors: Record<string, Call> = {
  "a value that cannot be stored": sessions.put(token, { id: Number.NaN }),
  "a value that is not JSON": GhostDB.put(`session:${token}`, 7n as never),
  "a command's invalid ttl": GhostDB.put(`session:${token}`, 1, "soon" as never),
  "a store's invalid ttl": sessions.put(token, { id: 7 }, { ttl: "soon" as never }),
  "a load that takes too long": sessions.getOrElse(token, Effect.never, { timeout: { hard: "1 milli" } })
}

describe("the log", () => {
  it.live.each(Object.entries({ ...warnings, ...errors }))("has the key's digest, and not its text: %s", ([, call]) =>
    Effect.map(logOf(call), (log) => {
      expect(log).toContain(digest)
      expect(log).not.toContain(token)
    })
  )

  it.live("does not have a key that is not well-formed", () =>
    Effect.map(logOf(GhostDB.get(`${token}\ud800`)), (log) => {
      expect(log).toContain("not well-formed")
      expect(log).not.toContain(token)
    })
  )

  it.live.each(Object.entries(warnings))("has the text with keysInLogs: %s", ([, call]) =>
    Effect.map(logOf(call, true), (log) => expect(log).toContain(`session:${token}`))
  )
})
