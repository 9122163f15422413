/** The outbox interrupts a query that gets no answer, and relies on `@effect/sql-pg` to close its connection. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import * as SilentProxy from "../../outbox/SilentProxy.ts"
import {
  count,
  fill,
  isolated,
  isRemoved,
  ofUsers,
  run,
  Server,
  serverLayer,
  session,
  startIdle,
  users
} from "../../outbox/support.ts"
import { withLimits } from "../../outbox/timeLimits.ts"
import * as Postgres from "../../support/postgres.ts"
import { recorder } from "../../support/recorder.ts"

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("an SQL client that the outbox shares", (it) => {
    it.effect("gives the outbox's silent connection to no query of the user", () =>
      Effect.gen(function* () {
        const proxy = yield* SilentProxy.before(yield* Server)
        const on = yield* session(proxy.server, { maxConnections: 4 })
        const { layer, lines } = recorder()
        yield* Effect.all([run(Outbox.migration([ofUsers()])), fill(users, [1])])
        yield* Effect.provide(on(startIdle([ofUsers()])), layer)
        proxy.silence()
        proxy.admit()
        yield* run("insert into users values (1)")
        yield* withLimits({ query: 100 }, Effect.flip(Outbox.awaitApplied))
        assert.isTrue(lines.some(({ text }) => text.includes("has not answered")))
        yield* Effect.andThen(Outbox.awaitApplied, isRemoved(1))
        const reads = Effect.replicateEffect(on(count("true", "users")), 4, { concurrency: "unbounded" })
        assert.deepStrictEqual(yield* reads, [1, 1, 1, 1])
      }).pipe(isolated())
    )
  })
)
