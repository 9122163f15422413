/** A Cluster of Valkey 9 may have several databases. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Option } from "effect"
import * as Redis from "effect-ghostdb/Redis"
import { Cluster } from "ioredis"
import { isValkey9 } from "../programs.ts"
import { masters } from "../servers.ts"
import { nearProcessOf, patient } from "../troubles.ts"

describe.skipIf(!isValkey9)("a database of a Cluster", () => {
  it.live("is the same for a URL and a client of ioredis, and apart from the others", () =>
    Effect.gen(function* () {
      const { port } = (yield* masters([8191, 16383], "--cluster-databases", "4")).servers[0]!
      const client = new Cluster([{ host: "localhost", port }], { redisOptions: { db: 2 } })
      yield* Effect.addFinalizer(() => Effect.sync(() => client.disconnect()))
      const inDatabase = (db: number) => ({ url: `redis://localhost:${port}/${db}`, cluster: true, ...patient })
      const db = yield* Redis.make({ client, ...patient })
      const other = yield* Redis.make(inDatabase(0))
      const near = yield* nearProcessOf(inDatabase(2))
      for (const key of ["{a}", "{b}"]) {
        yield* other.put(key, 0)
        for (const value of [1, 2]) {
          yield* db.put(key, value)
          expect(yield* Effect.promise(() => client.get(`ghostdb:${key}`))).toBe(`${value}`)
          yield* near.holds(key, value)
        }
        expect(yield* db.flush).toBe("FLUSHED")
        expect([yield* db.get(key), yield* other.get(key)]).toEqual([Option.none(), Option.some(0)])
      }
    })
  )
})
