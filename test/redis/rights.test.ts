/** Servers and users that lack commands. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option, Redacted, Stream } from "effect"
import * as Redis from "effect-ghostdb/Redis"
import { vi } from "vitest"
import { isInstalled } from "./programs.js"
import { freePort, masters, start } from "./servers.js"

const user = (...rights: ReadonlyArray<string>) => ["--user", "app", "on", ">secret", "~*", ...rights]
const login = { username: "app", password: Redacted.make("secret") }

/** Uses commands and invalidations. */
const works = Effect.fnUntraced(function* (options: Redis.RedisOptions) {
  const warn = yield* Effect.acquireRelease(
    Effect.sync(() => vi.spyOn(console, "warn")),
    (spy) => Effect.sync(() => spy.mockRestore())
  )
  const db = yield* Redis.make(options)
  yield* db.put("a", 1)
  expect(yield* db.get("a")).toEqual(Option.some(1))
  expect(yield* db.ping).toHaveLength(1)
  const { stream } = yield* Redis.invalidations(options)
  yield* Stream.runHead(Stream.filter(stream, (told) => told._tag === "All" && told.silent !== true))
  expect(warn).not.toHaveBeenCalled()
  return db
})

const server = (...options: ReadonlyArray<string>) =>
  Effect.flatMap(freePort, (port) => Effect.as(start(port, ...options), `redis://127.0.0.1:${port}`))

describe.skipIf(!isInstalled)("without some commands", () => {
  it.scopedLive("a server without INFO serves", () =>
    Effect.flatMap(server("--rename-command", "INFO", "HIDDEN"), (url) => works({ url }))
  )

  it.scopedLive("a user without INFO and PING is served, and told by name which right a command lacks", () =>
    Effect.gen(function* () {
      const db = yield* works({ ...login, url: yield* server(...user("+set", "+mget", "+client|tracking")) })
      expect((yield* Effect.flip(db.delete("a"))).message).toContain("lacks the right +unlink")
    })
  )

  it.scopedLive("a Cluster serves a user without the commands that it calls dangerous", () =>
    Effect.flatMap(masters([16383], ...user("+@all", "-@dangerous")), ({ options }) => works({ ...options, ...login }))
  )
})
