/** A change that its trigger could not record, and whose transaction commits only after a layer has noticed that. */
import { describe, expect, layer } from "@effect/vitest"
import { Effect, Schema } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Names from "../../../src/outbox/declare/Names.ts"
import * as Postgres from "../../support/postgres.ts"
import { poll } from "../../support/until.ts"
import { guardedProcess } from "../guarded.ts"
import { missedAfter, readersOf } from "../readers.ts"
import {
  becomesHealthy,
  hasLost,
  isolated,
  leaveOpen,
  notes,
  run,
  serverLayer,
  start,
  value,
  withQuickChecks
} from "../support.ts"

const users = Outbox.table("users", { id: "integer" })
const readers = readersOf({ users: users.all })

const migrated = run("insert into users values (1, 'old'), (2, 'old')", Outbox.migration([users]))

/** Updates a user while the outbox is locked, and gives the effect that commits. */
const unrecorded = (id = 1) =>
  Effect.gen(function* () {
    const unlock = yield* leaveOpen(`lock ${notes}`)
    const commit = yield* leaveOpen(`update users set name = 'new' where id = ${id}`)
    yield* unlock
    expect(yield* hasLost).toBe(true)
    return commit
  })

const unrelated = leaveOpen("select txid_current()")

const started = Effect.map(guardedProcess([users]), (self) => ({
  ...self,
  /** Whether a value that is cached before the effect is gone after it and the next check. */
  invalidates: <E = never, R = never>(effect: Effect.Effect<unknown, E, R> = Effect.void) =>
    Effect.map(self.run(missedAfter(readers, Effect.andThen(effect, self.check))), (missed) => missed !== "")
}))

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("an unrecorded change that commits after a check", (it) => {
    for (const isListed of [true, false]) {
      it.effect(`is invalidated by the next one, if the snapshot ${isListed ? "lists" : "omits"} its transaction`, () =>
        Effect.gen(function* () {
          const { invalidates } = yield* Effect.andThen(migrated, started)
          const commit = yield* unrecorded()
          // A snapshot lists only the open transactions from before the latest that has ended.
          if (isListed) yield* run("select txid_current()")
          expect([yield* invalidates(), yield* invalidates()]).toEqual([true, false])
          expect([yield* invalidates(commit), yield* invalidates()]).toEqual([true, false])
        }).pipe(isolated())
      )
    }

    it.effect("is so beside a long transaction, which does not stop the caching, and later ones do not count", () =>
      Effect.gen(function* () {
        const { invalidates } = yield* Effect.andThen(migrated, started)
        const endLong = yield* unrelated
        const [first, second] = [yield* unrecorded(1), yield* unrecorded(2)]
        yield* run("select txid_current()")
        expect(yield* invalidates()).toBe(true)
        const endLater = yield* unrelated
        expect([yield* invalidates(second), yield* invalidates(first)]).toEqual([true, true])
        expect([yield* invalidates(endLater), yield* invalidates()]).toEqual([false, false])
        expect([yield* invalidates(endLong), yield* invalidates()]).toEqual([true, false])
      }).pipe(isolated())
    )

    it.effect("is invalidated by a process that has started after that check", () =>
      Effect.gen(function* () {
        const commit = yield* Effect.andThen(migrated, unrecorded())
        yield* Effect.scoped(Effect.flatMap(started, ({ check }) => check))
        const { invalidates } = yield* started
        expect([yield* invalidates(), yield* invalidates(commit)]).toEqual([false, true])
      }).pipe(isolated())
    )

    it.effect("is invalidated at the next start if no process ran at the commit", () =>
      Effect.gen(function* () {
        const commit = yield* Effect.andThen(migrated, unrecorded())
        const cached = Effect.scoped(Effect.flatMap(started, ({ run }) => run(readers.users!)))
        const before = yield* cached
        yield* commit
        expect(yield* cached).not.toBe(before)
      }).pipe(isolated())
    )

    it.effect("costs later starts nothing once it has been dealt with, whichever transactions are open", () =>
      Effect.gen(function* () {
        const first = yield* Effect.andThen(migrated, started)
        yield* first.invalidates(Effect.flatten(unrecorded()))
        const before = yield* first.run(readers.users!)
        const end = yield* unrelated
        const second = yield* started
        expect(yield* second.run(readers.users!)).toBe(before)
        expect(yield* second.invalidates(end)).toBe(false)
      }).pipe(isolated())
    )

    it.effect("is invalidated by a running layer", () =>
      Effect.gen(function* () {
        const name = Outbox.query("name", () => Effect.orDie(value("select name from users where id = 1")), {
          args: Schema.Tuple([]),
          schema: Schema.String,
          ttl: "1 hour",
          reads: () => [users.all]
        })
        yield* Effect.andThen(migrated, withQuickChecks(start([users])))
        const queue = Names.queue(users.name)
        yield* becomesHealthy(queue)
        const commit = yield* unrecorded()
        yield* becomesHealthy(queue, false)
        yield* poll(Effect.zip(readers.users!, readers.users!), ([one, other]) => one === other)
        expect(yield* name()).toBe("old")
        yield* commit
        yield* poll(name(), (name) => name === "new")
      }).pipe(isolated())
    )
  })
)
