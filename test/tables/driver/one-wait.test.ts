/** `Transactions.drizzle` waits for records only where the driver's hook has not applied them. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.

import { assert, describe, layer } from "@effect/vitest"
import { drizzle as onPg } from "drizzle-orm/node-postgres"
import { drizzle as onPGlite } from "drizzle-orm/pglite"
import { drizzle as onPostgresJs } from "drizzle-orm/postgres-js"
import { Effect } from "effect"
import { Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { serverLayer } from "../../outbox/support.ts"
import { addOutbox } from "../../support/outboxes.ts"
import * as Postgres from "../../support/postgres.ts"
import { install, rename } from "./kinds.ts"
import { drivers, exec, fill, isCached, promised, secondPool, startIdle, withCache } from "./support.ts"

const drizzles = { "a Pool of pg": onPg, "a Client of pg": onPg, "postgres.js": onPostgresJs, PGlite: onPGlite }

const running =
  (...texts: ReadonlyArray<string>) =>
  (tx) =>
    Effect.forEach(texts, (text) => promised(() => tx.execute(text)))

/** Counts the waits of a write for a further outbox, which gives up if it has a `reason`. */
const waitsOf = (write, { database, reason } = {}) =>
  Effect.gen(function* () {
    let waits = 0
    const wait = Effect.sync(() => waits++).pipe(Effect.as(reason))
    yield* addOutbox({ database, all: wait })
    yield* write
    return waits
  }).pipe(Effect.scoped)

describe.skipIf(!Postgres.isInstalled)("Transactions.drizzle", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    for (const [name, connect] of Object.entries(drivers)) {
      const on = (client) => Transactions.drizzle(drizzles[name]({ client }))

      it.effect(`${name}: waits once for each outbox, and again if the hook's wait has given up`, () =>
        Effect.gen(function* () {
          const raw = yield* Effect.tap(connect, install)
          const write = on(Outbox.driver(raw))(running(rename(1)))
          assert.strictEqual(yield* waitsOf(write), 1)
          assert.strictEqual(yield* waitsOf(write, { reason: "the cache is down" }), 2)
          assert.strictEqual(yield* waitsOf(on(raw)(running(rename(1)))), 1)
          // The hook waits only for the inner outbox, which shares its driver.
          assert.strictEqual(yield* waitsOf(waitsOf(write, { database: raw })), 1)
        })
      )

      it.effect(`${name}: has invalidated when it returns, also for writes that the hook does not see`, () =>
        withCache(() =>
          Effect.gen(function* () {
            const raw = yield* Effect.tap(connect, install)
            yield* promised(() => exec(raw, `create view renamed as select "Rename"(1)`))
            const transaction = on(Outbox.driver(raw))
            yield* startIdle({ driver: yield* secondPool(raw) })
            const unseen = "select * from renamed"
            const bodies = {
              "a write": running(rename(1)),
              "a savepoint": (tx) => Transactions.drizzle(tx)(running(rename(1))),
              "a view": running(unseen),
              "a view after a commit": running(rename(2), "commit and chain", unseen),
              "a view before a commit": running(unseen, "commit and chain", rename(2))
            }
            for (const [kind, body] of Object.entries(bodies)) {
              yield* fill(1)
              assert.isTrue(yield* isCached(1), kind)
              yield* transaction(body)
              assert.isFalse(yield* isCached(1), kind)
            }
          })
        )
      )
    }
  })
})
