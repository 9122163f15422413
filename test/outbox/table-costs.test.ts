/** The outbox's costs: the hit rate, and the round trips of a hit, a miss and a write. */

import { assert, describe, layer } from "@effect/vitest"
import { Effect, Schema } from "effect"
import { SqlClient } from "effect/sql"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Redis from "effect-ghostdb/Redis"
import * as RedisPrograms from "../redis/programs.ts"
import * as RedisServers from "../redis/servers.ts"
import * as CountingProxy from "../support/CountingProxy.ts"
import { patient } from "../support/patient.ts"
import * as Postgres from "../support/postgres.ts"
import { drained, isolated, run, Server, serverLayer, session, startIdle, withSingleWrites } from "./support.ts"

const todos = Outbox.table("todos", { org_id: "integer" })

const prepared = Effect.andThen(run("create table todos (org_id int)"), startIdle([todos]))

const counts = GhostDB.store("count", Schema.Number, { key: Schema.Number, ttl: "1 hour", readTimeout: "1 minute" })

const countOf = (org_id: number) =>
  Effect.gen(function* () {
    const sql = yield* SqlClient.SqlClient
    yield* Outbox.reads(todos.where({ org_id }))
    return (yield* sql`select from todos where org_id = ${org_id}`).length
  }).pipe((load) => counts.getOrElse(org_id, load))

const add = (org: number) => run(`insert into todos values (${org})`)

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a declared table", (it) => {
    it.effect("costs one load for each write at most, so 1 % writes over 100 organisations leave 99 % hits", () =>
      Effect.gen(function* () {
        yield* prepared
        const rows = Array.from({ length: 100 }, () => 0)
        yield* Effect.forEach(rows.keys(), countOf)
        let [state, reads] = [1, 0]
        for (let step = 1; step <= 2000; step++) {
          state = (state * 48_271) % 2_147_483_647
          const org = state % 100
          if (step % 100 === 0) {
            yield* add(org)
            rows[org]!++
          } else {
            assert.strictEqual(yield* countOf(org), rows[org])
            reads++
          }
        }
        const [stats] = yield* GhostDB.storeStats
        assert.isAtLeast(stats!.hits, reads - 20)
      }).pipe(withSingleWrites, isolated())
    )

    it.effect("costs a join no key lookup if its load names the joined table as a whole", () =>
      Effect.gen(function* () {
        const database = yield* CountingProxy.before(yield* Server)
        const users = Outbox.table("users", { id: "integer" })
        const joined = (id: number, rows: Outbox.Rows) =>
          counts.getOrElse(
            id,
            Effect.gen(function* () {
              const sql = yield* SqlClient.SqlClient
              yield* Outbox.reads(todos.where({ org_id: 1 }), rows)
              return (yield* sql`select name from todos join users on id = author where org_id = ${1}`).length
            })
          )
        yield* run("create table todos (org_id int, author int)", "create index on todos (org_id)")
        yield* run("insert into users values (7)", "insert into todos values (1, 7)")
        yield* startIdle([todos, users])
        const trips = Effect.gen(function* () {
          // The first load also connects, and has its statement planned.
          yield* joined(0, users.where({ id: 7 }))
          return [
            yield* database.tripsOf(joined(1, users.where({ id: 7 }))),
            yield* database.tripsOf(joined(2, users.all))
          ]
        })
        assert.deepStrictEqual(yield* (yield* session(database.server))(trips), [2, 1])
      }).pipe(isolated())
    )

    it.effect.skipIf(!RedisPrograms.isInstalled)("takes the round trips that its page lists", () =>
      Effect.gen(function* () {
        const { port } = yield* Effect.flatMap(RedisServers.freePort, (port) => RedisServers.start(port))
        const cache = yield* CountingProxy.before({ port, url: `redis://127.0.0.1:${port}` })
        const database = yield* CountingProxy.before(yield* Server)
        const [on, direct] = [yield* session(database.server), yield* session()]
        const tripsOf = <E, R>(effect: Effect.Effect<unknown, E, R>) => {
          let ofCache = 0
          const counted = Effect.map(cache.tripsOf(effect), (trips) => {
            ofCache = trips
          })
          return Effect.tap(
            Effect.map(database.tripsOf(counted), (trips) => [trips, ofCache]),
            () => GhostDB.awaitIdle
          )
        }
        const measured = Effect.gen(function* () {
          yield* prepared
          // The first commands also connect, and load their scripts.
          yield* Effect.all([countOf(0), add(0), countOf(0), countOf(0), GhostDB.awaitIdle, drained])
          return yield* Effect.all({
            firstMiss: tripsOf(countOf(1)),
            hit: tripsOf(countOf(1)),
            write: tripsOf(Effect.andThen(add(1), direct(drained))),
            miss: tripsOf(countOf(1))
          })
        })
        const client = Redis.layer({ url: cache.server.url, ...patient })
        const trips = yield* Effect.provide(Effect.scoped(on(withSingleWrites(measured))), client)
        assert.deepStrictEqual(trips, { firstMiss: [1, 3], hit: [0, 1], write: [3, 1], miss: [1, 3] })
      }).pipe(isolated())
    )
  })
)
