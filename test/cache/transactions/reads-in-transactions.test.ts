/** The warning of a store that caches nothing, because nearly all its reads are in transactions. */
import { expect } from "@effect/vitest"
import { Effect, Request, Schema } from "effect"
import { GhostDB, Resolver, Transactions } from "effect-ghostdb"
import { test } from "../../support/logged.ts"
import * as Requests from "../../support/Requests.ts"
import * as TestClock from "../../support/TestClock.ts"

const { around } = Transactions

const options = { key: Schema.Number, ttl: "1 hour" } as const
const numbers = GhostDB.store("number", Schema.Number, options)
const pages = GhostDB.store("page", Schema.Number, options)
const sessions = GhostDB.store("session", Schema.Number, { ...options, transactional: false })

const read = (key: number) => numbers.getOrElse(key, Effect.succeed(key))

interface Get extends Request.Request<number> {
  readonly _tag: "Get"
  readonly id: number
}

const request = (id: number) =>
  Effect.flatMap(
    Resolver.cached(
      Requests.fromFunction((get: Get) => get.id),
      { store: numbers, key: ({ id }) => id }
    ),
    (resolver) => Effect.request(Request.tagged<Get>("Get")({ id }), resolver)
  )

type Program = Effect.Effect<unknown, unknown, GhostDB>

const times = (count: number, step: (at: number) => Program): Program =>
  Effect.forEach(Array(count).keys(), step, { discard: true })

/** Takes 120 steps, of which the last 60 come after a minute. */
const slowly = (step: (at: number) => Program): Program =>
  times(120, (at) => Effect.andThen(at === 60 ? TestClock.adjust("1 minute") : Effect.void, step(at)))

const warning: Record<string, Program> = {
  "a transaction around each request": slowly((at) => around(read(at % 10))),
  "a thousand such requests at once": times(1010, (at) => around(read(at % 10))),
  "a few reads outside them": slowly((at) => (at % 30 === 0 ? read(1) : around(read(1)))),
  "batches of keys": slowly(() =>
    around(numbers.getOrElseMany([1, 2], (keys) => Effect.succeed(keys.map((key) => [key, key] as const))))
  ),
  "a cached resolver": slowly(() => around(request(1)))
}

const silent: Record<string, Program> = {
  "some reads outside transactions": slowly((at) =>
    Effect.all([around(read(1)), at % 10 === 0 ? read(1) : Effect.void])
  ),
  "reads by get outside transactions": slowly(() => Effect.all([around(read(1)), numbers.get(1)])),
  "a batch of transactions at the start": Effect.andThen(
    times(500, () => around(read(1))),
    slowly((at) => (at % 2 === 0 ? read(1) : around(read(1))))
  ),
  "transactions that each have their own key": slowly((at) => around(times(3, () => read(at)))),
  "two long transactions": times(2, () => around(slowly((at) => read(at % 10)))),
  "a rare transaction": times(90, () => Effect.andThen(TestClock.adjust("1 minute"), around(read(1)))),
  "a transaction inside a load": slowly((at) => pages.getOrElse(at, around(read(1)))),
  "a store that ignores transactions": slowly(() => around(sessions.getOrElse(1, Effect.succeed(1))))
}

for (const [name, program] of Object.entries(warning)) {
  test(`a store warns once of ${name}`, (logged) =>
    Effect.map(program, () =>
      expect(logged("nearly all")).toEqual([expect.stringMatching(/the store "number".*inside the load/)])
    ))
}

for (const [name, program] of Object.entries(silent)) {
  test(`a store does not warn of ${name}`, (logged) =>
    Effect.map(program, () => expect(logged("nearly all")).toEqual([])))
}
