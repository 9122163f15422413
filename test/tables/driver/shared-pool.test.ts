/**
 * A program that shares its pool with the outbox works on the connections that it has. A
 * layer may advise against that set-up, so the log is not judged.
 */
import { assert, describe, layer } from "@effect/vitest"
import { Context, Effect, Layer, Logger } from "effect"
import { isolated, Server, serverLayer, value } from "../../outbox/support.ts"
import * as CountingProxy from "../../support/CountingProxy.ts"
import * as Postgres from "../../support/postgres.ts"
import * as SharedPool from "./sharedPool.ts"

const { drizzleOnPgPool, pgClient, pglite, pgPool, postgresJs, program, setUps } = SharedPool

/** The drivers that need a server, with the sizes of their pools. The program has more writers than the largest. */
const drivers = [
  ["a Pool of pg", pgPool, [1, 2, 10]],
  ["Drizzle on a Pool of pg", drizzleOnPgPool, [1, 2]],
  ["a Client of pg", pgClient, [1]],
  ["postgres.js", postgresJs, [1, 2]]
] as const

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a shared pool", (it) => {
    for (const [driver, open, sizes] of drivers) {
      describe.each(Object.entries(setUps))(`on ${driver}, whose layer has %s,`, (_, optionsOf) => {
        it.effect.each(sizes)("reads its own writes, and has no more connections than %i", (size) =>
          Effect.gen(function* () {
            const { mostConnections, server } = yield* CountingProxy.before(yield* Server)
            const db = yield* open(server.url.replace(/postgres$/, yield* value("current_database()")), size)
            yield* program(db, optionsOf(db))
            assert.isAbove(mostConnections(), 0)
            assert.isAtMost(mostConnections(), size)
          }).pipe(isolated())
        )
      })
    }
  })
)

/** The set-ups share one PGlite, because it takes seconds to start. */
class Embedded extends Context.Service<Embedded, SharedPool.Database>()("test/tables/driver/Embedded") {}

layer(Layer.effect(Embedded, pglite), { excludeTestServices: true })("a program on PGlite,", (it) => {
  for (const [setUp, optionsOf] of Object.entries(setUps)) {
    it.effect(`whose layer has ${setUp}, reads its own writes`, () =>
      Effect.gen(function* () {
        const db = yield* Embedded
        yield* Effect.promise(() =>
          db.transaction(["drop table if exists todos", "drop schema if exists ghostdb cascade"])
        )
        yield* program(db, optionsOf(db))
      }).pipe(Effect.provide(Logger.layer([])))
    )
  }
})
