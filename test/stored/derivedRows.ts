/** Shows that a database's triggers and its plan function together give a query the rows that it reads. */
import { deepStrictEqual } from "node:assert/strict"
import { Effect } from "effect"
import { run } from "../outbox/support.ts"
import { findName } from "../pgcache/support.ts"
import { until } from "../support/until.ts"

/** Fails unless the cached name of user 1 outlasts a write of another row, and ends with a write of its own. */
export const expectDerivedRows = <E, R>(cache: (load: typeof findName) => Effect.Effect<string | null, E, R>) =>
  Effect.gen(function* () {
    let loads = 0
    const cached = cache((id) => Effect.tap(findName(id), () => Effect.sync(() => loads++)))
    const read = Effect.suspend(() => {
      const before = loads
      return Effect.map(cached, (name) => ({ name, isHit: loads === before }))
    })
    yield* run("delete from users", "insert into users values (1, 'old'), (2, 'old')")
    yield* until(Effect.map(read, ({ isHit }) => isHit))
    yield* run("update users set name = 'new' where id = 2")
    deepStrictEqual(yield* read, { name: "old", isHit: true })
    yield* run("update users set name = 'new' where id = 1")
    deepStrictEqual(yield* read, { name: "new", isHit: false })
  })
