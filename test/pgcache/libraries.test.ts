/** Programs on Drizzle, Kysely, Prisma and postgres.js, which wrap no pool and have no `GhostDB`. */
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Fiber, Latch } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { isInstalled } from "../support/postgres.ts"
import { recorder } from "../support/recorder.ts"
import { libraries, namesBy, secondPool } from "./libraries.ts"
import { serverLayer, start, users } from "./support.ts"

const rename = (name: string) => `update users set name = '${name}' where id = 1`

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("PgCache beside", (it) => {
    for (const [name, { connect, use }] of Object.entries(libraries)) {
      it.effect(`${name} sees each commit, and nothing of a transaction that rolls back`, () => {
        const { layer: logger, lines } = recorder()
        return Effect.gen(function* () {
          const pool = yield* connect
          const [db, inProcess] = [use(pool), yield* start(PgCache.layer([users], { driver: yield* secondPool(pool) }))]
          const { loads, nameOf } = namesBy(db)
          const readTwice = inProcess(Effect.all([nameOf(1), nameOf(1)]))
          /** Writes and reads in a transaction, while another fiber reads from outside. */
          const inTransaction = (name: string, end: Effect.Effect<void, string>) =>
            Effect.gen(function* () {
              const written = yield* Latch.make()
              const other = yield* Effect.forkChild(Effect.andThen(written.await, inProcess(nameOf(2))))
              const body = Effect.gen(function* () {
                yield* db.run(rename(name))
                yield* written.open
                assert.deepStrictEqual(yield* readTwice, [name, name])
                yield* end
              })
              const result = yield* Effect.match(db.transaction(body), { onFailure: String, onSuccess: () => "done" })
              assert.strictEqual(yield* Fiber.join(other), "Bob")
              return result
            })
          const loadsOfAda = () => loads.filter((id) => id === 1).length

          assert.deepStrictEqual([yield* readTwice, loadsOfAda()], [["Ada", "Ada"], 1])
          assert.strictEqual(yield* inTransaction("Nobody", Effect.fail("undone")), "undone")
          assert.deepStrictEqual([yield* readTwice, loadsOfAda()], [["Ada", "Ada"], 3])
          assert.strictEqual(yield* inTransaction("Ann", Effect.void), "done")
          assert.deepStrictEqual([yield* readTwice, loadsOfAda()], [["Ann", "Ann"], 6])
          yield* db.run(rename("Amy"))
          assert.deepStrictEqual([yield* readTwice, loadsOfAda()], [["Amy", "Amy"], 7])
          assert.lengthOf(lines, 1)
          assert.match(lines[0]!.text, /has shown no statement.*PgCache\.driver/)
        }).pipe(Effect.scoped, Effect.provide(logger))
      })
    }
  })
})
