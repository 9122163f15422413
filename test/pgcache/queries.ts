/** Queries for the tests of reads, and a look at what they log. */
import { Effect, Latch, Schema } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { recorder } from "../support/recorder.ts"
import { until } from "../support/until.ts"
import { findName, users } from "./support.ts"

/** The options of a query that gives a text for a user's id. */
export const ofUser = {
  args: Schema.Number,
  schema: Schema.NullOr(Schema.String),
  ttl: "1 hour",
  reads: (id: number) => [users.where({ id })] as const
} as const

/** A query for a user's name, whose loads read the row and then wait until the gate opens. */
export const gatedNames = Effect.gen(function* () {
  const gate = yield* Latch.make()
  const state = { loads: 0, fails: false }
  const load = (id: number) =>
    Effect.gen(function* () {
      const name = yield* findName(id)
      state.loads++
      yield* gate.await
      return state.fails ? yield* Effect.fail("refused") : name
    })
  return { gate, state, load, nameOf: PgCache.query("name", load, ofUser) }
})

/** Forks a read, and waits until it has got its confirmation. */
export const forkConfirmed = <A, E, R>(read: Effect.Effect<A, E, R>) =>
  Effect.gen(function* () {
    const before = (yield* PgCache.stats).confirmations
    const fiber = yield* Effect.forkChild(read)
    yield* until(Effect.map(PgCache.stats, ({ confirmations }) => confirmations > before))
    return fiber
  })

/** Runs a test on a layer for `users`. `logged` gives the lines of the log that contain a text. */
export const inLayer = <A, E, R>(
  test: (logged: (part: string) => ReadonlyArray<string>) => Effect.Effect<A, E, R>,
  options: PgCache.LayerOptions = {}
) => {
  const { layer, lines } = recorder()
  const logged = (part: string) => lines.map(({ text }) => text).filter((text) => text.includes(part))
  return test(logged).pipe(Effect.provide(PgCache.layer([users], options)), Effect.provide(layer))
}
