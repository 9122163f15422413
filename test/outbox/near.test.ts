/** A request in `NearCache.together` reads its own SQL writes, even if another process has applied their records. */

import { assert, describe, layer } from "@effect/vitest"
import { Clock, Effect, Option } from "effect"
import { SqlClient } from "effect/sql"
import { NearCache } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as ReadGroups from "../../src/core/backend/ReadGroups.ts"
import { twoProcesses } from "../near/confirming.ts"
import * as Clocks from "../support/Clocks.ts"
import * as Postgres from "../support/postgres.ts"
import {
  drained,
  inTransaction,
  isolated,
  ofUsers,
  run,
  serverLayer,
  start,
  startIdle,
  track,
  users,
  withSingleWrites
} from "./support.ts"

const insert = run("insert into users (id) values (1)")

const writes = {
  "a write that it awaits": Effect.all([insert, drained, Outbox.awaitApplied]),
  "a single write": withSingleWrites(insert),
  "a transaction": Effect.andThen(track, inTransaction(insert))
}

describe.skipIf(!Postgres.isInstalled)("a request behind a consistent near cache sees", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    for (const [name, write] of Object.entries(writes)) {
      it.effect(name, () =>
        Effect.gen(function* () {
          const { reader, writer } = yield* twoProcesses()
          // The outbox runs only on the other client, so the near cache hears of its removals from the node alone.
          yield* writer(name === "a write that it awaits" ? start([ofUsers()]) : startIdle([ofUsers()]))
          yield* writer(users.put(1, "old"))
          const read = Effect.map(reader(users.get(1)), Option.getOrNull)
          yield* Effect.all([read, read])
          const [before, , after] = yield* NearCache.together(Effect.all([read, write, read]))
          assert.deepStrictEqual([before, after], ["old", null])
        }).pipe(isolated())
      )
    }

    it.effect("a statement's write only if it is its own, and otherwise keeps its confirmation", () =>
      Effect.gen(function* () {
        yield* startIdle([ofUsers()])
        const sql = yield* withSingleWrites(Effect.map(SqlClient.SqlClient, (sql) => sql))
        const stopped = Clocks.make({ wall: Date.now, monotonic: () => 0n, sleep: () => Effect.never })
        /** Whether a group begins afresh if a write ends during one of its reads. */
        const restartsAfter = (write: Effect.Effect<unknown, unknown>) =>
          Effect.withFiber((fiber) => {
            const since = ReadGroups.sinceOf(fiber)
            return Effect.map(ReadGroups.reading(fiber, write), () => ReadGroups.sinceOf(fiber) !== since)
          }).pipe(NearCache.together, Effect.provideService(Clock.Clock, stopped))
        const apart = (write: Effect.Effect<unknown, unknown>) => Effect.promise(() => Effect.runPromise(write))
        const statement = sql`update users set name = 'new'`
        const writes = [statement, apart(statement), apart(Outbox.awaitApplied)]
        assert.deepStrictEqual(yield* Effect.forEach(writes, restartsAfter), [true, false, true])
      }).pipe(isolated())
    )
  })
})
