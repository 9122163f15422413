/** Prisma 8 beside `PgCache`. It is no development dependency, so only the nightly stage `drivers` has it. */
// @ts-nocheck: The package is not installed where the types are checked.
import { existsSync } from "node:fs"
import { assert, describe, layer, vi } from "@effect/vitest"
import { Effect } from "effect"
import { Transactions } from "effect-ghostdb"
import * as PgCache from "effect-ghostdb/PgCache"
import * as Postgres from "../support/postgres.ts"
import { listBy } from "./audit/audited.ts"
import { drivers, promised, secondPool } from "./libraries.ts"
import { serverLayer, start, users } from "./support.ts"

const name = "@prisma/orm-postgres"
const isInstalled = existsSync(`node_modules/${name}`) || existsSync(`../node_modules/${name}`)

const prismaOn = (pg) =>
  Effect.gen(function* () {
    const { default: postgres } = yield* promised(() => import(`${name}/runtime`))
    const { defineContract, postgres15, postgresDriver } = yield* promised(() => import(`${name}/contract-builder`))
    const contract = defineContract(
      { requiredCapabilities: [...postgres15, ...postgresDriver] },
      ({ field, model, type }) => {
        const fields = { id: field.column(type.Int()).id(), name: field.column(type.String()) }
        return { models: { User: model("User", { fields }).sql({ table: "users" }) } }
      }
    )
    // Prisma warns that its own migrations have not made this database.
    const warnings = vi.spyOn(console, "warn").mockImplementation(() => {})
    yield* Effect.addFinalizer(() => Effect.sync(() => warnings.mockRestore()))
    return postgres({ contract, pg })
  })

const find = ({ orm }, id) => promised(async () => (await orm.public.User.where({ id }).all()).map(({ name }) => name))
const rename = ({ orm }, name) => promised(() => orm.public.User.where({ id: 1 }).updateAll({ name }))

describe.skipIf(!Postgres.isInstalled || !isInstalled)("PgCache beside Prisma 8", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    it.effect("on an unwrapped pool sees each commit, and nothing of a transaction that rolls back", () =>
      Effect.gen(function* () {
        const pool = yield* drivers.pg
        const db = yield* prismaOn(pool)
        const inProcess = yield* start(PgCache.layer([users], { driver: yield* secondPool(pool) }))
        let current = db
        const list = listBy((id) => find(current, id))
        const readBy = (client) =>
          Effect.suspend(() => {
            current = client
            return inProcess(list(1))
          })
        const transaction = Transactions.fromCallback((body) => db.transaction(body))
        yield* readBy(db)
        const undone = transaction((tx) =>
          Effect.flatMap(Effect.andThen(rename(tx, "Nobody"), readBy(tx)), Effect.fail)
        )
        assert.deepStrictEqual([yield* Effect.flip(undone), yield* readBy(db)], [["Nobody"], ["Ada"]])
        yield* transaction((tx) => rename(tx, "Ann"))
        assert.deepStrictEqual(yield* readBy(db), ["Ann"])
        assert.include(yield* inProcess(PgCache.stats), { hits: 1, loads: 3 })
      }).pipe(Effect.scoped)
    )

    it.effect("on a wrapped pool sees the writes of a plain transaction inside it, and none after its rollback", () =>
      Effect.gen(function* () {
        const pool = yield* drivers.pg
        const db = yield* prismaOn(PgCache.driver(pool))
        const inProcess = yield* start(PgCache.layer([users], { driver: yield* secondPool(pool) }))
        yield* find(db, 1)
        let current = db
        const name = inProcess(PgCache.query("name", (id: number) => find(current, id))(1))
        yield* Effect.all([name, name])
        const body = async (tx) => {
          current = tx
          throw new Error(String(await Effect.runPromise(Effect.andThen(rename(tx, "Nobody"), name))))
        }
        const { message } = yield* promised(() => db.transaction(body).catch((error) => error))
        current = db
        assert.deepStrictEqual([message, yield* name], ["Nobody", ["Ada"]])
      }).pipe(Effect.scoped)
    )

    it.effect("on a wrapped pool shows its queries, so that it needs no reads", () =>
      Effect.gen(function* () {
        const pool = yield* drivers.pg
        const db = yield* prismaOn(PgCache.driver(pool))
        const inProcess = yield* start(PgCache.layer([users], { driver: yield* secondPool(pool) }))
        // The first query starts Prisma's engine.
        yield* find(db, 1)
        const nameOf = PgCache.query("name", (id: number) => find(db, id))
        const both = inProcess(Effect.all([nameOf(1), nameOf(2)], { concurrency: 2 }))
        yield* Effect.all([both, both, rename(db, "Ann")])
        assert.deepStrictEqual(yield* both, [["Ann"], ["Bob"]])
        assert.include(yield* inProcess(PgCache.stats), { hits: 3, loads: 3 })
      }).pipe(Effect.scoped)
    )
  })
})
