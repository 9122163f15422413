/** A table whose rows each lead to the items of one organisation, and a gate before the plans and key lookups of all processes. */
import { Effect, Latch, Semaphore } from "effect"
import type { SqlClient } from "effect/sql"
import type { History, Value } from "./History.ts"
import { orgs } from "./Program.ts"

export const table = `
  create table pointers (key int primary key, target int, moves int default 0);
  insert into pointers select org, org from unnest(array[${orgs}]) as org`

/** A pointer's version counts as that of a further organisation. */
const orgOf = (key: number) => 10 + key

export class Joins {
  readonly #sql: SqlClient.SqlClient
  readonly #history: History
  readonly #gate = Latch.makeUnsafe(true)
  readonly #arrived = Latch.makeUnsafe()
  readonly #turn = Semaphore.makeUnsafe(1)

  /** Only plans and key lookups reserve a connection of the application's client. */
  constructor(sql: SqlClient.SqlClient, history: History) {
    this.#sql = sql
    this.#history = history
    Object.assign(sql, { reserve: Effect.andThen(Effect.andThen(this.#arrived.open, this.#gate.await), sql.reserve) })
  }

  /** Reads a pointer and its items. Each `shape` needs a plan of its own. */
  select(key: number, shape: number): Effect.Effect<Value["cells"]> {
    const rows = this.#sql.unsafe<Value["cells"][number] & { readonly moves: number }>(
      `select org, writer, sum(n)::int as version, min(moves) as moves from pointers join items on org = target
      where key = $1 and writer >= 0 and ${shape} >= 0 group by 1, 2`,
      [key]
    )
    return Effect.map(Effect.uninterruptible(Effect.orDie(rows)), (all) =>
      all.flatMap(({ moves, ...cell }) => [cell, { org: orgOf(key), writer: 0, version: moves }])
    )
  }

  /** Runs an effect while plans and key lookups wait. It gets an effect that ends when one of them does. */
  whileHeld<A, R>(use: (arrival: Effect.Effect<void>) => Effect.Effect<A, never, R>): Effect.Effect<A, never, R> {
    const hold = Effect.andThen(this.#arrived.close, this.#gate.close)
    return this.#turn.withPermit(Effect.ensuring(Effect.andThen(hold, use(this.#arrived.await)), this.#gate.open))
  }

  /** Leads a pointer to the next organisation. Call it only inside `whileHeld`, so that its versions stay in order. */
  move(key: number): Effect.Effect<void> {
    return Effect.suspend(() => {
      const { commits, now } = this.#history
      const org = orgOf(key)
      const version = commits.filter((commit) => commit.org === org).length + 1
      const commit = { ...this.#history.open(), org, writer: 0, version, notes: 1, isBulk: false }
      commits.push(commit)
      const text = `update pointers set target = target % ${orgs.length} + 1, moves = moves + 1 where key = ${key}`
      return Effect.map(Effect.orDie(this.#sql.unsafe(text)), () => {
        commit.ended = now()
      })
    })
  }
}
