/** Values that are put in a transaction which the application runs by itself on a wrapped driver. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Option, Schema } from "effect"
import { GhostDB, Transactions } from "effect-ghostdb"
import { backendOf } from "../../../src/core/backend/Service.ts"
import { serverLayer } from "../../outbox/support.ts"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { rename } from "./kinds.ts"
import { pairs } from "./support.ts"
import { apart, begin, gate, pair, rolledBack, withService } from "./untracked.ts"

const options = { ttl: "1 hour", readTimeout: "1 minute" }
const rows = GhostDB.store("row", Schema.String, options)
const copies = GhostDB.store("copy", Schema.String, { ...options, transactional: true })
const counters = GhostDB.store("counter", Schema.String, { ...options, transactional: false })
const plain = GhostDB.forSchema(Schema.String, { ...options, prefix: "plain:" })
const plainCopies = GhostDB.forSchema(Schema.String, { ...options, prefix: "copies:", transactional: true })

const read = (store, key = "a") => store.getOrElse(key, Effect.succeed("row"))
const putAll = (value) => Effect.forEach([rows, copies, counters, plain], (store) => store.put("a", value))
const readAll = Effect.forEach([rows, copies, counters, plain], (store) => read(store))

/** Another process can go only by the stored entry. */
const isUnmarked = Effect.flatMap(GhostDB, (db) =>
  Effect.map(
    backendOf(db).get("row:a"),
    (entry) => entry._tag === "Hit" && !JSON.stringify(entry).includes("uncommitted")
  )
)

describe.skipIf(!Postgres.isInstalled)("a put in a plain transaction", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    for (const one of pairs) {
      it.effect(`is served after a commit, and only found after a rollback: ${one.name}`, () =>
        withService(one, async ({ db, run }) => {
          // Kysely's first call takes its connection after an `await`, as these two libraries always do.
          await db.run("select 1")
          const ofUsual = /^Prisma|^Drizzle on a Client/.test(one.name) ? "undone" : "row"
          await rolledBack(db, (tx) => tx.run(rename(1)).then(() => run(putAll("undone"))))
          assert.deepStrictEqual(await run(readAll), [ofUsual, "row", "undone", ofUsual])
          assert.deepStrictEqual(await run(rows.get("a")), Option.some("undone"))

          await db.transaction((tx) => rolledBack(tx, () => run(rows.put("a", "of a savepoint"))))
          assert.strictEqual(await run(read(rows)), ofUsual === "row" ? "row" : "of a savepoint")

          await db.transaction((tx) => tx.run(rename(1)).then(() => run(putAll("put"))))
          assert.deepStrictEqual(await run(readAll), ["put", "put", "put", "put"])
          await run(until(isUnmarked))
        })
      )

      it.effect(`is served after a commit that has undone nothing: ${one.name}`, () =>
        withService(one, async ({ db, run }) => {
          await db.transaction(async (tx) => {
            await tx.run("select '; rollback' as abort -- rollback")
            await run(rows.put("a", "of a transaction"))
          })
          await db.transaction((tx) => tx.transaction(() => run(rows.put("b", "of a savepoint"))))
          assert.deepStrictEqual(await run(Effect.all([read(rows, "a"), read(rows, "b")])), [
            "of a transaction",
            "of a savepoint"
          ])
        })
      )
    }

    it.effect("is not served after the rollback() of postgres.js, which fails no promise", () =>
      withService(pair("templates on postgres.js"), async ({ driver, run }) => {
        // Version 3 has no `rollback` and no nested `begin`, so there a body throws.
        const thrown = new Error("undone")
        const undo = (key) => (tx) =>
          run(rows.put(key, "undone")).then(() => (tx.rollback ? tx.rollback() : Promise.reject(thrown)))
        const expected = (error) => assert.strictEqual(error, thrown)
        await driver.begin(undo("a")).catch(expected)
        await driver.begin((tx) => tx.savepoint(undo("b")).catch(expected))
        await driver.begin((tx) => (tx.rollback ? tx.begin(undo("c")) : tx.savepoint(undo("c"))).catch(expected))
        const values = await run(Effect.forEach(["a", "b", "c"], (key) => read(rows, key)))
        assert.deepStrictEqual(values, ["row", "row", "row"])
      })
    )

    for (const one of [pair("promises on a Pool of pg"), pair("templates on postgres.js")]) {
      it.effect(`is not served after a COMMIT that a deferred constraint fails: ${one.name}`, () =>
        withService(one, async ({ db, run }) => {
          const refused = db.transaction(async (tx) => {
            await tx.run("create table twice (id int unique deferrable initially deferred)")
            await tx.run("insert into twice values (1), (1)")
            await run(rows.put("a", "undone"))
          })
          assert.match(String(await refused.catch((error) => error)), /duplicate key/)
          assert.strictEqual(await run(read(rows)), "row")
        })
      )

      it.effect(`is served only to its own transaction before the end, unless it is put outside: ${one.name}`, () =>
        withService(one, async ({ db, run }) => {
          const [isPut, mayEnd] = [gate(), gate()]
          const request = apart(() =>
            rolledBack(db, async (tx) => {
              await tx.run(rename(1))
              await run(
                Effect.all([rows.put("a", "put"), Transactions.outside(rows.put("b", "put")), GhostDB.awaitIdle])
              )
              isPut.open()
              await mayEnd.opened
              return run(read(rows))
            })
          )
          await Promise.race([isPut.opened, request])
          const beside = await run(Effect.andThen(rows.put("c", "put"), read(rows))).finally(mayEnd.open)
          assert.deepStrictEqual([beside, await request], ["row", "put"])
          assert.deepStrictEqual(await run(Effect.all([read(rows, "b"), read(rows, "c")])), ["put", "put"])
        })
      )

      it.effect(`is not even found after a rollback if its store holds rows: ${one.name}`, () =>
        withService(one, async ({ db, run }) => {
          const stores = [copies, plainCopies]
          const put = (value) => () => run(Effect.forEach(stores, (store) => store.put("a", value)))
          const find = (store) =>
            Effect.all([
              Effect.map(store.get("a"), Option.getOrUndefined),
              Effect.map(store.getSomes(["a", "b"]), (found) => found.get("a"))
            ])
          const found = async () => (await run(Effect.forEach(stores, find))).flat()
          await rolledBack(db, put("undone"))
          assert.deepStrictEqual(await found(), Array(4).fill(undefined))
          await db.transaction(put("put"))
          assert.deepStrictEqual(await found(), Array(4).fill("put"))
        })
      )

      it.effect(`has the same fate in a namespace, in each kind of store: ${one.name}`, () =>
        withService(one, async ({ db, run }) => {
          const inEach = (f) =>
            run(GhostDB.withNamespace(Effect.forEach([rows, copies, plain, plainCopies], f), "acme"))
          const put = (value) => (tx) => tx.run(rename(1)).then(() => inEach((store) => store.put("a", value)))
          await rolledBack(db, put("undone"))
          assert.deepStrictEqual(await inEach((store) => read(store)), ["row", "row", "row", "row"])
          await db.transaction(put("put"))
          await run(GhostDB.awaitIdle)
          assert.deepStrictEqual(await inEach((store) => read(store)), ["put", "put", "put", "put"])
        })
      )

      it.effect(`of a row waits for each transaction that its caller may be in: ${one.name}`, () =>
        withService(one, async ({ db, run }) => {
          const [first, second] = [await begin(db.transaction), await begin(db.transaction)]
          await Promise.all([first.run("select 1"), second.run("select 1")])
          await run(copies.put("a", "put"))
          await first.commit()
          const between = await run(Transactions.outside(read(copies))).finally(second.commit)
          assert.deepStrictEqual([between, await run(read(copies))], ["row", "put"])
        })
      )

      it.effect(`of a counter is not hidden by a transaction that may be another request's: ${one.name}`, () =>
        withService(one, async ({ db, run }) => {
          const other = await begin(db.transaction)
          await other.run(rename(1))
          const count = Effect.flatMap(rows.getOrElse("a", Effect.succeed("")), (all) => rows.put("a", `${all}I`))
          await run(Effect.all([count, count, count])).finally(() => other.run("rollback").then(other.commit))
          assert.strictEqual(await run(read(rows)), "III")
        })
      )
    }
  })
})
