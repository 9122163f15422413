/** What a new connection depends on may be slow, hang or fail: the function that gives the password, and names. */
import { setTimeout as sleep } from "node:timers/promises"
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, vi } from "@effect/vitest"
import { Data, Effect, Exit, Latch, Redacted, Scope } from "effect"
import type * as Redis from "effect-ghostdb/Redis"
import { slotOf } from "../../../src/redis/servers/ClusterRoute.ts"
import { mockResolver } from "../../support/mockResolver.ts"
import { ownPrefix } from "../observed.ts"
import { isInstalled } from "../programs.ts"
import { call, freePort, type Group, masters, moveSlot, type Server, sentinelOf, start } from "../servers.ts"
import { changePassword, eventually, nearProcessOf, processOf } from "../troubles.ts"

const kinds = ["one server", "Sentinels", "a Cluster"] as const

type Kind = (typeof kinds)[number]

const byName = ({ port }: Server) => `redis://localhost:${port}`

const hangs = () => new Promise<string>(() => {})
const fails = () => Promise.reject(new Error("no tokens today"))

/** A token service, whose `answer` a test replaces. */
const tokens = (answer: () => Promise<string> = async () => "first") => {
  const service = {
    answer,
    calls: 0,
    login: {
      username: "app",
      password: (): Promise<string> => {
        service.calls++
        return service.answer()
      }
    }
  }
  return service
}

const accept = (servers: ReadonlyArray<Server>, token: string) =>
  Effect.forEach(servers, (server) => changePassword(server, "app", token))

const failsWith = <A>(command: Effect.Effect<A, Error>, words: string) =>
  eventually(
    Effect.filterOrFail(
      Effect.flip(command),
      ({ message }) => message.includes(words),
      (error) => error
    )
  )

describe.skipIf(!isInstalled)("a new connection", () => {
  const scope = Effect.runSync(Scope.make())
  let groups: Record<Kind, Group>
  const prepare = Effect.gen(function* () {
    const one = yield* start(yield* freePort)
    const sentinel = yield* sentinelOf(one.port)
    // The Sentinel asks for the servers' login.
    yield* call(sentinel, "acl", "SETUSER", "default", ">other")
    const { servers } = yield* masters([8191, 16383])
    groups = {
      "one server": { servers: [one], options: { url: byName(one) } },
      Sentinels: { servers: [sentinel, one], options: { url: byName(sentinel), sentinel: "main" } },
      "a Cluster": { servers, options: { url: servers.map(byName), cluster: true } }
    }
  })
  beforeAll(() => Effect.runPromise(Scope.provide(prepare, scope)))
  afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))
  beforeEach(() => mockResolver())
  afterEach(() => void vi.restoreAllMocks())

  const open = Effect.fnUntraced(function* (kind: Kind, given: Redis.RedisOptions) {
    const { servers } = groups[kind]
    yield* accept(servers, "first")
    const options = { ...groups[kind].options, prefix: ownPrefix(), ...given }
    const process = yield* processOf(options)
    const write = Effect.forEach(["{a}", "{b}"], (key) => process.db.put(key, 1))
    return { ...process, options, servers, write }
  })

  describe.each(kinds)("to %s", (kind) => {
    it.live("takes the last password while the function hangs, also for a flush and for near caches", () =>
      Effect.gen(function* () {
        const service = tokens()
        const { db, options, servers, write } = yield* open(kind, service.login)
        const near = yield* nearProcessOf(options)
        yield* write
        yield* near.holds("{a}", 1)
        service.answer = hangs
        yield* accept(servers, "first")
        yield* write
        expect(yield* db.flush).toBe("FLUSHED")
        yield* db.put("{a}", 2)
        yield* near.holds("{a}", 2)
      })
    )

    it.live("waits for a slow function only once at the start", () =>
      Effect.gen(function* () {
        const service = tokens(() => (service.calls === 1 ? sleep(100, "first") : hangs()))
        expect(yield* (yield* open(kind, service.login)).write).toEqual(["STORED", "STORED"])
      })
    )

    it.live("waits for a slow function if the last password has expired, and no command fails", () =>
      Effect.gen(function* () {
        const service = tokens()
        const { logged, servers, write } = yield* open(kind, service.login)
        yield* write
        service.answer = () => sleep(500, "second")
        yield* accept(servers, "second")
        yield* write
        expect(logged("GhostDB")).toEqual([])
      })
    )

    it.live("names a function that hangs as the cause, before its deadline", () =>
      Effect.gen(function* () {
        const { write } = yield* open(kind, { ...tokens(hangs).login, attemptTimeout: "200 millis" })
        yield* failsWith(write, "no password: the function or Effect that provides it has not returned")
      })
    )

    it.live("calls a function that hangs again after the deadline", () =>
      Effect.gen(function* () {
        const service = tokens(async () => (service.calls === 1 ? hangs() : "first"))
        const { write } = yield* open(kind, { ...service.login, deadline: "300 millis" })
        expect(yield* eventually(write)).toEqual(["STORED", "STORED"])
      })
    )

    it.live("outlasts a function that fails, logs that once, and names it when the password has expired", () =>
      Effect.gen(function* () {
        const service = tokens()
        const { logged, servers, write } = yield* open(kind, { ...service.login, attemptTimeout: "300 millis" })
        yield* eventually(write)
        service.answer = fails
        yield* accept(servers, "first")
        yield* eventually(write)
        yield* accept(servers, "second")
        yield* failsWith(write, "no password: no tokens today")
        service.answer = async () => "second"
        yield* eventually(write)
        expect(logged("cannot be renewed")).toMatchObject([{ annotations: { detail: "no tokens today" } }])
        expect(logged("renewed again")).toHaveLength(1)
      })
    )

    it.live("is made although each lookup of the name takes longer than attemptTimeout", () =>
      Effect.gen(function* () {
        mockResolver(600)
        // Clients share their lookups, so each test has a name of its own.
        const url = `redis://slow${kinds.indexOf(kind)}.localhost:${groups[kind].servers[0]!.port}`
        const { write } = yield* open(kind, { url, ...tokens().login, attemptTimeout: "200 millis" })
        expect(yield* eventually(write)).toEqual(["STORED", "STORED"])
      })
    )
  })

  it.live("is made although each call of the function takes longer than the deadline", () =>
    Effect.gen(function* () {
      const { login } = tokens(() => sleep(600, "first"))
      const { write } = yield* open("one server", { ...login, deadline: "300 millis" })
      expect(yield* eventually(write)).toEqual(["STORED", "STORED"])
    })
  )

  it.live("does not wait for the deadline of a first call that hangs", () =>
    Effect.gen(function* () {
      const service = tokens(async () => (service.calls === 1 ? hangs() : "first"))
      const { write } = yield* open("a Cluster", { ...service.login, attemptTimeout: "200 millis", deadline: "1 hour" })
      expect(yield* eventually(write)).toEqual(["STORED", "STORED"])
    })
  )

  it.live("interrupts an Effect for the password when its layer closes", () =>
    Effect.gen(function* () {
      const [hasBegun, hasEnded] = [yield* Latch.make(), yield* Latch.make()]
      const password = Effect.ensuring(Effect.andThen(hasBegun.open, Effect.never), hasEnded.open)
      yield* Effect.scoped(Effect.andThen(open("one server", { password, deadline: "1 hour" }), hasBegun.await))
      yield* hasEnded.await
    })
  )

  it.live("names the error of the function, and shows no secret of it", () =>
    Effect.gen(function* () {
      class VaultError extends Data.TaggedError("VaultError") {}
      for (const [password, words] of [
        [Effect.fail(new VaultError()), "VaultError"],
        [Effect.tryPromise(fails), "no tokens today"],
        [() => Promise.reject({ authorization: "secret" }), "an unknown error"],
        [() => JSON.parse("secret"), "SyntaxError"]
      ] as const) {
        const { write } = yield* open("one server", { password, attemptTimeout: "100 millis" })
        expect((yield* failsWith(write, words)).message).not.toContain("secret")
      }
    })
  )

  it.live("for a flush may wait longer than attemptTimeout for a new password", () =>
    Effect.gen(function* () {
      const service = tokens()
      const { db, servers, write } = yield* open("a Cluster", { ...service.login, attemptTimeout: "500 millis" })
      yield* eventually(write)
      service.answer = () => sleep(1500, "second")
      for (const server of servers) yield* call(server, "acl", "SETUSER", "app", "resetpass", ">second")
      expect(yield* db.flush).toBe("FLUSHED")
    })
  )

  it.live("for discovery pauses after a failure, and redirected commands name the cause", () =>
    Effect.gen(function* () {
      const { servers } = yield* masters([16383, 16383])
      const [old, next] = [servers[0]!, servers[1]!]
      yield* accept(servers, "first")
      const service = tokens()
      const { db } = yield* processOf({ url: byName(old), cluster: true, ...service.login, attemptTimeout: "1 second" })
      yield* eventually(db.get("{a}"))
      const connections = Effect.map(call(next, "info", "stats"), (info) =>
        Number(/connections_received:(\d+)/.exec(String(info))?.[1])
      )
      const [since, calls, before] = [performance.now(), service.calls, yield* connections]
      service.answer = fails
      for (const server of servers) yield* call(server, "acl", "SETUSER", "app", "resetpass", ">second")
      yield* moveSlot(servers, slotOf("{a}"))
      const refused = failsWith(db.get("{a}"), "new master cannot be found: there is no password: no tokens today")
      yield* Effect.all(
        Array.from({ length: 20 }, () => refused),
        { concurrency: "unbounded" }
      )
      const made = (yield* connections) - before
      const seconds = (performance.now() - since) / 1000
      expect(service.calls - calls).toBeLessThan(2 + 2 * seconds)
      expect(made).toBeLessThan(6 + 2 * seconds)
      service.answer = async () => "second"
      yield* eventually(db.get("{a}"))
    })
  )

  it.live("with a needless password writes nothing to the console, and the log warns once", () =>
    Effect.gen(function* () {
      const printed = vi.spyOn(console, "warn")
      const { db, logged, write } = yield* open("a Cluster", { password: Redacted.make("password") })
      yield* write
      expect(yield* db.flush).toBe("FLUSHED")
      expect(printed).not.toHaveBeenCalled()
      expect(logged("ignores the password")).toHaveLength(1)
    })
  )

  it.live("to a Cluster that lacks the database of the URL takes no other one", () =>
    Effect.gen(function* () {
      const { write } = yield* open("a Cluster", { url: `${byName(groups["a Cluster"].servers[0]!)}/2` })
      expect((yield* Effect.flip(write)).message).toMatch(/has no (other )?database/)
    })
  )
})
