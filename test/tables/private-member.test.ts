/** The outbox closes a silent connection through a private member of `@effect/sql-pg`, and must do without it. */
import { SqlClient } from "@effect/sql"
import { assert, describe, layer } from "@effect/vitest"
import { Effect } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import { startIdle } from "../outbox/drivers/support.js"
import * as SilentProxy from "../outbox/SilentProxy.js"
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
  users
} from "../outbox/support.js"
import { withLimits } from "../outbox/timeLimits.js"
import * as Postgres from "../support/postgres.js"
import { recorder } from "../support/recorder.js"

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a driver whose connections cannot be closed", (it) => {
    it.effect("gets a warning, and its silent connection reaches no query of the user", () =>
      Effect.gen(function* () {
        const proxy = yield* SilentProxy.before(yield* Server)
        const on = yield* session(proxy.server, { maxConnections: 4 })
        const reserve = Effect.map(on.sql.reserve, (connection) => ({
          executeUnprepared: (text: string, parameters: ReadonlyArray<unknown>) =>
            connection.executeUnprepared(text, parameters, undefined)
        }))
        const { layer, lines } = recorder()
        const has = (part: string) => lines.some(({ text }) => text.includes(part))
        yield* Effect.all([run(Outbox.migration([ofUsers()])), fill(users, [1])])
        yield* startIdle({}, [ofUsers()]).pipe(
          Effect.provideService(SqlClient.SqlClient, { ...on.sql, reserve } as never),
          Effect.provide(layer)
        )
        assert.isTrue(has("cannot close the connections"))
        proxy.silence()
        proxy.admit()
        yield* run("insert into users values (1)")
        yield* withLimits({ query: 100 }, Effect.flip(Outbox.awaitApplied))
        assert.isTrue(has("has not answered"))
        yield* Effect.zipRight(Outbox.awaitApplied, isRemoved(1))
        const reads = Effect.replicateEffect(on(count("true", "users")), 4, { concurrency: "unbounded" })
        assert.deepStrictEqual(yield* reads, [1, 1, 1, 1])
      }).pipe(isolated())
    )
  })
)
