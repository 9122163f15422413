/** A program with `PgCache` on PGlite, for each runtime. It prints "passed", and must then end by itself. */
import { deepStrictEqual, match, ok } from "node:assert/strict"
import { PGlite } from "@electric-sql/pglite"
import { Cause, Effect, Exit, Layer, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"

const users = PgCache.table("users", { id: "integer" })

const driver = PgCache.driver(new PGlite())
await driver.exec("create table users as select 1 as id, 'Ada' as name; create table pets ()")
await driver.exec(PgCache.migration([users]))

let loads = 0

const findName = (id: number) =>
  Effect.promise(async () => {
    loads++
    const { rows } = await driver.query<{ name: string }>("select name from users where id = $1", [id])
    return rows[0]?.name ?? ""
  })

const nameOf = PgCache.query("name", findName, { args: Schema.Number, schema: Schema.String })
const findPets = () => Effect.promise(async () => (await driver.query("select from pets")).rows.length)
const wrong = PgCache.query("wrong", findPets)

/** Builds a layer, which stands for one process, and gives its read of the user with the loads so far. */
const start = <R>(layer: Layer.Layer<PgCache.PgCache, never, R>) =>
  Effect.map(Layer.build(layer), (context) =>
    Effect.map(Effect.provide(PgCache.together(nameOf(1)), context), (name) => [name, loads])
  )

const rename = (name: string) => Effect.promise(() => driver.query("update users set name = $1", [name]))

const program = Effect.gen(function* () {
  const alone = yield* start(PgCache.layer([users], { driver }))
  deepStrictEqual(yield* Effect.andThen(alone, alone), ["Ada", 1])
  deepStrictEqual(yield* Effect.andThen(rename("Ann"), alone), ["Ann", 2])

  const one = yield* start(PgCache.layerShared([users], { driver, release: "1" }))
  const other = yield* start(PgCache.layerShared([users], { driver, release: "1" }))
  yield* Effect.andThen(one, GhostDB.awaitIdle)
  deepStrictEqual(yield* other, ["Ann", 3])
  deepStrictEqual(yield* Effect.andThen(rename("Bea"), other), ["Bea", 4])

  const audited = Effect.provide(PgCache.layer([users], { driver, audit: true }))
  deepStrictEqual(yield* audited(Effect.andThen(nameOf(1), nameOf(1))), "Bea")
  const exit = yield* Effect.exit(audited(wrong()))
  ok(Exit.isFailure(exit))
  match(Cause.pretty(exit.cause), /query "wrong" .*the table public\.pets/)
})

await Effect.runPromise(Effect.provide(Effect.scoped(program), GhostDBTest))
await driver.close()
console.log("passed")
