/** Readers of declared tables, and which of them a write invalidates. */
import { assert } from "@effect/vitest"
import { Effect, Logger, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { run } from "./support.ts"

export const store = GhostDB.store("reader", Schema.Number, { ttl: "1 hour", readTimeout: "1 minute" })

let loads = 0

/** Each load has a value of its own. */
export const nextLoad = () => ++loads

export const load = (...rows: ReadonlyArray<Outbox.Rows>) => Effect.map(Outbox.reads(...rows), nextLoad)

export type Read = Effect.Effect<number, never, GhostDB>

export const readersOf = (all: Readonly<Record<string, Outbox.Rows>>): Record<string, Read> =>
  Object.fromEntries(Object.entries(all).map(([name, rows]) => [name, store.getOrElse(name, load(rows))]))

/** The names of the readers that load again after a write. */
export const missedAfter = <E, R>(readers: Readonly<Record<string, Read>>, write: Effect.Effect<unknown, E, R>) =>
  Effect.gen(function* () {
    const before = yield* Effect.all(readers)
    yield* write
    const after = yield* Effect.all(readers)
    return Object.keys(readers)
      .filter((name) => after[name] !== before[name])
      .join(" ")
  })

/** Asserts which readers each statement invalidates. */
export const expectMisses = (readers: Readonly<Record<string, Read>>, cases: Readonly<Record<string, string>>) =>
  Effect.forEach(Object.entries(cases), ([statement, names]) =>
    Effect.map(missedAfter(readers, run(statement)), (missed) => assert.strictEqual(missed, names, statement))
  )

export const logOf = <E, R>(effect: Effect.Effect<unknown, E, R>) => {
  const lines: Array<string> = []
  const logger = Logger.make(({ message }) => void lines.push(String(message)))
  return Effect.map(Effect.provide(effect, Logger.layer([logger])), () => lines.join("\n"))
}
