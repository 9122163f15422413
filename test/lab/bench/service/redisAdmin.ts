/** The benchmark's own connection to a contender's Redis, which it uses between turns. */
import { Effect } from "effect"
import { Redis } from "ioredis"
import { host } from "../calls/Place.ts"

export const redisAdmin = Effect.fnUntraced(function* (port: number) {
  const redis = yield* Effect.acquireRelease(
    Effect.sync(() => new Redis({ host, port })),
    (redis) => Effect.sync(() => redis.disconnect())
  )
  const counters = Effect.promise(async () => {
    const text = await redis.info("stats")
    const of = (name: string) => Number(new RegExp(`^${name}:(\\d+)`, "m").exec(text)?.[1])
    return { commands: of("total_commands_processed"), keys: of("keyspace_hits") + of("keyspace_misses") }
  })
  return {
    /** Starts to count the commands that Redis runs and the keys that it reads, also in scripts, without this `INFO`. */
    meter: Effect.map(counters, (before) =>
      Effect.map(counters, (after) => ({
        commands: after.commands - before.commands - 1,
        keys: after.keys - before.keys
      }))
    )
  }
})
