/** An interrupted query costs a silent connection its life, so the outbox interrupts only where a pool replaces that. */
import { assert, it } from "@effect/vitest"
import { Effect } from "effect"
import * as Pool from "../../src/tables/connection/Pool.ts"

const withMax = (max: number, config: object) => ({ config, poolStats: Effect.succeed({ max }) })

it.effect.each([
  ["a client of makeClient", withMax(1, {}), "leave"],
  ["a pool of one connection", withMax(1, { maxConnections: 1 }), "interrupt"],
  ["a pool of the default size", withMax(10, {}), "interrupt"],
  ["a client without statistics", {}, "interrupt"]
] as const)("the query of a silent connection of %s", ([, client, wanted]) =>
  Effect.gen(function* () {
    const connection = yield* Pool.ofClient({ ...client, reserve: Effect.succeed({}) } as never)
    assert.strictEqual(connection.abandon(), wanted)
  }).pipe(Effect.scoped)
)
