/** Each kind of write, through each library on each driver. The layer never polls. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Fiber, Latch } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import { serverLayer } from "../../outbox/support.ts"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { install, kinds, outcomeOf, rename } from "./kinds.ts"
import {
  drivers,
  exec,
  fill,
  isCached,
  pairs,
  promised,
  secondPool,
  setUps,
  startIdle,
  unawaited,
  withCache
} from "./support.ts"

const prepared = (connect, setUp = secondPool) =>
  Effect.gen(function* () {
    const raw = yield* connect
    yield* install(raw)
    const driver = Outbox.driver(raw)
    yield* startIdle({ driver: yield* setUp(raw) })
    return { raw, driver }
  })

const neighbours = [
  [],
  ["select * from items"],
  ["set local lock_timeout = 0"],
  ["update owners set id = 0 where false"]
]

/** Texts in which a write of item 1 has each kind of statement before and after it. */
const texts = neighbours.flatMap((before) => neighbours.map((after) => [...before, rename(1), ...after].join("; ")))

describe.skipIf(!Postgres.isInstalled)("Outbox.driver", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    for (const [name, connect] of Object.entries(drivers)) {
      it.effect(`${name}: a text of several statements has invalidated when it returns, wherever its write is`, () =>
        withCache(() =>
          Effect.gen(function* () {
            const { driver } = yield* prepared(connect)
            // The pool of postgres.js refuses a transaction that begins by a statement.
            const inTransactions = name === "postgres.js" ? [] : texts.slice(0, neighbours.length)
            for (const text of [...texts, ...inTransactions.map((text) => `begin; ${text}; commit; select 1`)]) {
              yield* fill(1)
              assert.isTrue(yield* isCached(1))
              yield* promised(() => exec(driver, text))
              assert.isFalse(yield* isCached(1), text)
            }
          })
        )
      )
    }

    for (const { connect, name, use } of pairs) {
      it.effect(`${name}: a write has invalidated when it returns, and gives what it gives without the hook`, () =>
        withCache((log, ofSharing) =>
          Effect.gen(function* () {
            const { driver, raw } = yield* prepared(connect)
            const [hooked, plain] = [use(driver), use(raw)]
            for (const [at, [kind, changes, run]] of kinds.entries()) {
              const id = at + 1
              yield* fill(id, 20)
              const outcome = yield* outcomeOf(() => run(hooked, id))
              assert.deepStrictEqual([yield* isCached(id), yield* isCached(20)], [!changes, true], kind)
              assert.strictEqual("value" in outcome, changes, `${kind}: ${JSON.stringify(outcome)}`)
              assert.deepStrictEqual(outcome, yield* outcomeOf(() => run(plain, id)), kind)
              yield* Outbox.awaitApplied
            }
            // Every warning is in question here: the set-up that the guide teaches gives none.
            assert.deepStrictEqual([log, ofSharing], [[], []])
          })
        )
      )

      for (const [how, setUp] of Object.entries(setUps).slice(name.endsWith("PGlite") ? 1 : 0))
        it.effect(
          `${name}, with ${how}: reads do not wait, writers that fill the pool do, and so does one whose caller hangs up`,
          () =>
            withCache((log) =>
              Effect.gen(function* () {
                const { driver, raw } = yield* prepared(connect, setUp)
                const db = use(driver)

                // Any wait would apply this record.
                yield* fill(1)
                yield* promised(() => exec(raw, rename(1)))
                yield* promised(async () => {
                  await db.run("select * from items")
                  await db.transaction(async (tx) => {
                    await tx.run("set local statement_timeout = 60000")
                    await tx.run("select set_config('app.tenant', '7', true)")
                    await tx.transaction((inner) => inner.run("with a as (select 1) select * from a, items"))
                  })
                })
                assert.isTrue(yield* isCached(1))

                const ids = [2, 3, 4, 5, 6, 7, 8, 9]
                yield* fill(...ids)
                const write = (id: number) =>
                  Effect.andThen(
                    promised(() => db.transaction((tx) => tx.run(rename(id)))),
                    isCached(id)
                  )
                // Transactions that begin by a statement cannot share one connection.
                const concurrency = /Client of pg|Kysely on PGlite/.test(name) ? 1 : "unbounded"
                assert.notInclude(yield* Effect.forEach(ids, write, { concurrency }), true)

                yield* fill(10)
                const hasWritten = yield* Latch.make()
                let commit = () => {}
                const mayCommit = new Promise<void>((resolve) => {
                  commit = resolve
                })
                const caller = yield* Effect.forkChild(
                  promised(() =>
                    db.transaction(async (tx) => {
                      await tx.run(rename(10))
                      Effect.runSync(hasWritten.open)
                      await mayCommit
                    })
                  )
                )
                yield* Effect.andThen(hasWritten.await, Effect.andThen(Fiber.interrupt(caller), Fiber.await(caller)))
                commit()
                yield* until(Effect.map(isCached(10), (is) => !is))
                yield* Outbox.awaitApplied
                assert.isEmpty(unawaited(log))
              })
            )
        )
    }
  })
})
