/** Changes that a rule misses. It cannot name their entries, so all loaded values are loaded again. */
import { describe, expect, layer } from "@effect/vitest"
import { Effect, Schema } from "effect"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Postgres from "../../../support/postgres.ts"
import { shop } from "../../../support/prices.ts"
import { poll } from "../../../support/until.ts"
import { guardedProcess } from "../../guarded.ts"
import { hasLost, isolated, leaveOpen, notes, ofUsers, run, serverLayer, start, users } from "../../support.ts"

const rules = [ofUsers()]
const migrated = run("insert into users values (1, 'old')", Outbox.migration(rules))

/** A process whose `loads` says for each step how many values it loads afterwards. */
const started = (read: ReturnType<typeof shop>["read"]) =>
  Effect.map(guardedProcess(rules), (self) => ({
    ...self,
    loads: Effect.map(self.run(read), ({ loads }) => loads),
    loadsAfterCheck: Effect.map(Effect.andThen(self.check, self.run(read)), ({ loads }) => loads)
  }))

describe.skipIf(!Postgres.isInstalled)("with PostgreSQL", () =>
  layer(serverLayer, { excludeTestServices: true })("with rules, loaded values are loaded again", (it) => {
    it.effect("when a change is not recorded, and when its transaction commits", () =>
      Effect.gen(function* () {
        const { fill, keptCarts, keys, read, size } = shop(2)
        const { loadsAfterCheck, run: inProcess } = yield* Effect.andThen(migrated, started(read))
        yield* inProcess(fill)
        expect(yield* loadsAfterCheck).toBe(0)
        const unlock = yield* leaveOpen(`lock ${notes}`)
        const commit = yield* leaveOpen("update users set name = 'new'")
        yield* unlock
        expect([yield* hasLost, yield* loadsAfterCheck, yield* loadsAfterCheck]).toEqual([true, size, 0])
        yield* commit
        expect([yield* loadsAfterCheck, yield* loadsAfterCheck]).toEqual([size, 0])
        yield* leaveOpen("select txid_current()")
        expect([yield* (yield* started(read)).loads, yield* inProcess(keptCarts)]).toEqual([0, keys])
      }).pipe(isolated())
    )

    it.effect("once for all processes when records are lost, also if only a later process sees that", () =>
      Effect.gen(function* () {
        const { read, size } = shop(2)
        const first = yield* Effect.andThen(migrated, started(read))
        yield* first.loads
        expect(yield* (yield* started(read)).loads).toBe(0)
        yield* run(`truncate ${notes}`)
        expect([yield* (yield* started(read)).loads, yield* first.loadsAfterCheck]).toEqual([size, 0])
      }).pipe(isolated())
    )

    it.effect("when a rule has failed on a change", () =>
      Effect.gen(function* () {
        const failing = Outbox.rule({
          name: "users",
          table: "users",
          columns: { id: Schema.NumberFromString },
          store: users,
          keys: () => {
            throw new Error("a mistake")
          }
        })
        const { read } = shop(2)
        yield* Effect.all([migrated, start([failing]), read, run("update users set name = 'new'")])
        yield* poll(read, ({ loads }) => loads > 0)
        yield* poll(read, ({ loads }) => loads === 0)
      }).pipe(isolated())
    )
  })
)
