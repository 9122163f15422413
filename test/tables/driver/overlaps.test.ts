/**
 * Each kind of write, while other transactions are open. Writers share the layer's queries and cursors, but each waits
 * only for the transactions from its own on. The layer never polls.
 */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.

import { PgClient } from "@effect/sql-pg"
import { assert, describe, layer } from "@effect/vitest"
import { Context, Effect, Fiber, Layer } from "effect"
import { SqlClient } from "effect/sql"
import { Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { patientPool, serverLayer } from "../../outbox/support.ts"
import * as Postgres from "../../support/postgres.ts"
import * as Gates from "./gates.ts"
import { install, kinds, outcomeOf } from "./kinds.ts"
import {
  database,
  fill,
  isCached,
  type Library,
  libraries,
  pgPool,
  postgresJs,
  promised,
  startIdle,
  unawaited,
  withCache
} from "./support.ts"

/** An SQL client of Effect as a library. Its context tells a statement the transaction that it is in. */
const ofSqlClient = (sql: SqlClient.SqlClient, context): Library => {
  const run = (effect) => Effect.runPromise(Effect.provide(effect, context))
  return {
    run: (text) => run(sql.unsafe(text)),
    transaction: (body) =>
      run(
        sql.withTransaction(
          Effect.flatMap(Effect.context<never>(), (inner) => Effect.tryPromise(() => body(ofSqlClient(sql, inner))))
        )
      )
  }
}

const sqlClient = (url: string, stream) => {
  const options = { ...patientPool, stream, username: "postgres", database: url.split("/").at(-1), maxConnections: 4 }
  const tracked = PgClient.layer(options).pipe(Transactions.track(SqlClient.SqlClient, { singleWrites: true }))
  return Effect.map(Layer.build(tracked), (built) => Context.get(built, SqlClient.SqlClient))
}

const onDriver = (name: keyof typeof libraries, connect) => (url: string, open) =>
  Effect.gen(function* () {
    const driver = Outbox.driver(yield* connect(url, open))
    yield* startIdle({ driver: yield* connect(url, open) })
    return Object.values(libraries[name]).map((use) => use(driver))
  })

/** The pools on which transactions can overlap. Each starts a layer, and gives the libraries that write on it. */
const pools = {
  "a Pool of pg": onDriver("a Pool of pg", (url, stream) => pgPool(url, { stream, max: 4 })),
  "postgres.js": onDriver("postgres.js", (url, socket) => postgresJs(url, { socket, max: 4 })),
  // The layer applies the records of its own client's transactions in another way than those of a second client.
  "SQL clients of Effect": (url: string, open) =>
    Effect.gen(function* () {
      const [ofLayer, second] = [yield* sqlClient(url, open), yield* sqlClient(url, open)]
      yield* Effect.provideService(startIdle({}), SqlClient.SqlClient, ofLayer)
      const context = yield* Effect.context<never>()
      return [ofLayer, second].map((sql) => ofSqlClient(sql, context))
    })
}

/** A database with both gates, the libraries of this process, and a pool of another program. */
const overlapping = (start) =>
  Effect.gen(function* () {
    const url = yield* database
    const raw = yield* pgPool(url)
    yield* install(raw)
    const replies = Gates.beforeReplies(Number(new URL(url).port))
    const own = yield* start(url, replies.open)
    // This gate ends first, since a pool cannot end while one of its writes stands there.
    return { begin: yield* Gates.beforeRows(url), replies, own, other: libraries["a Pool of pg"].promises(raw) }
  })

const inTurn = ["the older commits first", "the younger commits first"]
const together = ["both commit, and the older is heard first", "both commit, and the younger is heard first"]

/** Each kind is the older write, of this process or of another program, and is also the younger one. */
const overlaps = kinds.flatMap((first, at) => {
  const second = kinds[(at + 4) % kinds.length]
  const orders = first[1] && second[1] ? [...inTurn, ...together] : inTurn
  return [
    ...orders.map((order) => ({ first, second, order, isOwn: true })),
    { first, second, order: inTurn[at % 2], isOwn: false }
  ]
})

const [statement, transaction] = [kinds[0], kinds[4]]

/** Makes a write, and tells whether no old entry of its item is left at the moment when it returns. */
const write = (db: Library, [, changes, run]: (typeof kinds)[number], id: number) =>
  Effect.andThen(
    outcomeOf(() => run(db, id)),
    Effect.map(isCached(id), (is) => !(is && changes))
  )

/** The items of the older write, of the younger one, of those that pass them, and one that nobody changes. */
const [older, younger, passing, untouched] = [1, 2, 3, 20]

describe.skipIf(!Postgres.isInstalled)("transactions that overlap", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    for (const [place, [name, start]] of Object.entries(pools).entries())
      it.effect(`${name}: writes that overlap have invalidated when they return, in whichever order they commit`, () =>
        withCache((log) =>
          Effect.gen(function* () {
            const { begin, other, own, replies } = yield* overlapping(start)
            const wrong: Array<string> = []

            const overlap = (
              db: Library,
              { first, isOwn, order, second }: (typeof overlaps)[number],
              isAwaited: boolean
            ) =>
              Effect.gen(function* () {
                const whose = isOwn ? "this process" : "another program"
                const check = (what: string, isRight) =>
                  Effect.map(isRight, (is) => {
                    if (!is) wrong.push(`${what}: ${first[0]} of ${whose}, then ${second[0]}; ${order}`)
                  })
                // A write that commits meanwhile shows the layer a later transaction than those that are open.
                const pass = check("a later write", Effect.andThen(fill(passing), write(db, statement, passing)))

                yield* fill(older, younger, untouched)
                const one = yield* begin(
                  older,
                  isOwn ? check("the older", write(db, first, older)) : write(other, first, older)
                )
                yield* pass
                // This wait covers all transactions, so it moves the cursors past the one that is open.
                if (isAwaited) yield* Outbox.awaitApplied
                const two = yield* begin(younger, check("the younger", write(db, second, younger)))
                const both = /the older/.test(order) ? [one, two] : [two, one]
                if (together.includes(order)) {
                  yield* pass
                  // The layer is busy for a third writer when both hear of their commits, so they share its next query.
                  const hold = ({ letThrough }) => replies.hold(Effect.as(letThrough, Effect.never))
                  const commits = yield* Effect.forEach(both, hold)
                  const query = yield* hold({ letThrough: Effect.forkScoped(Transactions.around(Effect.void)) })
                  for (const deliver of [...commits, query]) {
                    deliver()
                    yield* promised(() => new Promise(setImmediate))
                  }
                  for (const { result } of both) yield* result
                } else for (const { letThrough, result } of both) yield* Effect.andThen(letThrough, result)

                if (!isOwn) yield* pass
                yield* Outbox.awaitApplied
                const cached = Effect.forEach([older, untouched], isCached)
                yield* check(
                  "awaitApplied",
                  Effect.map(cached, ([is, isKept]) => !(is && first[1]) && isKept)
                )
              })

            // The first pool gets all cases, and the others a part. The libraries take turns.
            for (const [at, one] of overlaps.filter((_, at) => place === 0 || at % 3 === place).entries())
              yield* overlap(own[at % own.length], one, at % 3 === 1)
            assert.deepStrictEqual([wrong, unawaited(log)], [[], []])
          })
        )
      )

    it.effect("a commit is found, between whichever two queries of a wait it comes", () =>
      withCache((log) =>
        Effect.gen(function* () {
          const { begin, other, own, replies } = yield* overlapping(pools["a Pool of pg"])
          const [db] = own
          /** Changes the items of a range so many times, each time in a transaction of its own. */
          const repeated = (times: number, first: number, last = first) =>
            `for i in 1..${times} loop update items set owner = 1 where id between ${first} and ${last}; commit; end loop;`
          const block = (...loops: ReadonlyArray<string>) => `do 'begin ${loops.join(" ")} end'`
          // One query sees 200 records, and a batch has 1,000 rows.
          const sizes = [
            { size: "one note", backlog: "", later: 1 },
            { size: "more notes than one query sees", backlog: repeated(201, 5, 9), later: 1 },
            { size: "more rows than one batch", backlog: repeated(68, 5, 19), later: 201 }
          ]
          /** The items of the first and of the last transaction that a wait is for. */
          const ends = [passing, 4]
          for (const { backlog, later, size } of sizes) {
            const text = block(repeated(1, ends[0]), backlog, repeated(1, ends[1]))
            const waits = {
              "a write": { before: Outbox.awaitApplied, wait: promised(() => db.run(text)) },
              awaitApplied: { before: promised(() => other.run(text)), wait: Outbox.awaitApplied }
            }
            for (const [name, { before, wait }] of Object.entries(waits)) {
              for (let [passed, isOver] = [0, false]; !isOver; passed++) {
                yield* fill(older, younger, untouched)
                const open = yield* begin(older, write(other, transaction, older))
                yield* Effect.all([write(db, statement, passing), fill(...ends), before])
                let waiter: Fiber.Fiber<unknown>
                const start = Effect.map(
                  Effect.forkScoped(Effect.andThen(wait, Effect.filter(ends, isCached))),
                  (fiber) => {
                    waiter = fiber
                    return Fiber.join(fiber)
                  }
                )
                const deliver = yield* replies.hold(start, passed)
                isOver = deliver === undefined

                // A transaction from before the wait commits, and so does one that began after it.
                yield* Effect.all([
                  open.letThrough,
                  open.result,
                  promised(() => other.run(block(repeated(later, younger))))
                ])
                const isFound = Effect.andThen(
                  Outbox.awaitApplied,
                  Effect.filter([older, younger, untouched], isCached)
                )
                // This call comes too late to share the wait that is under way.
                const late = name === "awaitApplied" ? Fiber.join(yield* Effect.forkChild(isFound)) : isFound
                yield* promised(() => new Promise(setImmediate))
                deliver?.()
                const where = `${name} with ${size}, after ${passed} replies`
                assert.isEmpty(yield* Fiber.join(waiter), where)
                assert.deepStrictEqual(yield* late, [untouched], where)
              }
            }
          }
          assert.isEmpty(unawaited(log))
        })
      )
    )
  })
})
