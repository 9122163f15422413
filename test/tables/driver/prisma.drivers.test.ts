/** Prisma 8 on a wrapped pool. It is no development dependency, so only the nightly stage `drivers` has it. */
// @ts-nocheck: The package is not installed where the types are checked.
import { existsSync } from "node:fs"
import { assert, describe, layer, vi } from "@effect/vitest"
import { Cause, Effect } from "effect"
import { GhostDB, GhostDBTest, Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { serverLayer } from "../../outbox/support.ts"
import * as Postgres from "../../support/postgres.ts"
import {
  database,
  fill,
  isCached,
  items,
  migrate,
  names,
  owners,
  pgPool,
  promised,
  startIdle,
  unawaited,
  withCache
} from "./support.ts"

const name = "@prisma/orm-postgres"
const isInstalled = existsSync(`node_modules/${name}`) || existsSync(`../node_modules/${name}`)

/** Starts a layer, and gives Prisma's client as the guide makes it. `sent` has the statements that reach pg. */
const start = (options = {}) =>
  Effect.gen(function* () {
    const { default: postgres } = yield* promised(() => import(`${name}/runtime`))
    const { defineContract, postgres15, postgresDriver } = yield* promised(() => import(`${name}/contract-builder`))
    const contract = defineContract(
      { requiredCapabilities: [...postgres15, ...postgresDriver] },
      ({ field, model, type }) => {
        const fields = { id: field.column(type.Int()).id(), name: field.column(type.String()) }
        return { models: { Item: model("Item", { fields }).sql({ table: "items" }) } }
      }
    )
    // Prisma warns that its own migrations have not made this database.
    const warnings = vi.spyOn(console, "warn").mockImplementation(() => {})
    yield* Effect.addFinalizer(() => Effect.sync(() => warnings.mockRestore()))

    const [url, sent, clients] = [yield* database, [], []]
    const [own, pool] = [yield* pgPool(url), yield* pgPool(url)]
    pool.on("connect", (client) => {
      const { query } = client
      client.query = (...parts) => sent.push(parts[0]) && query.apply(client, parts)
      clients.push(client)
    })
    yield* Effect.all([migrate(own), startIdle({ driver: own })])
    const db = postgres({ contract, pg: Outbox.driver(pool), ...options })
    const read = (id = 1) => promised(async () => (await db.orm.public.Item.where({ id }).all())[0].name)
    return { db, read, sent, clients }
  })

const writes = {
  updateFirst: ({ orm }, id) => orm.public.Item.where({ id }).updateFirst({ name: "new" }),
  updateAll: ({ orm }, id) => orm.public.Item.where({ id }).updateAll({ name: "new" }),
  updateAndCount: ({ orm }, id) => orm.public.Item.where({ id }).updateAndCount({ name: "new" }),
  deleteAll: ({ orm }, id) => orm.public.Item.where({ id }).deleteAll(),
  create: ({ orm }, id) => orm.public.Item.create({ id, name: "new" }),
  transaction: (db, id) => db.transaction((tx) => writes.updateAll(tx, id))
}

describe.skipIf(!Postgres.isInstalled || !isInstalled)("Prisma 8", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    it.effect.each([{}, { cursor: {} }])("with the options %j, each write has invalidated when it returns", (options) =>
      withCache((log) =>
        Effect.gen(function* () {
          const [{ db }, old] = [yield* start(options), []]
          for (const [at, [way, write]] of Object.entries(writes).entries()) {
            const id = way === "create" ? 100 : at + 1
            yield* Effect.andThen(
              fill(id),
              promised(() => write(db, id))
            )
            if (yield* isCached(id)) old.push(way)
          }
          assert.deepStrictEqual([old, unawaited(log)], [[], []])
        })
      )
    )

    it.effect("sends one statement for each query", () =>
      withCache(() =>
        Effect.gen(function* () {
          const { read, sent } = yield* start()
          yield* read()
          sent.length = 0
          yield* Effect.replicateEffect(read(), 20)
          // It also checks a connection that has been idle, as on a busy machine.
          assert.isBelow(sent.length, 30)
        })
      )
    )

    it.effect("recovers from connections that the server has ended unnoticed", () =>
      withCache(() =>
        Effect.gen(function* () {
          const { clients, read } = yield* start()
          yield* Effect.all([read(), read()], { concurrency: 2 })
          for (const { connection } of clients) connection.stream.write = () => connection.stream.destroy()
          yield* Effect.replicateEffect(Effect.exit(read()), 2)
          assert.deepStrictEqual(yield* Effect.replicateEffect(read(), 20), Array(20).fill("old"))
        })
      )
    )

    it.effect("has stores act as empty in a transaction of Transactions.fromCallback", () =>
      withCache(() =>
        Effect.gen(function* () {
          const { db } = yield* start()
          const transaction = Transactions.fromCallback((body) => db.transaction(body))
          yield* fill(1)
          const inside = yield* transaction((tx) =>
            Effect.andThen(
              promised(() => writes.updateAll(tx, 1)),
              isCached(1)
            )
          )
          assert.deepStrictEqual([inside, yield* isCached(1)], [false, false])
        })
      )
    )

    it.effect("shows its queries to an audit", () =>
      withCache(
        () =>
          Effect.gen(function* () {
            const { read } = yield* start()
            const load = (id, rows) =>
              GhostDB.auditAll(names.getOrElse(id, Effect.andThen(Outbox.reads(rows), read(id))))
            yield* read()
            assert.strictEqual(yield* load(1, items.where({ id: 1 })), "old")
            const failure = yield* Effect.flip(Effect.sandbox(load(2, owners.all)))
            assert.match(Cause.pretty(failure), /reads the table items without declaring/)
          }),
        GhostDB.audited(GhostDBTest)
      )
    )
  })
})
