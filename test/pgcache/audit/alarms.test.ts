/** An audit of `PgCache` reports nothing of right programs, although a fresh load may differ from their hits. */
import { assert, describe, layer } from "@effect/vitest"
import { Clock, Effect, Request } from "effect"
import { Resolver } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import { isInstalled } from "../../support/postgres.ts"
import * as Requests from "../../support/Requests.ts"
import * as TestClock from "../../support/TestClock.ts"
import type { Library } from "../libraries.ts"
import { serverLayer, users } from "../support.ts"
import { listBy, ofUser, on, onEffectSql, posts, select } from "./audited.ts"

const ofAuthor = "select name from posts where author = ?"
const byAuthor = (author: number) => [posts.where({ author })] as const

/** Checks that the audit has had hits to judge. */
const withHits = <A, E, R>(reads: Effect.Effect<A, E, R>) =>
  Effect.tap(reads, () => Effect.map(PgCache.stats, ({ hits }) => assert.isAbove(hits, 0)))

const thrice = <A, E, R>(read: Effect.Effect<A, E, R>) => withHits(Effect.replicateEffect(read, 3))

interface Name extends Request.Request<ReadonlyArray<string>> {
  readonly _tag: "Name"
  readonly id: number
}

const programs: Record<string, (db: Library) => Effect.Effect<unknown, unknown, PgCache.PgCache>> = {
  "a time stamp of Node.js": (db) => {
    const load = select(db, "select name from users where id = ?")
    return thrice(listBy((id) => Effect.map(load(id), (names) => [...names, new Date().toISOString()]))(1))
  },

  "a time stamp of a TestClock, and its ttl": (db) =>
    Effect.gen(function* () {
      const stamped = (id: number) => Effect.andThen(select(db, ofUser)(id), Clock.currentTimeMillis)
      const read = listBy((id) => Effect.map(stamped(id), (time) => [String(time)]))(1)
      const after = (minutes: number) => Effect.andThen(TestClock.adjust(60_000 * minutes), read)
      assert.deepStrictEqual(yield* Effect.forEach([0, 59, 1], after), [["0"], ["0"], ["3600000"]])
    }),

  "a load that sleeps on a TestClock": (db) =>
    Effect.gen(function* () {
      let sleep: Effect.Effect<void> = Effect.void
      const read = listBy((id) => Effect.andThen(sleep, select(db, ofUser)(id)))(1)
      yield* read
      // The test would move its clock for a miss, but does not for a hit.
      sleep = Effect.sleep("20 millis")
      yield* withHits(read)
    }),

  "rows in another order each time": (db) => {
    let loads = 0
    const load = (id: number) => select(db, `${ofAuthor} order by id ${loads++ % 2 === 0 ? "asc" : "desc"}`)(id)
    return thrice(listBy(load, byAuthor)(1))
  },

  "a write between a hit and its fresh load": (db) => {
    let loads = 0
    const write = Effect.suspend(() => (++loads === 2 ? rename : Effect.void))
    // The write runs outside the load, as another request's would.
    const rename = Effect.promise(() => Effect.runPromise(db.run("update users set name = 'Ann' where id = 1")))
    return thrice(listBy((id) => Effect.andThen(write, select(db, ofUser)(id)))(1))
  },

  "concurrent writes": (db) => {
    const read = listBy(select(db, `${ofAuthor} order by id`), byAuthor)
    const write = db.run("update posts set name = name || '+', author = 3 - author where id in (1, 3)")
    const all = [read(1), read(1), read(2), write].map((one) =>
      Effect.replicateEffect<unknown, never, PgCache.PgCache>(one, 8)
    )
    return Effect.andThen(Effect.all(all, { concurrency: "unbounded" }), thrice(read(1)))
  },

  "queries inside a query, and rows that it names late": (db) =>
    Effect.gen(function* () {
      const [nameOf, titlesOf] = [
        listBy(select(db, ofUser)),
        listBy(select(db, ofAuthor), byAuthor, { name: "titles" })
      ]
      const load = (id: number) =>
        Effect.gen(function* () {
          const inner = yield* Effect.all([nameOf(id), titlesOf(id)], { concurrency: 2 })
          const other = yield* select(db, ofUser)(id + 1)
          yield* PgCache.reads(users.where({ id: id + 1 }))
          return [...inner.flat(), ...other]
        })
      const read = listBy(load, undefined, { name: "page" })(2)
      yield* Effect.all([nameOf(2), thrice(read), db.run("update posts set name = 'Roads' where id = 3")])
      assert.deepStrictEqual(yield* read, ["Bob", "Roads", "Cy"])
    }),

  "a resolver's batch for several loads": (db) =>
    Effect.gen(function* () {
      const resolver = Resolver.forCallers(
        Requests.makeBatched((requests: ReadonlyArray<Name>) =>
          Effect.flatMap(db.run(`select id, name from users where id in (${requests.map(({ id }) => id)})`), (rows) =>
            Effect.forEach(
              requests,
              (request) => Requests.succeed(request, [String(rows.find(({ id }) => id === request.id)?.name)]),
              { discard: true }
            )
          )
        )
      )
      const nameOf = listBy((id) => Effect.request(Request.tagged<Name>("Name")({ id }), resolver))
      const [names] = yield* thrice(Effect.forEach([1, 2, 3], (id) => nameOf(id), { concurrency: "unbounded" }))
      assert.deepStrictEqual(names, [["Ada"], ["Bob"], ["Cy"]])
    }),

  "a lagging counter with audit: false, also inside an audited query": (db) =>
    Effect.gen(function* () {
      const options = { audit: false, name: "views" }
      const viewsOf = listBy(select(db, "select views as name from posts where author = ?"), byAuthor, options)
      const read = Effect.all([viewsOf(2), listBy((id) => viewsOf(id))(2)])
      yield* Effect.andThen(read, db.run("update posts set views = views + 1 where id = 3"))
      assert.deepStrictEqual(yield* read, [["0"], ["0"]])
    }),

  "a read in a tracked transaction, and a transaction in a load": (db) =>
    Effect.gen(function* () {
      const nameOf = listBy((id) => db.transaction(select(db, ofUser)(id)))
      const inside = Effect.andThen(db.run("update users set name = 'Ann' where id = 2"), listBy(select(db, ofUser))(2))
      yield* thrice(Effect.all([nameOf(1), nameOf(3)], { concurrency: 2 }))
      assert.deepStrictEqual(yield* db.transaction(inside), ["Ann"])
    }),

  "a load that fails": (db) =>
    Effect.map(Effect.flip(listBy((id) => Effect.andThen(select(db, ofUser)(id), Effect.fail("none")))(1)), (error) =>
      assert.strictEqual(error, "none")
    )
}

const ways = { "Effect SQL": onEffectSql, "Drizzle on pg": on("Drizzle on pg"), PGlite: on("Drizzle on PGlite") }

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer)("an audit of PgCache", (it) => {
    for (const [way, audited] of Object.entries(ways)) {
      for (const [name, program] of Object.entries(programs)) {
        it.effect(`on ${way} accepts ${name}`, () =>
          Effect.map(Effect.andThen(TestClock.setTime(0), audited(program)), (verdict) =>
            assert.deepStrictEqual(verdict, { ofReads: "", ofEnd: "", log: [] })
          )
        )
      }
    }
  })
})
