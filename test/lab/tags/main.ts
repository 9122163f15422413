/**
 * Ever new tags on a Redis of 32 MB. It fails on a failed write or an old value.
 *
 * `--policy volatile-lru --tags 10000000` expires that many distinct tags. One in a hundred has an entry, which is loaded
 * before its tag is expired, and read again at once and when the server has evicted most of what it held.
 * `--policy noeviction --minutes 16` sends a hundred tags a second, and also fails unless the memory levels off.
 */
import { parseArgs } from "node:util"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Array as Arr, Console, Effect, Schedule, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { freePort, start } from "../../redis/servers.ts"

const { values: args } = parseArgs({
  options: {
    policy: { type: "string", default: "volatile-lru" },
    tags: { type: "string", default: "10000000" },
    minutes: { type: "string", default: "16" }
  }
})
const evicts = args.policy !== "noeviction"
const batch = evicts ? 1000 : 100
const rounds = evicts ? Number(args.tags) / batch : Number(args.minutes) * 60
/** The server holds about 150,000 versions, so it has evicted some of those from so many rounds ago. */
const lag = 150

const orders = GhostDB.forSchema(Schema.String, {
  prefix: "order:",
  expiry: "exact",
  ttl: evicts ? "1 hour" : "1 minute",
  onOutage: "fail"
})

const idsOf = (round: number) => Arr.makeBy(batch, (at) => `${round * batch + at}`)

const read = (round: number, row: string) =>
  Effect.forEach(
    idsOf(round).filter((_, at) => at % 100 === 0),
    (id) => orders.getOrElse(id, Effect.succeed(row), { tags: [`order:${id}`] }),
    { concurrency: "unbounded" }
  )

/** Reads the invalidated entries without replacing them. That also makes them outlive their versions under LRU. */
const expectNone = (round: number) =>
  Effect.filterOrElse(
    orders.getSomes(idsOf(round).filter((_, at) => at % 100 === 0)),
    ({ size }) => size === 0,
    () => Effect.die(new Error(`an entry of round ${round} is back`))
  )

const program = Effect.gen(function* () {
  const { client, port } = yield* start(yield* freePort, "--maxmemory", "32mb", "--maxmemory-policy", args.policy)
  const info = (name: string) =>
    Effect.promise(async () => Number(new RegExp(`${name}:(\\d+)`).exec(await client.info())?.[1]))
  const megabytes: Array<number> = []
  let round = 0
  const step = Effect.gen(function* () {
    yield* read(round, "old")
    yield* GhostDB.expireTags(idsOf(round).map((id) => `order:${id}`))
    for (const earlier of [round, round - lag, round - 2 * lag]) if (earlier >= 0) yield* expectNone(earlier)
    if (++round % (evicts ? 1000 : 60) !== 0) return
    megabytes.push((yield* info("used_memory")) / 2 ** 20)
    yield* Console.log(
      `${round * batch} tags, ${megabytes.at(-1)?.toFixed(1)} MB, ${yield* info("evicted_keys")} evicted`
    )
  })
  const schedule = Schedule.max([Schedule.fixed(evicts ? 0 : 1000), Schedule.recurs(rounds - 1)])
  const layer = Redis.layer({ url: `redis://127.0.0.1:${port}`, attemptTimeout: "1 minute", deadline: "2 minutes" })
  yield* Effect.provide(Effect.repeat(step, schedule), layer)
  const [before = 0, last = 0] = [megabytes.at(-4), megabytes.at(-1)]
  if (!evicts && last > 1.1 * before) return yield* Effect.die(new Error("the memory has not levelled off"))
  yield* Console.log("no failed write, and no old value")
})

NodeRuntime.runMain(Effect.scoped(program))
