/** The rows of the table in `test/cache/table-driven/invalidations.test.ts` that need Redis. */
import { describe } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"
import { invalidators, ofPersistedCache, ofStores } from "../cache/table-driven/invalidators.ts"
import { heldUp } from "../cache/table-driven/scenes.ts"
import { table } from "../cache/table-driven/table.ts"
import { inProcess } from "../support/clusters.ts"
import { pass } from "../support/logged.ts"
import { isInstalled } from "./programs.ts"
import { call, freePort, start } from "./servers.ts"

/** A server of the cell's own, and two processes. No command times out when the test clock jumps. */
const twoProcesses = Effect.gen(function* () {
  const server = yield* Effect.flatMap(freePort, start)
  const connect = Redis.make({ url: `redis://127.0.0.1:${server.port}`, attemptTimeout: "1 hour", deadline: "1 hour" })
  return { server, here: inProcess(yield* connect), there: inProcess(yield* connect) }
})

const rule = table(invalidators, Layer.empty)

describe.skipIf(!isInstalled)("on Redis", () => {
  rule(
    "another process's load that takes three minutes does not undo it",
    {
      ways: [...ofStores, ...ofPersistedCache],
      gives: "ended"
    },
    (way) =>
      Effect.gen(function* () {
        const [{ invalidate, load, state }, { here, there }] = [way(), yield* twoProcesses]
        const { finish } = yield* heldUp((row) => there(load(row)))
        yield* Effect.all([pass(180_000), here(invalidate), finish])
        return yield* here(state)
      })
  )

  rule(
    "it ends the entry on a server that is full and evicts nothing",
    {
      ways: [...ofStores, ...ofPersistedCache],
      gives: "ended"
    },
    (way) =>
      Effect.gen(function* () {
        const [{ fill, invalidate, state }, { here, server, there }] = [way(), yield* twoProcesses]
        yield* Effect.all([here(fill), call(server, "CONFIG", "SET", "maxmemory", "1")])
        yield* Effect.exit(here(invalidate))
        // A retry takes a few round trips on the same connection.
        yield* Effect.all([pass(30), Effect.replicateEffect(here(GhostDB.get("other")), 5)])
        return yield* there(state)
      })
  )
})
