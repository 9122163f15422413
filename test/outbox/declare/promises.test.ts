/** A query of the outbox depends on what its load reads by `runPromise`. */
import { describe, expect, layer } from "@effect/vitest"
import { Effect, Schema } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../../support/postgres.ts"
import { isolated, run, serverLayer, startIdle, value, withSingleWrites } from "../support.ts"

const [teams, pets] = [Outbox.table("teams", { id: "integer" }), Outbox.table("pets")]

const create = run("create table teams as select 1 as id, 'Red' as name", "create table pets ()")

const options = { args: Schema.Number, schema: Schema.String, ttl: "1 hour" } as const

const findName = (id: number) => Effect.orDie(value(`select name from teams where id = ${id}`))

const nameOf = Outbox.query("team", findName, { ...options, reads: (id) => [teams.where({ id })] })

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("a query ends with the rows, and has hits until then", (it) => {
    for (const [title, inner] of [
      ["of a query in runPromise", nameOf(1)],
      ["of a statement in runPromise", findName(1)]
    ] as const)
      it.effect(title, () =>
        Effect.gen(function* () {
          yield* Effect.all([create, startIdle([teams, pets])])
          const runPromise = Effect.runPromiseWith(yield* Effect.context<Effect.Services<ReturnType<typeof nameOf>>>())
          let loads = 0
          const load = (_: number) => Effect.promise(() => runPromise(inner).finally(() => loads++))
          const read = Outbox.query("outer", load, { ...options, reads: () => [pets.all] })(1)
          expect([yield* read, yield* read, loads]).toEqual(["Red", "Red", 1])
          for (const name of ["Blue", "Green"]) {
            yield* withSingleWrites(run(`update teams set name = '${name}'`))
            expect([yield* read, yield* read]).toEqual([name, name])
          }
          expect(loads).toBe(3)
        }).pipe(isolated())
      )
  })
)
