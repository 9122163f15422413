/** Local queries on Redis, which reports no removal of a key that it lacks. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { localContract, withQuery } from "../../near/local/local.contract.ts"
import { write } from "../../near/local/todos.ts"
import { nearCacheOn } from "../../near/processes.ts"
import { inProcess } from "../../support/clusters.ts"
import * as TestClock from "../../support/TestClock.ts"
import { poll } from "../../support/until.ts"
import { isInstalled } from "../programs.ts"
import { call, freePort, keysOf, masters, start, urlOf } from "../servers.ts"
import { patient } from "../troubles.ts"

const processesOn = Effect.fnUntraced(function* (options: Redis.RedisOptions) {
  const client = Redis.make({ ...options, ...patient })
  const [writer, near] = [inProcess(yield* client), yield* nearCacheOn(yield* client, { consistent: true })]
  yield* writer(GhostDB.put("probe", 1))
  yield* poll(Effect.andThen(near.run(GhostDB.get("probe")), near.stats), ({ hits }) => hits > 0)
  yield* writer(GhostDB.delete("probe"))
  return { near, writer }
})

const processes = Effect.gen(function* () {
  const server = yield* Effect.flatMap(freePort, start)
  return { server, ...(yield* processesOn({ url: urlOf(server) })) }
})

describe.skipIf(!isInstalled)("a local query on Redis", () => {
  localContract(processes)

  it.effect("stores only the marker, and reads it once a second so that it is not evicted as idle", () =>
    Effect.gen(function* () {
      const { near, read, server } = yield* withQuery(processes)
      yield* read(1)
      expect(yield* keysOf(server)).toEqual(["ghostdb:\u0001tag:outbox-local"])
      yield* call(server, "config", "resetstat")
      const commands = Effect.andThen(near.run(GhostDB.awaitIdle), call(server, "info", "commandstats"))
      yield* Effect.forEach([1, 2, 3], read)
      expect(yield* commands).not.toMatch(/cmdstat_(m?get|set|eval)/)
      for (let step = 0; step < 4; step++) yield* Effect.all([TestClock.adjust(300), read(1), read(1)])
      expect(yield* commands).toMatch(/cmdstat_m?get:calls=1,/)
    })
  )

  it.effect("hears of an expiry that a full server without scripts turns into a removal", () =>
    Effect.gen(function* () {
      const { read, server, writer } = yield* withQuery(processes)
      expect(yield* Effect.all([read(1), read(1)])).toEqual([1, 1])
      yield* call(server, "acl", "setuser", "default", "-@scripting")
      yield* call(server, "config", "set", "maxmemory", "1")
      yield* Effect.flip(writer(write(1)))
      expect(yield* read(1)).toBe(2)
      yield* call(server, "config", "set", "maxmemory", "0")
      yield* writer(write(1))
    })
  )

  it.effect("takes the shared path on a Cluster", () =>
    Effect.gen(function* () {
      const cluster = yield* masters([16_383])
      const { read, writer } = yield* withQuery(processesOn(cluster.options))
      expect(yield* Effect.all([read(1), read(1)])).toEqual([1, 1])
      expect(Option.isSome(yield* writer(GhostDB.get("todos:1")))).toBe(true)
    })
  )
})
