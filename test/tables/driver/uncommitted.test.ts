/** Loads in and beside transactions that the application runs by itself on a wrapped driver. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.
import { assert, describe, layer } from "@effect/vitest"
import { Clock, Duration, Effect, Layer, Schema } from "effect"
import { GhostDB, GhostDBTest, NearCache, Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { serverLayer } from "../../outbox/support.ts"
import * as Clocks from "../../support/Clocks.ts"
import * as Postgres from "../../support/postgres.ts"
import { rename } from "./kinds.ts"
import { ignore, isCached, items, names, pairs, promised } from "./support.ts"
import {
  begin,
  gate,
  load,
  pair,
  paused,
  pools,
  readers,
  rolledBack,
  select,
  tracked,
  waiters,
  withService
} from "./untracked.ts"

const [onPg, onPostgresJs] = [pair("promises on a Pool of pg"), pair("templates on postgres.js")]

/** A read that has left its transaction, although its load uses that. Only such a read stores what it has loaded there. */
const leaving =
  ({ run }) =>
  (tx, id) =>
    run(Transactions.outside(names.getOrElse(id, load(tx, id))))

/** Whether a load through the pool is stored at once, if `meanwhile` runs during it. */
const isStoredBeside = async (service, id, meanwhile) => {
  const finish = await paused(service, service.db, id)
  await meanwhile()
  await finish()
  return service.run(isCached(id))
}

/**
 * Runs a test with a local query of an item's name. `renameAndRead` is the body of a transaction that writes one item,
 * and then reads another, or the same, through the query and `Transactions.outside`.
 */
const withLocalQuery = (test) =>
  withService(
    onPg,
    ({ db, run, settled }) => {
      const options = { args: Schema.Number, schema: Schema.String, ttl: "1 hour", local: true }
      const query = (f) => Outbox.query("local", f, { ...options, reads: (id) => [items.where({ id })] })
      const cached = (id) => settled(query(() => Effect.succeed("a miss"))(id))
      const renameAndRead = (written, id) => (tx) =>
        tx.run(rename(written)).then(() => run(Transactions.outside(query(() => load(tx, id))(id))))
      return test({ cached, db, renameAndRead })
    },
    Layer.provide(NearCache.layer({ capacity: 100, consistent: true }), GhostDBTest)
  )

describe.skipIf(!Postgres.isInstalled)("uncommitted rows on a wrapped driver", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    it.effect("reach a local query's memory only once they are committed", () =>
      withLocalQuery(async ({ cached, db, renameAndRead }) => {
        assert.strictEqual(await rolledBack(db, renameAndRead(1, 1)), "new")
        assert.strictEqual(await cached(1), "a miss")
        assert.strictEqual(await db.transaction(renameAndRead(1, 2)), "old")
        assert.strictEqual(await cached(2), "old")
        await db.transaction(renameAndRead(1, 1))
        assert.strictEqual(await cached(1), "a miss")
      })
    )

    it.effect("leave no old value in a local query's memory if its row is written while it awaits the commit", () =>
      withLocalQuery(async ({ cached, db, renameAndRead }) => {
        await db.transaction(async (tx) => {
          for (const id of [2, 3]) assert.strictEqual(await renameAndRead(1, id)(tx), "old")
          await db.run(rename(3))
        })
        assert.deepStrictEqual([await cached(2), await cached(3)], ["old", "a miss"])
      })
    )

    for (const one of pairs) {
      it.effect(`are not cached after the rollback of a transaction or a savepoint: ${one.name}`, () =>
        withService(one, async (service) => {
          const { db, read } = service
          const ownWrite = (id) => (tx) => tx.run(rename(id)).then(() => read(tx, id))
          const lateLoad = (id) => (tx) => tx.run(rename(id)).then(() => paused(service, tx, id))
          const inside = [
            await rolledBack(db, ownWrite(1)),
            await db.transaction((tx) => rolledBack(tx, ownWrite(2))),
            await (await rolledBack(db, lateLoad(3)))(),
            await (await db.transaction((tx) => rolledBack(tx, lateLoad(4))))()
          ]
          assert.deepStrictEqual(inside, ["new", "new", "new", "new"])
          await service.run(GhostDB.awaitIdle)
          for (const id of [1, 2, 3, 4]) assert.strictEqual(await read(db, id), "old", `item ${id}`)
        })
      )
    }

    for (const one of [onPg, onPostgresJs, pair("templates on PGlite")]) {
      it.effect(`are not cached by a load that outlasts a commit without effect: ${one.name}`, () =>
        withService(one, async (service) => {
          for (const spoiler of ["select 1 / 0", "update items set owner = 404 where id = 9"]) {
            let finish: () => Promise<string>
            const body = async (tx) => {
              await tx.run(rename(1))
              finish = await paused(service, tx, 1)
              await tx.run(spoiler).catch(ignore)
            }
            await service.db.transaction(body).catch(ignore)
            assert.strictEqual(await finish(), "new")
            assert.isFalse(await service.settled(isCached(1)), spoiler)
          }
        })
      )
    }

    it.effect("are not cached by a load that outlasts PGlite's own rollback", () =>
      withService(pair("templates on PGlite"), async (service) => {
        const finish = await service.driver.transaction(async (tx) => {
          await tx.query(rename(1))
          const finish = await paused(service, { run: async (text) => (await tx.query(text)).rows }, 1)
          await tx.rollback()
          return finish
        })
        assert.deepStrictEqual([await finish(), await service.settled(isCached(1))], ["new", false])
      })
    )

    for (const [name, reader] of Object.entries(readers)) {
      it.effect(`are not cached by ${name}`, () =>
        withService(onPg, async ({ db, run, settled }) => {
          const inside = await rolledBack(db, (tx) => tx.run(rename(1)).then(() => run(reader(load(tx, 1)))))
          assert.deepStrictEqual([inside, await settled(reader(load(db, 1)))], ["new", "old"])
        })
      )
    }

    it.effect("are not cached by a load that declares no table, or if neither statement names the table", () =>
      withService(onPg, async ({ db, read, run, settled }) => {
        await db.run("create view stock as select * from items")
        await db.run("create view shelf as select * from items")
        const undeclared = (tx) =>
          run(
            names.getOrElse(
              1,
              promised(async () => (await tx.run(select(1)))[0].name)
            )
          )
        const inside = [
          await rolledBack(db, (tx) => tx.run(rename(1)).then(() => undeclared(tx))),
          await rolledBack(db, (tx) =>
            tx.run("update stock set name = 'new'").then(() => read(tx, 2, "select name from shelf where id = 2"))
          )
        ]
        assert.deepStrictEqual(inside, ["new", "new"])
        assert.deepStrictEqual([await settled(isCached(1)), await settled(isCached(2))], [false, false])
      })
    )

    it.effect(
      "are not cached by a load that is older than their transaction, or that a helper's body does not start",
      () =>
        withService(onPg, async ({ db, read, run, settled }) => {
          const [started, begun] = [gate(), gate()]
          const waiting = promised(() => {
            started.open()
            return begun.opened
          })
          const early = run(
            names.getOrElse(
              1,
              Effect.flatMap(waiting, ({ tx }) => load(tx, 1))
            )
          )
          await started.opened
          const first = await rolledBack(db, async (tx) => {
            await tx.run(rename(1))
            begun.open({ tx })
            return early
          })
          const helper = (body) => run(Transactions.fromCallback(db.transaction)((tx) => promised(() => body(tx))))
          let second: string
          await helper(async (tx) => {
            await tx.run(rename(2))
            second = await read(tx, 2)
            throw new Error("refused")
          }).catch(ignore)
          assert.deepStrictEqual([first, second], ["new", "new"])
          assert.deepStrictEqual([await settled(isCached(1)), await settled(isCached(2))], [false, false])
        })
    )

    it.effect("are not cached if a view reads them, a function writes them, or the load itself does", () =>
      withService(onPg, async ({ db, read, settled }) => {
        await db.run("create view things as select * from items")
        await db.run(`create function touch() returns void language sql as $$${rename(2)}$$`)
        const cases = [
          [1, `UPDATE ONLY "public"."items" set name = 'new'`, "select name from things where id = 1"],
          [2, "select touch()", select(2)],
          [3, "select 1", rename(3)]
        ]
        for (const [id, first, query] of cases) {
          const inside = await rolledBack(db, (tx) => tx.run(first).then(() => read(tx, id, query)))
          assert.deepStrictEqual([inside, await settled(isCached(id))], ["new", false], query)
        }
      })
    )

    it.effect("are not given to a caller who waits for the load", () =>
      withService(onPg, (service) =>
        rolledBack(service.db, async (tx) => {
          await tx.run(rename(1))
          const outside = { run: (effect) => service.run(Transactions.outside(effect)) }
          const finish = await paused(outside, tx, 1)
          const [other] = await waiters(outside, [names.getOrElse(1, load(service.db, 1))])
          assert.deepStrictEqual([await finish(), await other], ["new", "old"])
        })
      )
    )

    it.effect("are not cached if a helper begins its own transaction at the same time", () =>
      withService(pair("Kysely on a Pool of pg"), async ({ db, read, run, settled }) => {
        const [turn, begun, done] = [gate(), gate(), gate()]
        const helper = Transactions.fromCallback((body) => turn.opened.then(() => db.transaction(body)))
        const ended = run(
          helper(() =>
            Effect.andThen(
              Effect.sync(begun.open),
              promised(() => done.opened)
            )
          )
        )
        await rolledBack(db, async (tx) => {
          turn.open()
          await begun.opened
          await tx.run(rename(1))
          await read(tx, 1)
        })
        done.open()
        await ended
        assert.isFalse(await settled(isCached(1)))
      })
    )

    it.effect("are not cached by refresh", () =>
      withService(onPg, async ({ db, run, settled }) => {
        const inside = await rolledBack(db, (tx) => tx.run(rename(1)).then(() => run(names.refresh(1, load(tx, 1)))))
        assert.deepStrictEqual([inside, await settled(isCached(1))], ["new", false])
      })
    )

    for (const one of [onPg, onPostgresJs]) {
      it.effect(`delay an entry until the commit, and no write gets lost meanwhile: ${one.name}`, () =>
        withService(one, async ({ db, run, settled }) => {
          const [cached, read] = [Transactions.outside(Effect.forEach([1, 2, 3, 4], isCached)), leaving({ run })]
          const before = await db.transaction(async (tx) => {
            await tx.run(rename(1))
            for (const id of [1, 2, 3, 4]) await read(tx, id)
            await tx.run("update items set name = 'newer' where id = 1")
            await db.run(rename(2))
            await run(names.delete(3))
            return run(cached)
          })
          assert.notInclude(before, true)
          assert.deepStrictEqual(await settled(cached), [false, false, false, true])
        })
      )
    }

    it.effect("delay an entry that its caller cannot change", () =>
      withService(onPg, async ({ db, run, settled }) => {
        for (const [name, schema] of Object.entries({ typed: Schema.Array(Schema.String), any: Schema.Unknown })) {
          const lists = GhostDB.store(name, schema, { ttl: "1 hour" })
          await db.transaction(async (tx) => {
            await tx.run(rename(9))
            const loaded = ["loaded"]
            const given = await run(Transactions.outside(lists.getOrElse("key", Effect.as(load(tx, 1), loaded))))
            for (const list of [loaded, given]) Reflect.set(list, 0, "changed")
          })
          assert.deepStrictEqual(await settled(lists.getOrElse("key", Effect.succeed([]))), ["loaded"], name)
        }
      })
    )

    it.effect("delay an entry for five seconds at most", () =>
      withService(onPg, async ({ db, run, settled }) => {
        const sleep = (time) => (Duration.toMillis(time) === 5000 ? Effect.void : Effect.never)
        const clock = Clocks.make({ wall: Date.now, monotonic: process.hrtime.bigint, sleep })
        await db.transaction(async (tx) => {
          await tx.run(rename(9))
          await run(Effect.provideService(Transactions.outside(names.getOrElse(1, load(tx, 1))), Clock.Clock, clock))
          await run(GhostDB.awaitIdle)
        })
        assert.isFalse(await settled(isCached(1)))
      })
    )

    for (const one of tracked) {
      it.effect(`cost no entry in a tracked transaction: ${one.name}`, () =>
        withService(one, async (service) => {
          const tx = await begin(one.track(service))
          const isStored = await isStoredBeside(service, 1, () => tx.run(rename(9)).then(() => tx.run(select(9))))
          await tx.commit()
          assert.isTrue(isStored)
        })
      )
    }

    for (const one of [onPg, onPostgresJs]) {
      it.effect(`cost no entry of a load that cannot have got a rolled-back row: ${one.name}`, () =>
        withService(one, async (service) => {
          const { db, read, run } = service
          const tx = await begin(db.transaction)
          const ownTransaction = {
            run: (text) => db.transaction((own) => own.run(rename(10)).then(() => own.run(text)))
          }
          const stored = {
            sameTable: await isStoredBeside(service, 2, () => tx.inBody(rename(9)).then(() => tx.inBody(select(9)))),
            committed: await isStoredBeside(service, 5, () => tx.run(select(9)).then(tx.commit)),
            begunLater: await isStoredBeside(service, 6, () => rolledBack(db, (later) => later.run(rename(9)))),
            begunByTheLoad: await read(ownTransaction, 7).then(() => run(isCached(7)))
          }
          for (const [name, isStored] of Object.entries(stored)) assert.isTrue(isStored, name)
        })
      )
    }

    for (const one of pairs) {
      it.effect(`make an audit warn once, and only of a transaction around the load: ${one.name}`, () =>
        withService(
          one,
          async ({ db, log, read, run }) => {
            const warnings = () => log.filter((line) => line.includes("not tracked"))
            await read({ run: (text) => db.transaction((tx) => tx.run(text)) }, 1)
            await run(Transactions.fromCallback(db.transaction)((tx) => names.getOrElse(2, load(tx, 2))))
            if (pools.includes(one)) await db.transaction(() => read(db, 3))
            assert.deepStrictEqual(warnings(), [])
            for (const id of [4, 5]) await db.transaction((tx) => leaving({ run })(tx, id))
            assert.lengthOf(warnings(), 1)
            assert.match(warnings()[0], /store "item".*Transactions\.drizzle/)
          },
          GhostDB.audited(GhostDBTest)
        )
      )
    }
  })
})
