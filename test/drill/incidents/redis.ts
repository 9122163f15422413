/** The incidents of Redis. */
import { mkdirSync, rmSync } from "node:fs"
import { join } from "node:path"
import { Effect } from "effect"
import { expect } from "vitest"
import { call, kill, restart, save, untilReply } from "../../redis/servers.ts"
import { type Redis, redis } from "../caches.ts"
import type { Incident } from "../Incident.ts"
import { frozen } from "../system.ts"

const on = { Redis: redis }

/** Waits until the server has given this error. The drill itself sends nothing that would get it. */
const untilError = (server: Redis, code: string) =>
  untilReply(server, ["info", "errorstats"], new RegExp(`errorstat_${code}:`))

/** Ends the service's connections. That of the drill stays. */
const disconnect = (server: Redis) => call(server, "client", "KILL", "USER", "default")

const restarted: Incident<Redis> = {
  name: "Redis restarts",
  on,
  exceptions: ["V16"],
  run: ({ cache, serve }) =>
    Effect.gen(function* () {
      yield* call(cache, "set", "witness", "at the shutdown")
      yield* kill(cache, "SIGTERM")
      yield* serve
      expect(yield* call(yield* restart(cache), "get", "witness")).toBe("at the shutdown")
    })
}

export const killed: Incident<Redis> = {
  name: "Redis is killed, and loads an old snapshot",
  on,
  exceptions: ["V16"],
  // A process repairs its writes of the last half minute. After a deploy none knows of them, as if minutes had passed.
  before: ({ cache, replace, serve, untilCached }) =>
    Effect.all([
      call(cache, "set", "witness", "in the snapshot"),
      save(cache),
      call(cache, "set", "witness", "later"),
      serve,
      untilCached,
      replace(0),
      replace(1),
      untilCached
    ]),
  run: ({ cache, serve }) =>
    Effect.gen(function* () {
      yield* kill(cache)
      yield* serve
      expect(yield* call(yield* restart(cache), "get", "witness")).toBe("in the snapshot")
    })
}

const freezes: Incident<Redis> = {
  name: "Redis freezes",
  on,
  exceptions: ["V16"],
  run: ({ cache, serve }) => frozen(cache.child.pid!, call(cache, "ping"), serve)
}

const outOfConnections: Incident<Redis> = {
  name: "Redis is out of connections",
  on,
  exceptions: ["V16"],
  run: ({ cache, replace, serve }) =>
    Effect.gen(function* () {
      yield* call(cache, "config", "SET", "maxclients", 1)
      // At first, only a new process is shut out.
      yield* replace(0)
      yield* untilReply(cache, ["info", "stats"], /rejected_connections:[1-9]/)
      yield* serve
      yield* disconnect(cache)
      yield* serve
      yield* call(cache, "config", "SET", "maxclients", 100)
    })
}

const outOfMemory: Incident<Redis> = {
  name: "Redis is out of memory",
  on,
  run: ({ cache, serve }) =>
    Effect.gen(function* () {
      yield* call(cache, "setrange", "ballast", 8_000_000, "x")
      yield* call(cache, "config", "SET", "maxmemory", 8_000_000)
      yield* untilError(cache, "OOM")
      yield* serve
      yield* call(cache, "del", "ballast")
    })
}

export const refusesWrites: Incident<Redis> = {
  name: "Redis cannot save, and refuses writes",
  on,
  exceptions: ["V16"],
  run: ({ cache, serve }) =>
    Effect.gen(function* () {
      const [, folder] = (yield* call(cache, "config", "GET", "dir")) as [string, string]
      // A folder in the snapshot's place fails the saving, as a full disk does.
      const snapshot = join(folder, "dump.rdb")
      mkdirSync(snapshot)
      yield* call(cache, "bgsave")
      yield* untilError(cache, "MISCONF")
      yield* serve
      rmSync(snapshot, { recursive: true })
      yield* save(cache)
    })
}

/** Sets the password, and gives the variables of a service that has it. */
const setPassword = (server: Redis, password: string) =>
  Effect.as(call(server, "config", "SET", "requirepass", password), {
    REDIS_URL: `redis://:${password}@127.0.0.1:${server.port}`
  })

const withPassword = () =>
  Effect.gen(function* () {
    const server = yield* redis()
    return { ...server, env: yield* setPassword(server, "first") }
  })

const changedPassword: Incident<Redis> = {
  name: "Redis's password changes before a deploy",
  on: { Redis: withPassword },
  exceptions: ["V16"],
  run: ({ cache, replace, serve }) =>
    Effect.gen(function* () {
      const env = yield* setPassword(cache, "second")
      yield* disconnect(cache)
      yield* untilError(cache, "WRONGPASS")
      yield* serve
      yield* replace(0, env)
      yield* serve
      yield* replace(1, env)
    })
}

export const all = [restarted, killed, freezes, outOfConnections, outOfMemory, refusesWrites, changedPassword]
