/** What a refusal of Redis takes from the client comes back: see `src/recovery.md`. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Redacted, Stream } from "effect"
import * as Redis from "effect-ghostdb/Redis"
import { limiterOn, passed } from "../support/limits.ts"
import { recorder } from "../support/recorder.ts"
import * as TestClock from "../support/TestClock.ts"
import { until } from "../support/until.ts"
import { isInstalled } from "./programs.ts"
import { freePort, start } from "./servers.ts"

const login = { username: "app", password: Redacted.make("secret") }

/** A server whose user `app` lacks a right. */
const without = Effect.fnUntraced(function* (right: string, ...options: ReadonlyArray<string>) {
  const user = ["--user", "app", "on", ">secret", "~*", "+@all", `-${right}`]
  const { client, port } = yield* start(yield* freePort, ...options, ...user)
  const grant = Effect.promise(() => client.call("acl", "setuser", "app", `+${right}`))
  return { client, grant, url: `redis://127.0.0.1:${port}` }
})

describe.skipIf(!isInstalled)("after a refusal", () => {
  it.live("the database is selected again, though no command is sent", () =>
    Effect.gen(function* () {
      const { grant, url } = yield* without("select")
      const db = yield* Redis.make({ ...login, url: `${url}/2` })
      yield* Effect.repeat(Effect.flip(db.get("a")), { until: ({ message }) => message.includes("+select") })
      yield* grant
      yield* Stream.runHead(Stream.filter(db.topology, ({ dead }) => dead.length === 0))
      expect(yield* db.get("a")).toEqual(Option.none())
    }).pipe(Effect.provide(recorder().layer))
  )

  it.effect("rate limits are counted on the server again after a minute", () =>
    Effect.gen(function* () {
      const { client, grant, url } = yield* without("time")
      const limiter = yield* limiterOn(yield* Redis.make({ ...login, url }))
      const isCountedThere = (key: string) =>
        Effect.andThen(
          passed(limiter, { key, limit: 10, window: "10 hours" }, 1),
          Effect.promise(async () => {
            const entry = await client.get(`ghostdb:\u0001RateLimiter::window:${key}:head1`)
            return entry?.includes("receipts") === true
          })
        )
      expect(yield* isCountedThere("a")).toBe(false)
      yield* grant
      expect(yield* isCountedThere("b")).toBe(false)
      yield* TestClock.adjust("1 minute")
      expect(yield* isCountedThere("c")).toBe(true)
    }).pipe(Effect.provide(recorder().layer))
  )

  it.effect("with BUSY, tracking is requested again within a second", () => {
    const { layer, lines } = recorder()
    return Effect.gen(function* () {
      // A user with INFO would not get as far as tracking while a script runs.
      const { client, url } = yield* without("info", "--lua-time-limit", "1")
      const other = yield* Effect.acquireRelease(
        Effect.sync(() => client.duplicate()),
        (other) => Effect.sync(() => other.disconnect())
      )
      yield* Effect.promise(() => other.ping())
      const script = other.eval("while true do end", 0).catch(() => {})
      yield* Effect.eventually(Effect.flip(Effect.tryPromise(() => client.ping())))
      const { stream } = yield* Redis.invalidations({ ...login, url })
      yield* until(() => lines.length > 0)
      expect(lines).toMatchObject([{ annotations: { detail: expect.stringMatching(/^BUSY/) } }])
      yield* Effect.promise(() => client.call("script", "kill").then(() => script))
      yield* TestClock.adjust("500 millis")
      yield* Stream.runHead(Stream.filter(stream, (told) => told._tag === "All" && told.silent !== true))
    }).pipe(Effect.provide(layer))
  })
})
