/** A server answers reads, but has paused writes, or has become a replica. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Option, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import { poll } from "../../support/until.ts"
import { isInstalled } from "../programs.ts"
import { call, freePort, masters, type Server, sentinelOf, start, untilReply, urlOf } from "../servers.ts"
import { eventually, forwarder, processOf } from "../troubles.ts"

const server = Effect.flatMap(freePort, start)

const deployments = {
  "one server": Effect.map(server, (master) => ({ master, options: { url: urlOf(master) } })),
  "a Cluster": Effect.map(masters([16_383]), ({ options, servers }) => ({ master: servers[0]!, options })),
  Sentinel: Effect.gen(function* () {
    const master = yield* server
    const sentinel = yield* sentinelOf(master.port, "sentinel down-after-milliseconds main 600000")
    return { master, options: { url: urlOf(sentinel), sentinel: "main" } }
  })
}

const pause = (master: Server) => call(master, "client", "PAUSE", 600_000, "WRITE")
const unpause = (master: Server) => call(master, "client", "UNPAUSE")
const demote = (master: Server) => Effect.flatMap(freePort, (port) => call(master, "replicaof", "127.0.0.1", port))
const promote = (master: Server) => call(master, "replicaof", "NO", "ONE")

/** A write that waits for its deadline fails the test. The tests skip that time on the process's clock. */
const timeouts = { attemptTimeout: "1 second", deadline: "1 hour" } as const

const users = GhostDB.store("user", Schema.String, {
  ttl: "1 day",
  tags: (_, id) => [`of:${id}`],
  readTimeout: "1 hour"
})

/** The probe is the only `LREM` that a paused server holds. */
const isProbed = (master: Server) => untilReply(master, ["client", "LIST"], /flags=b .* cmd=lrem/)

describe.skipIf(!isInstalled)("a server that takes no writes", { concurrent: true }, () => {
  const cases = [
    ...Object.entries(deployments).map(([kind, made]) => [`${kind}, paused`, made, pause, unpause] as const),
    ["one server, as a replica", deployments["one server"], demote, promote] as const
  ]
  for (const [name, deployment, hold, release] of cases) {
    it.live(`costs one wait, serves reads but nothing old, and gets the invalidations later: ${name}`, () =>
      Effect.gen(function* () {
        const { master, options } = yield* deployment
        const { db, logged, skip } = yield* processOf({ ...options, ...timeouts })
        const run = Effect.provideService(GhostDB, db)
        const read = (id: string, row: string) => run(users.getOrElse(id, Effect.succeed(row)))
        yield* eventually(db.put("ready", 1))
        for (const id of ["1", "2", "3"]) yield* read(id, "old")
        yield* hold(master)
        const first = yield* Effect.forkChild(Effect.flip(db.delete("ready")))
        if (hold === pause) {
          const isGivenUp = () => JSON.stringify(logged("does not answer")).includes("holds writes back")
          // The clock skips the first write's wait, and not that of the later ones.
          yield* Effect.andThen(isProbed(master), poll(skip(600_000), isGivenUp))
        }
        yield* Fiber.join(first)
        if (hold === demote) yield* Effect.flip(db.delete("ready"))

        const sentBefore = String(yield* call(master, "info", "commandstats")).match(/cmdstat_(unlink|set):.*/g)
        yield* run(Effect.void.pipe(users.invalidating("1"), GhostDB.invalidatingTags(["of:2"])))
        expect([yield* read("1", "new"), yield* read("2", "new"), yield* read("3", "new")]).toEqual([
          "new",
          "new",
          "old"
        ])
        expect(String(yield* call(master, "info", "commandstats")).match(/cmdstat_(unlink|set):.*/g)).toEqual(
          sentBefore
        )

        yield* release(master)
        yield* poll(call(master, "exists", "ghostdb:user:1"), (count) => count === 0)
        yield* poll(Effect.void, () => logged("answers again").length > 0)
        expect(yield* db.put("k", 1)).toBe("STORED")
        expect(yield* read("2", "new")).toBe("new")
      })
    )
  }

  it.live("fails no write if the pause ends before the deadline, and serves reads meanwhile", () =>
    Effect.gen(function* () {
      const master = yield* server
      const { db, logged, skip } = yield* processOf({ url: urlOf(master), ...timeouts })
      yield* eventually(db.put("k", 1))
      yield* pause(master)
      const first = yield* Effect.forkChild(db.add("a", 1))
      yield* isProbed(master)
      const second = yield* Effect.forkChild(db.add("b", 1))
      for (let step = 0; step < 5; step++) yield* Effect.andThen(db.get("k"), skip(60_000))
      yield* unpause(master)
      expect([yield* Fiber.join(first), yield* Fiber.join(second), logged("GhostDB")]).toEqual(["STORED", "STORED", []])
    })
  )

  it.live("is left for the master as soon as its address leads there", () =>
    Effect.gen(function* () {
      const [old, next] = [yield* server, yield* server]
      let behind = old
      const { db } = yield* processOf({ url: urlOf({ port: yield* forwarder(() => behind) }), ...timeouts })
      yield* eventually(db.get("k"))
      yield* demote(old)
      expect((yield* Effect.flip(db.put("k", 1))).message).toContain("READONLY")
      behind = next
      yield* eventually(db.put("k", 2))
      expect([yield* db.get("k"), yield* call(next, "get", "ghostdb:k")]).toEqual([Option.some(2), "2"])
    })
  )
})
