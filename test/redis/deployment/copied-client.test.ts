/** What a program has set on its own client of `ioredis` does not weaken the copy that the cache uses. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Option } from "effect"
import * as RedisClient from "effect-ghostdb/Redis"
import { Cluster, Redis, SentinelConnector } from "ioredis"
import { recorder } from "../../support/recorder.ts"
import { poll } from "../../support/until.ts"
import { isInstalled } from "../programs.ts"
import { call, freePort, masters, restart, start } from "../servers.ts"

const host = "127.0.0.1"
const patient = { attemptTimeout: "30 seconds", deadline: "1 minute" } as const

describe.skipIf(!isInstalled)("the copy of a client", () => {
  it.live("waits longer than that one's commandTimeout", () =>
    Effect.gen(function* () {
      const { client, port } = yield* start(yield* freePort)
      const own = new Redis({ host, port, lazyConnect: true, commandTimeout: 50 })
      const db = yield* RedisClient.make({ client: own, ...patient })
      yield* db.put("a", 1)
      yield* Effect.promise(() => client.call("client", "pause", "300"))
      // An add that was sent again would find its own entry.
      expect(yield* db.add("b", 1)).toBe("STORED")
    })
  )

  it.live("is refused after that one's select, with a remedy that keeps the entries", () =>
    Effect.gen(function* () {
      const { client } = yield* start(yield* freePort)
      yield* (yield* RedisClient.make({ client, ...patient })).put("a", 1)
      yield* Effect.promise(() => client.select(3))
      expect(String(yield* Effect.exit(RedisClient.make({ client })))).toMatch(
        /select\(3\).* pass client.duplicate\(\)/
      )
      const kept = yield* RedisClient.make({ client: client.duplicate({ lazyConnect: true }), ...patient })
      expect(yield* kept.get("a")).toMatchObject({ value: 1 })
    })
  )

  it.live("has that one's connectionName, also where a password is needed", () =>
    Effect.gen(function* () {
      const server = yield* start(yield* freePort)
      yield* call(server, "config", "SET", "requirepass", "pw")
      const client = new Redis({ port: server.port, password: "pw", connectionName: "shop", lazyConnect: true })
      yield* (yield* RedisClient.make({ client, ...patient })).put("a", 1)
      expect(yield* call(server, "client", "LIST")).toContain("name=shop")
    })
  )

  it.live("stops that one's connector when it gives up an attempt", () =>
    Effect.gen(function* () {
      let [attempts, running] = [0, 0]
      class Connector extends SentinelConnector {
        override connect(emit: (type: string, error: Error) => void) {
          attempts++
          running++
          return super.connect(emit).finally(() => running--)
        }
      }
      const options: object = { sentinels: [{ host, port: yield* freePort }], name: "main", Connector }
      const made = RedisClient.make({ client: new Redis({ ...options, lazyConnect: true }) })
      yield* Effect.scoped(
        Effect.andThen(
          made,
          poll(Effect.void, () => attempts > 2)
        )
      )
      yield* poll(Effect.void, () => running === 0)
    }).pipe(Effect.provide(recorder().layer))
  )

  it.live("connects to a Cluster again, though that one gives up", () =>
    Effect.gen(function* () {
      const [server] = (yield* masters([16383])).servers
      const client = new Cluster([{ host, port: server!.port }], {
        lazyConnect: true,
        clusterRetryStrategy: () => null
      })
      const db = yield* RedisClient.make({ client, ...patient })
      yield* db.put("a", 1)
      const ended = yield* Effect.forkChild(
        Effect.callback<void>((resume) => void server!.child.once("exit", () => resume(Effect.void)))
      )
      yield* Effect.yieldNow
      server!.child.kill("SIGKILL")
      yield* Fiber.join(ended)
      yield* restart(server!)
      expect(yield* db.get("a")).toEqual(Option.none())
    }).pipe(Effect.provide(recorder().layer))
  )
})
