/** Failovers under Sentinel. The tests mostly wait for their servers, so they run at once. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option } from "effect"
import { poll } from "../../support/until.ts"
import { isInstalled } from "../programs.ts"
import { call, freePort, kill, replicaOf, sentinelOf, start, untilReply, urlOf } from "../servers.ts"
import { cutReplicas, forwarder, hasKeys, nearProcessOf, processOf } from "../troubles.ts"

/** A group that fails over only when the test says so. */
const group = Effect.gen(function* () {
  const master = yield* start(yield* freePort, "--repl-diskless-sync-delay", "0")
  const replica = yield* replicaOf(master)
  const unhurried = ["down-after-milliseconds", "failover-timeout"].map((name) => `sentinel ${name} main 600000`)
  const sentinel = yield* sentinelOf(master.port, ...unhurried)
  yield* untilReply(sentinel, ["sentinel", "replicas", "main"], /master-link-status,ok/)
  const failOver = Effect.gen(function* () {
    // It is refused while the Sentinel's last news of the replica is too old.
    const begin = Effect.tryPromise(() => sentinel.client.call("sentinel", "failover", "main"))
    yield* poll(Effect.isSuccess(begin), (hasBegun) => hasBegun)
    yield* untilReply(sentinel, ["sentinel", "get-master-addr-by-name", "main"], new RegExp(`,${replica.port}$`))
  })
  return { failOver, master, options: { url: urlOf(sentinel), sentinel: "main" }, replica, sentinel }
})

describe.skipIf(!isInstalled)("a group under Sentinel", { concurrent: true }, () => {
  for (const maySubscribe of [true, false]) {
    const how = maySubscribe ? "which is announced" : "with a warning if the user may not subscribe"
    it.live(`is followed through a planned failover, ${how}, though the old master goes on serving`, () =>
      Effect.gen(function* () {
        const { failOver, master, options, replica, sentinel } = yield* group
        if (!maySubscribe) yield* call(sentinel, "acl", "SETUSER", "default", "-subscribe")
        const [{ db, logged }, near] = [yield* processOf(options), yield* nearProcessOf(options)]
        yield* call(master, "set", "ghostdb:price", 100)
        yield* hasKeys(replica, 1)
        yield* near.holds("price", 100)
        expect(yield* db.get("price")).toEqual(Option.some(100))
        if (maySubscribe) yield* untilReply(sentinel, ["client", "list"], /( sub=2 .*){3}/s)
        // So the Sentinel can neither demote it nor close its connections.
        yield* call(master, "acl", "SETUSER", "default", "-slaveof", "-replicaof", "-client")
        yield* failOver
        yield* call(replica, "set", "ghostdb:price", 120)
        yield* poll(db.get("price"), (found) => Option.getOrNull(found) === 120)
        yield* near.holds("price", 120)
        expect(String(yield* call(master, "role"))).toMatch(/^master/)
        expect(logged("do not announce failovers")).toHaveLength(maySubscribe ? 0 : 1)
      })
    )
  }

  it.live("leaves no value of the old master in a near cache, though tracking has left that master first", () =>
    Effect.gen(function* () {
      const [old, next] = [yield* start(yield* freePort), yield* start(yield* freePort)]
      yield* call(old, "mset", "ghostdb:tea", 100, "ghostdb:rice", 100)
      yield* call(next, "set", "ghostdb:rice", 120)
      // With `INFO`, the near cache would hold nothing while its channel is on another server.
      for (const server of [old, next]) yield* call(server, "acl", "SETUSER", "default", "-info")
      let master = old
      // An address that moves lets the test choose the order, which Sentinels leave to chance.
      const near = yield* nearProcessOf({ url: urlOf({ port: yield* forwarder(() => master) }) })
      yield* near.holds("tea", 100)
      master = next
      yield* untilReply(old, ["client", "KILL", "TYPE", "pubsub"], /1/)
      yield* untilReply(next, ["client", "LIST"], / sub=1 /)
      yield* near.holds("rice", 100)
      yield* call(old, "client", "KILL", "TYPE", "normal")
      yield* near.holds("rice", 120)
    })
  )

  for (const [what, signal] of [
    ["dies", "SIGKILL"],
    ["hangs", "SIGSTOP"]
  ] as const) {
    it.live(`has a lost write repaired when the replica takes over minutes after the master ${what}`, () =>
      Effect.gen(function* () {
        const { failOver, master, options, replica } = yield* group
        const [busy, quiet] = [yield* processOf(options), yield* processOf(options)]
        yield* call(master, "mset", "ghostdb:tea", 100, "ghostdb:rice", 100, "ghostdb:kept", 100)
        yield* hasKeys(replica, 3)
        yield* cutReplicas(master)
        yield* busy.db.delete("tea")
        yield* quiet.db.put("rice", 120)
        if (signal === "SIGKILL") yield* kill(master)
        else master.child.kill(signal)
        for (let step = 0; step < 30; step++) {
          yield* Effect.forkChild(busy.db.delete(`other ${step}`))
          yield* Effect.all([busy.skip(5000), quiet.skip(5000)])
        }
        yield* failOver
        yield* hasKeys(replica, 1)
        expect(yield* busy.db.get("kept")).toEqual(Option.some(100))
        for (const { logged } of [busy, quiet]) {
          yield* poll(Effect.void, () => logged("were removed").length > 0)
          expect(logged("were removed")).toMatchObject([{ annotations: { node: "redis://main", removed: 1 } }])
        }
      })
    )
  }

  it.live("is found past a Sentinel that has missed a failover, though the old master goes on serving", () =>
    Effect.gen(function* () {
      const [old, master] = [yield* start(yield* freePort), yield* start(yield* freePort)]
      const sentinels = [yield* sentinelOf(old.port), yield* sentinelOf(master.port, "sentinel config-epoch main 1")]
      yield* call(old, "set", "ghostdb:price", 100)
      yield* call(master, "set", "ghostdb:price", 120)
      const { db } = yield* processOf({ url: sentinels.map(urlOf), sentinel: "main" })
      yield* poll(db.get("price"), (found) => Option.getOrNull(found) === 120)
    })
  )

  it.live("is followed when the Sentinels are set up anew, and count their epochs from 0", () =>
    Effect.gen(function* () {
      const [old, master] = [yield* start(yield* freePort), yield* start(yield* freePort)]
      const sentinel = yield* sentinelOf(old.port, "sentinel config-epoch main 7")
      const { db } = yield* processOf({ url: urlOf(sentinel), sentinel: "main" })
      yield* db.get("price")
      yield* call(master, "set", "ghostdb:price", 120)
      yield* call(sentinel, "sentinel", "remove", "main")
      yield* call(sentinel, "sentinel", "monitor", "main", "127.0.0.1", master.port, 1)
      yield* kill(old)
      yield* poll(Effect.option(db.get("price")), (found) => Option.getOrNull(Option.flatten(found)) === 120)
    })
  )

  for (const what of ["dead", "a replica"]) {
    it.live(`is found by the first command though the first Sentinel names a server that is ${what}`, () =>
      Effect.gen(function* () {
        const master = yield* start(yield* freePort)
        const port = yield* freePort
        // The replica is not connected, so the Sentinels do not meet.
        if (what !== "dead") yield* start(port, "--replicaof", "127.0.0.1", `${yield* freePort}`)
        const sentinels = [yield* sentinelOf(port), yield* sentinelOf(master.port)]
        for (const one of sentinels) yield* call(one, "acl", "SETUSER", "default", "-sentinel|master")
        const { db } = yield* processOf({ url: sentinels.map(urlOf), sentinel: "main" })
        expect(yield* db.put("a", 1)).toBe("STORED")
      })
    )
  }

  it.live("is found past a Sentinel that hangs, long before the deadline", () =>
    Effect.gen(function* () {
      const master = yield* start(yield* freePort)
      const sentinels = [yield* sentinelOf(master.port), yield* sentinelOf(master.port)]
      sentinels[0]!.child.kill("SIGSTOP")
      const { db } = yield* processOf({ url: sentinels.map(urlOf), sentinel: "main" })
      expect(yield* db.put("a", 1)).toBe("STORED")
    })
  )
})
