/** The tag versions that loads leave on Redis. `test/cache/table-driven/leftovers.test.ts` has every way to read. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { inProcess } from "../support/clusters.ts"
import { isInstalled } from "./programs.ts"
import { freePort, start, urlOf } from "./servers.ts"

const scene = Effect.gen(function* () {
  const server = yield* Effect.flatMap(freePort, start)
  const process = Effect.map(
    Redis.make({ url: urlOf(server), attemptTimeout: "1 minute", deadline: "1 minute" }),
    (db) =>
      <A, E>(read: Effect.Effect<A, E, GhostDB>) =>
        inProcess(db)(Effect.all([Effect.exit(read), GhostDB.awaitIdle]))
  )
  /** For how many minutes each tag version stays. */
  const minutes = Effect.promise(async () => {
    const seconds = await Promise.all((await server.client.keys("*tag*")).map((key) => server.client.ttl(key)))
    return seconds.map((left) => (left < 0 ? Infinity : Math.round(left / 60)))
  })
  return { server, minutes, here: yield* process, there: yield* process }
})

const usersFor = (ttl: "1 day" | -1) =>
  GhostDB.store("user", Schema.String, { ttl, tags: (_, id) => [`user:${id}`], readTimeout: "1 minute" })

describe.skipIf(!isInstalled)("on Redis", () => {
  for (const [ttl, whole] of [
    ["1 day", 3 * 24 * 60],
    [-1, 30 * 24 * 60]
  ] as const) {
    const users = usersFor(ttl)

    it.live(`with the TTL ${ttl}, a missing row's version stays ten minutes, until the row exists`, () =>
      Effect.gen(function* () {
        const { here, minutes, there } = yield* scene
        yield* here(users.getOrElse("7", Effect.fail("NotFound")))
        expect(yield* minutes).toEqual([expect.closeTo(10, -1)])
        yield* there(users.getOrElse("7", Effect.succeed("Ann")))
        expect(yield* minutes).toEqual([expect.closeTo(whole, -1)])
      })
    )
  }

  it.live("the version of a row that exists is written once, however often its process loads it", () =>
    Effect.gen(function* () {
      const [{ here, minutes, server }, users] = [yield* scene, usersFor("1 day")]
      const load = here(users.getOrElse("7", Effect.succeed("Ann")))
      const version = Effect.promise(async () => server.client.get((await server.client.keys("*tag*"))[0]!))
      const first = yield* Effect.andThen(load, version)
      yield* Effect.all([here(users.delete("7")), load])
      expect([yield* version, yield* minutes]).toEqual([first, [expect.closeTo(3 * 24 * 60, -1)]])
      // A renewal would have removed this member.
      expect(first).toContain('"new":true')
    })
  )
})
