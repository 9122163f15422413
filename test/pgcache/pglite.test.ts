/** A layer that shares one PGlite with the application. */
// @ts-nocheck: The driver is used by its shape.
import { setImmediate as turn } from "node:timers/promises"
import { assert, describe, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Logger } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import * as TestClock from "../support/TestClock.ts"
import { drivers, libraries, namesBy, promised } from "./libraries.ts"
import { start, users } from "./support.ts"

const quietly = Effect.provide(Logger.layer([]))

/** Starts a layer, with a query whose loads do not use the PGlite, so that only the layer's statements reach it. */
const withoutStatements = Effect.gen(function* () {
  const db = yield* drivers.PGlite
  const inProcess = yield* start(PgCache.layer([users], { driver: db }))
  const { loads, nameOf } = namesBy({ run: () => Effect.succeed([]) })
  yield* inProcess(nameOf(1))
  return { db, loads, read: inProcess(nameOf(1)) }
})

const nameIn = (db, id: number) =>
  promised(async () => (await db.query("select name from users where id = $1", [id])).rows[0].name)

describe("PgCache on a shared PGlite", () => {
  for (const [how, wrap] of Object.entries({ unwrapped: (db) => db, wrapped: PgCache.driver })) {
    it.effect(`that is ${how} lets a read wait for another fiber's open transaction`, () =>
      Effect.gen(function* () {
        const driver = wrap(yield* drivers.PGlite)
        const db = libraries["Drizzle on PGlite"].use(driver)
        const [inProcess, { loads, nameOf }] = [yield* start(PgCache.layer([users], { driver })), namesBy(db)]
        yield* inProcess(nameOf(1))
        const [written, end] = [yield* Latch.make(), yield* Latch.make()]
        const write = db.run("update users set name = 'Ann' where id = 1")
        const writer = yield* Effect.forkChild(db.transaction(Effect.all([write, written.open, end.await])))
        yield* written.await
        const reader = yield* Effect.forkChild(inProcess(nameOf(1)))
        yield* Effect.replicateEffect(promised(turn), 20)
        yield* Effect.andThen(end.open, Fiber.join(writer))
        assert.deepStrictEqual([yield* Fiber.join(reader), yield* inProcess(nameOf(1)), loads], ["Ann", "Ann", [1, 1]])
      })
    )
  }

  it.effect("ends a value by TestClock, and confirms while that clock stands still", () =>
    Effect.gen(function* () {
      const { db, loads, read } = yield* withoutStatements
      const loadsAfter = (effect) => Effect.map(Effect.andThen(effect, read), () => loads.length)
      assert.strictEqual(yield* loadsAfter(TestClock.adjust("59 minutes")), 1)
      assert.strictEqual(yield* loadsAfter(TestClock.adjust("1 minute")), 2)
      assert.strictEqual(yield* loadsAfter(promised(() => db.exec("delete from users"))), 3)
    })
  )

  // Kysely's dialects and Prisma's adapter for PGlite begin their transactions by a plain statement.
  it.live("neither commits nor aborts a plain BEGIN, whenever that comes during a confirmation", () =>
    Effect.gen(function* () {
      const { db, read } = yield* withoutStatements
      const { exec } = db
      for (const [at, end] of ["rollback", "commit"].flatMap((end) => [0, 1, 2].map((at) => [at, end]))) {
        const before = yield* nameIn(db, 2)
        let [statements, begun] = [0, undefined]
        const begin = () => db.query("begin")
        // The application begins right behind the layer's statement of this number, or else after them all.
        db.exec = (...parts) => {
          const result = exec.apply(db, parts)
          if (statements++ === at) begun = begin()
          return result
        }
        yield* Effect.ensuring(
          read,
          Effect.sync(() => delete db.exec)
        )
        yield* promised(async () => {
          await (begun ?? begin())
          await db.query("update users set name = name || '+' where id = 2")
          await db.query(end)
        })
        assert.strictEqual(yield* nameIn(db, 2), end === "commit" ? `${before}+` : before, `${end} at ${at}`)
      }
    }).pipe(quietly)
  )

  it.live("runs the load during a plain BEGIN, which can still choose its isolation level", () =>
    Effect.gen(function* () {
      const { db, loads, read } = yield* withoutStatements
      yield* promised(() => db.query("begin"))
      yield* read
      const chosen = yield* Effect.exit(promised(() => db.query("set transaction isolation level serializable")))
      yield* promised(() => db.query("rollback"))
      yield* read
      assert.deepStrictEqual([chosen._tag, loads], ["Success", [1, 1]])
    }).pipe(quietly)
  )
})
