/**
 * Counts the hits that untracked transactions cost although they read no store. The callers take single steps
 * in a seeded order, so the overlaps do not depend on the machine.
 */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.
import { assert, describe, layer } from "@effect/vitest"
import { Effect } from "effect"
import { GhostDBTest, Transactions } from "effect-ghostdb"
import { serverLayer } from "../../outbox/support.ts"
import * as Postgres from "../../support/postgres.ts"
import { rename } from "./kinds.ts"
import { database, fill, isCached, pgPool, promised } from "./support.ts"
import { begin, pair, paused, select, withService } from "./untracked.ts"

const [callers, requests, rows] = [10, 800, 100]

/**
 * Every twentieth request updates and reads a row in a transaction, and the others read a row through the cache. A hit
 * takes no step, so most callers are in a transaction at any time.
 */
const count = async (service, transaction) => {
  let seed = 1
  const below = (limit: number) => {
    seed = (seed * 48271) % 2147483647
    return seed % limit
  }
  const counts = { requests: 0, hits: 0, misses: 0 }
  /** No request takes a row that another is using, since its step would wait for the other's. */
  const busy = new Set<number>()
  async function* caller() {
    while (counts.requests < requests) {
      const id = 1 + below(rows)
      if (busy.has(id)) continue
      busy.add(id)
      if (++counts.requests % 20 === 0) {
        const tx = await begin(transaction)
        yield
        yield await tx.inBody(rename(id))
        yield await tx.inBody(select(id))
        await tx.commit()
      } else if (await service.run(isCached(id))) counts.hits++
      else {
        counts.misses++
        const finish = await paused(service, service.db, id)
        yield* ["the query", "its answer"]
        await finish()
      }
      busy.delete(id)
    }
  }
  await service.run(fill(...Array.from({ length: rows }, (_, at) => at + 1)))
  const actors = Array.from({ length: callers }, caller)
  while (actors.length > 0) {
    const at = below(actors.length)
    if ((await actors[at].next()).done) actors.splice(at, 1)
  }
  return counts
}

describe.skipIf(!Postgres.isInstalled)("untracked transactions that read no store", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    const connect = Effect.flatMap(database, (url) => pgPool(url, { max: callers }))

    it.effect("cost no more hits than tracked ones", () =>
      withService(
        { ...pair("promises on a Pool of pg"), connect },
        async (service) => {
          const { db, run } = service
          await db.run(`insert into items select id, 'old', 1 from generate_series(21, ${rows}) as id`)
          const helper = Transactions.fromCallback(db.transaction)
          const tracked = await count(service, (body) => run(helper((tx) => promised(() => body(tx)))))
          const untracked = await count(service, db.transaction)
          assert.isAtLeast(untracked.hits, tracked.hits, JSON.stringify({ tracked, untracked }))
        },
        GhostDBTest
      )
    )
  })
})
