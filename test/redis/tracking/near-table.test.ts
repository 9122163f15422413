/** The rows of the table in `test/near/table.test.ts` that need Redis. */
import { describe } from "@effect/vitest"
import { Effect, Option } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { table, without } from "../../cache/table-driven/table.ts"
import { nearCacheOn } from "../../near/processes.ts"
import { distinct, writers } from "../../near/writers.ts"
import { inProcess } from "../../support/clusters.ts"
import { recorder } from "../../support/recorder.ts"
import * as TestClock from "../../support/TestClock.ts"
import { until } from "../../support/until.ts"
import { ownPrefix } from "../observed.ts"
import { isInstalled } from "../programs.ts"
import { call, freePort, start } from "../servers.ts"
import { shared } from "../shared.ts"

const rule = table(writers, recorder().layer)

/** A reader whose near cache Redis tells of writes, and a writer without a near cache. */
const twoProcesses = Effect.fnUntraced(function* (port: number) {
  const url = `redis://127.0.0.1:${port}`
  const options = { url, prefix: ownPrefix(), attemptTimeout: "1 hour", deadline: "1 hour" } as const
  const writer = inProcess(yield* Redis.make(options))
  const { run: reader, stats } = yield* nearCacheOn(yield* Redis.make(options), {
    invalidations: Redis.invalidations(options)
  })
  const marker = reader(GhostDB.get("marker"))
  const holds = Effect.map(Effect.all([marker, stats, marker, stats]), ([, one, , two]) => two.hits > one.hits)
  // Redis reports writes in their order, so the reader has heard of all earlier ones when it sees the marker.
  const heard = Effect.all([marker, writer(GhostDB.put("marker", 1)), until(Effect.map(marker, Option.isSome))])
  return { reader, writer, holds, heard }
})

describe.skipIf(!isInstalled)("a near cache on Redis", () => {
  const ways = [...distinct, "put", "expire with keepStale", "clear of KeyValueStore"] as const

  rule(
    "a value or an absence that is held ends with another process's write",
    { ways, gives: ["old", "ended"] },
    (way) =>
      Effect.gen(function* () {
        const [port = 0] = yield* shared("server")
        const { heard, holds, reader, writer } = yield* twoProcesses(port)
        const before = yield* Effect.andThen(Effect.all([writer(way.fill), until(holds)]), reader(way.state))
        yield* Effect.all([writer(way.write), heard])
        return [before, yield* reader(way.state)]
      })
  )

  rule(
    "it ends with a write during an outage of the channel",
    { ways: without(distinct, "plain deleteMany", "plain flush", "clear", "a load"), gives: ["old", "ended"] },
    (way) =>
      Effect.gen(function* () {
        const server = yield* Effect.flatMap(freePort, start)
        const { holds, reader, writer } = yield* twoProcesses(server.port)
        const before = yield* Effect.andThen(Effect.all([writer(way.fill), until(holds)]), reader(way.state))
        // The channel's next connection is refused tracking until the write is over.
        yield* call(server, "ACL", "SETUSER", "default", "-client|tracking")
        yield* until(Effect.map(call(server, "CLIENT", "KILL", "TYPE", "pubsub"), (killed) => Number(killed) > 0))
        yield* Effect.all([until(Effect.map(holds, (holds) => !holds)), reader(way.state), writer(way.write)])
        yield* call(server, "ACL", "SETUSER", "default", "+client|tracking")
        yield* until(Effect.andThen(TestClock.adjust("4 seconds"), holds))
        return [before, yield* reader(way.state)]
      })
  )
})
