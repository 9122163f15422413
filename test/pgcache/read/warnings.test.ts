/** A warning gives the remedy for its own case only, and names a place. */
// @ts-nocheck: These tests call several drivers by their shapes.
import { AsyncLocalStorage } from "node:async_hooks"
import { assert, describe, layer } from "@effect/vitest"
import { Effect, Logger, Stream } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { isInstalled } from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { bare, inWorld, withSql } from "../bare.ts"
import { drivers, promised, secondPool } from "../libraries.ts"
import { findName, run, serverLayer, users } from "../support.ts"
import { inFile } from "./tracers.ts"

/** Calls a query until it warns, and gives the warning from its cause on. */
const warningOf = (logged, read) =>
  Effect.gen(function* () {
    const before = logged("is not cached").length
    yield* until(Effect.map(read, () => logged("is not cached").length > before))
    return logged("is not cached").at(-1).split(" because ")[1]
  })

const later = Effect.promise(() => new Promise((resolve) => setImmediate(resolve)))

const send = (text) => withSql((sql) => sql.unsafe(text))

/** Each case has its load, what its warning says, and the remedies of its reason's other cases. */
const cases = {
  "a promise after a statement": [
    Effect.andThen(send("select name from users where id = 1 and name <> 'secret'"), later),
    /after its statement .*select name from users where id = ….*outside the query/,
    /wrap|reads|secret/
  ],
  "a promise before a statement": [Effect.andThen(later, findName(1)), /before its first statement/, /wrap|reads/],
  "a promise without a statement": [later, /if that asks pg, postgres.js or PGlite, wrap the pool/, /stream/],
  "a promise in an inner query": [bare(() => Effect.andThen(findName(1), later))(), /a promise/, /wrap|reads/],
  "a stream": [withSql((sql) => Stream.runCollect(sql`select name from users`.stream)), /a stream or a cursor/, /wrap/],
  "a statement under runPromise": [
    withSql((sql) => Effect.promise(() => Effect.runPromise(sql`select name from users`))),
    /yield that effect/,
    /wrap/
  ],
  "the clock": [
    send("select name, now() from users"),
    /now\(\).*after the read, or .*may lag.*past an expiry/,
    /ignored/
  ],
  "a stored text": [send("select name::date from users where id = 9"), /a column of their type/, /compare/],
  "a caught failure": [Effect.ignore(send("select 1 / 0 from users")), /handle errors outside/, /timeout/],
  "a setting of unknown value": [
    withSql((sql) =>
      sql.withTransaction(Effect.andThen(sql`select set_config('app.a', lower('A'), true)`, findName(1)))
    ),
    /by a constant or a parameter/,
    /pool/
  ],
  "a table that the layer lacks": [send("select from others"), /add that to the layer's tables/, /migration/]
}

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("the warning for a result that is not stored", (it) => {
    it.effect("has the remedy for its own case on Effect SQL, and the query's file", () =>
      inWorld(function* (logged) {
        yield* run("create table others ()")
        for (const [name, [load, own, others]] of Object.entries(cases)) {
          const [warning, place] = (yield* warningOf(logged, bare(() => load)())).split(". The query is defined at ")
          assert.match(warning, own, `${name}: ${warning}`)
          assert.notMatch(warning, others, name)
          assert.match(place, /test\/pgcache\/bare\.ts:\d+/, name)
        }
      })()
    )

    it.effect("is not given for an async function that returns before its statement on a wrapped pool", () =>
      Effect.gen(function* () {
        const [raw, lines] = [yield* drivers.pg, []]
        const pool = PgCache.driver(raw)
        const find = async (ids) =>
          ids.length === 0 ? [] : (await pool.query("select name from users where id = any($1)", [ids])).rows
        const query = bare((ids) => promised(() => find(ids)))
        const program = Effect.andThen(Effect.replicateEffect(query([]), 3), PgCache.stats)
        const Cache = PgCache.layer([users], { driver: yield* secondPool(raw) })
        const Lines = Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))])
        const { queries } = yield* program.pipe(Effect.provide(Cache), Effect.provide(Lines))
        assert.deepStrictEqual(queries.at(-1).notStored, { no_statement: 3 })
        assert.notInclude(lines.join(), "is not cached")
      }).pipe(Effect.scoped)
    )

    it.effect("tells a temporary table and an open transaction from a setting", () =>
      Effect.gen(function* () {
        const [raw, lines] = [yield* drivers.pg, []]
        const pool = PgCache.driver(raw)
        const logged = (part) => lines.filter((line) => line.includes(part))
        const program = Effect.gen(function* () {
          for (const [change, undo, remedy] of [
            ["set time zone 'UTC'", "reset all", /make settings local/],
            ["create temp table users ()", "drop table users", /hide its table users.*; drop that/],
            ["begin", "rollback", /end each transaction before/]
          ]) {
            const [changed, other] = [yield* promised(() => pool.connect()), yield* promised(() => pool.connect())]
            yield* promised(() => changed.query(change))
            changed.release()
            // The pool lends the connection that it has got back last, so the query and its plan get this one.
            other.release()
            const read = bare(() => promised(async () => (await pool.query("select name from users")).rows))()
            assert.match(yield* warningOf(logged, read), remedy)
            const both = [yield* promised(() => pool.connect()), yield* promised(() => pool.connect())]
            yield* promised(() => changed.query(undo))
            for (const client of both) client.release()
          }
        })
        const Cache = PgCache.layer([users], { driver: yield* secondPool(raw) })
        const Lines = Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))])
        yield* program.pipe(Effect.provide(Cache), Effect.provide(Lines))
      }).pipe(Effect.scoped)
    )

    it.effect("names the file that reads a store which changes during the load, as a span does by a tag", () =>
      inWorld(function* (logged) {
        const [storage, context] = [new AsyncLocalStorage(), yield* Effect.context()]
        const tag = inFile("/app/src/tags.js", (storage) => void Object.assign(storage.getStore(), { tag: 1 }))
        const query = bare(() => Effect.tap(findName(1), () => Effect.sync(() => tag(storage))))()
        const request = Effect.promise(() => storage.run({}, () => Effect.runPromiseWith(context)(query)))
        const warning = yield* warningOf(logged, request)
        assert.include(warning, "AsyncLocalStorage, which /app/src/tags.js:1 reads, has changed during the load")
        assert.include(warning, "change it only outside the query")
      })()
    )

    it.effect.each([
      ["/app/node_modules/apm/pg.js", /switch off its instrumentation/],
      ["/app/src/user.js", /only the data that it needs/]
    ])("names %s, if that reads a storage whose stores never repeat", ([file, remedy]) =>
      inWorld(function* (logged) {
        const [storage, context] = [new AsyncLocalStorage(), yield* Effect.context()]
        const read = inFile(file, (storage) => void storage.getStore())
        const query = bare(() =>
          Effect.andThen(
            Effect.sync(() => read(storage)),
            findName(1)
          )
        )()
        const request = Effect.promise(() =>
          storage.run(new AbortController(), () => Effect.runPromiseWith(context)(query))
        )
        const warning = yield* warningOf(logged, Effect.replicateEffect(request, 20))
        assert.include(warning, `the store of an AsyncLocalStorage, which ${file}:1 reads, is another object`)
        assert.match(warning, remedy)
      })()
    )
  })
})
