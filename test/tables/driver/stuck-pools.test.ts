/** Shared loads while transactions fill a wrapped pool. The tests advance the timer that watches the pool. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.
import { assert, describe, layer } from "@effect/vitest"
import { Effect } from "effect"
import { vi } from "vitest"
import { serverLayer } from "../../outbox/support.ts"
import * as Postgres from "../../support/postgres.ts"
import { until } from "../../support/until.ts"
import { rename } from "./kinds.ts"
import { exec, names, promised, secondPool } from "./support.ts"
import { apart, begin, gate, load, pair, pools, sharingReaders, tracked, waiters, withService } from "./untracked.ts"

const [onPg, onPostgresJs] = [pair("promises on a Pool of pg"), pair("templates on postgres.js")]

/** The cache's nodes start earlier, and so keep their real timers. */
const withTimer = (one, test) =>
  withService(one, (service) => {
    vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] })
    return test(service).finally(() => vi.useRealTimers())
  })

/** Starts a read, and returns when its load has begun. */
const lead = async ({ run }, load, reader = sharingReaders.getOrElse) => {
  const begun = gate()
  const result = run(reader(Effect.andThen(Effect.sync(begun.open), load)))
  await Promise.race([begun.opened, result])
  return { result }
}

/** Lets time pass until the reads have ended. */
const outcomes = async ({ run }, reads) => {
  let hasEnded = false
  const all = Promise.all(reads).finally(() => {
    hasEnded = true
  })
  await run(
    until("the reads in transactions end", () => {
      vi.advanceTimersByTime(100)
      return hasEnded
    })
  )
  return all
}

/** A load waits for a connection, and then each of the transactions that fill the pool reads its key. */
const assertNoDeadlock = async (service, transactions, reader = sharingReaders.getOrElse) => {
  const { result } = await lead(service, load(service.db, 1), reader)
  const reads = transactions.map((tx) => service.run(reader(load(tx, 1))))
  const inside = await outcomes(service, reads).finally(() => commitAll(transactions))
  assert.deepStrictEqual(new Set([...inside, await result]), new Set(["old"]))
}

/** Whether a caller still waits for another's load after `meanwhile`. Neither of them needs the pool. */
const keepsWaiting = async (service, meanwhile) => {
  const done = gate()
  const failure = Effect.andThen(
    promised(() => done.opened),
    Effect.fail("shared")
  )
  // A failure is not cached, so only a caller who has waited gets it.
  const { result } = await lead(service, failure, (load) => Effect.flip(names.getOrElse(1, load)))
  const [other] = await waiters(service, [Effect.flip(names.getOrElse(1, Effect.fail("own")))])
  await meanwhile()
  await new Promise(setImmediate)
  done.open()
  await result
  return (await other) === "shared"
}

const pass = (millis: number) => () => vi.advanceTimersByTime(millis)

const fill = async (transaction) => [await begin(transaction), await begin(transaction)]

const commitAll = (transactions) => Promise.all(transactions.map((tx) => tx.commit()))

describe.skipIf(!Postgres.isInstalled)("a wrapped pool that is full", () => {
  layer(serverLayer, { excludeTestServices: true })((it) => {
    for (const one of pools) {
      it.effect(`does not deadlock its untracked transactions: ${one.name}`, () =>
        withTimer(one, async (service) => {
          await assertNoDeadlock(service, await fill(service.db.transaction))
          assert.strictEqual(vi.getTimerCount(), 0)
        })
      )
    }

    for (const name of ["Drizzle on PGlite", "Drizzle on a Client of pg"]) {
      it.effect(`does not deadlock if it is one connection: ${name}`, () =>
        withTimer(pair(name), async (service) => assertNoDeadlock(service, [await begin(service.db.transaction)]))
      )
    }

    for (const [name, reader] of Object.entries(sharingReaders)) {
      it.effect(`does not deadlock by ${name}`, () =>
        withTimer(onPg, async (service) => assertNoDeadlock(service, await fill(service.db.transaction), reader))
      )
    }

    it.effect("does not let later transactions wait for the same load again", () =>
      withTimer(onPg, async (service) => {
        const all = await fill(service.db.transaction)
        const { result } = await lead(service, load(service.db, 1))
        await outcomes(service, [service.read(all[0], 1)])
        // No time passes for this read.
        const later = await service.read(all[1], 1)
        await commitAll(all)
        assert.deepStrictEqual([later, await result], ["old", "old"])
      })
    )

    it.effect("nor for a load that had no waiter when the pool stood still", () =>
      withTimer(onPg, async (service) => {
        const all = await fill(service.db.transaction)
        const { result } = await lead(service, load(service.db, 1))
        vi.advanceTimersByTime(600)
        const later = await service.read(all[1], 1)
        await commitAll(all)
        assert.deepStrictEqual([later, await result], ["old", "old"])
      })
    )

    it.effect("does not deadlock a transaction that reads a store between the rows of a cursor", () =>
      withTimer(onPostgresJs, async (service) => {
        const other = await begin(tracked[0].track(service))
        const byCallback = (rows, body) => rows.cursor(body)
        const byIterator = async (rows, body) => {
          for await (const _ of rows.cursor()) await body()
        }
        for (const forEach of [byCallback, byIterator]) {
          const tx = await begin((body) => service.driver.begin(async (sql) => forEach(sql`select 1`, body)))
          assert.isFalse(await keepsWaiting(service, pass(600)).finally(tx.commit))
        }
        await other.commit()
      })
    )

    for (const one of [onPg, onPostgresJs]) {
      const checkOut = (driver) => (one === onPg ? driver.connect() : driver.reserve())

      it.effect(`does not deadlock beside a connection that waits for the transaction's lock: ${one.name}`, () =>
        withTimer(one, async (service) => {
          const tx = await begin(service.db.transaction)
          await tx.run(rename(9))
          const blocked = service.db.run(rename(9))
          const locks = promised(() =>
            tx.run("select 1 from pg_locks where pg_backend_pid() = any(pg_blocking_pids(pid))")
          )
          await service.run(until(Effect.map(locks, (rows) => rows.length > 0)))
          await assertNoDeadlock(service, [tx])
          await blocked
        })
      )

      it.effect(`does not deadlock beside a connection that listens: ${one.name}`, () =>
        withTimer(one, async (service) => {
          const listener = await checkOut(service.driver)
          await exec(listener, "listen news")
          await assertNoDeadlock(service, [await begin(service.db.transaction)]).finally(() => listener.release())
        })
      )

      it.effect(`ends a wait after half a second, and shares loads again once it moves: ${one.name}`, () =>
        withTimer(one, async (service) => {
          const all = await fill(service.db.transaction)
          const kept = [await keepsWaiting(service, pass(499)), await keepsWaiting(service, pass(101))]
          await all[0].inBody("select 1")
          kept.push(await keepsWaiting(service, pass(499)))
          await all[0].commit()
          kept.push(await keepsWaiting(service, pass(5000)))
          await all[1].commit()
          assert.deepStrictEqual(kept, [true, false, true, true])
        })
      )

      it.effect(`keeps sharing while a connection answers or is returned: ${one.name}`, () =>
        withTimer(one, async (service) => {
          const tx = await begin(service.db.transaction)
          let held = await checkOut(service.driver)
          const handOn = async () => {
            const next = checkOut(service.driver)
            held.release()
            held = await next
          }
          const isKept = await keepsWaiting(service, async () => {
            for (const move of [() => tx.run("select 1"), () => exec(held, "select 1"), handOn]) {
              await move()
              vi.advanceTimersByTime(400)
            }
          })
          held.release()
          await tx.commit()
          assert.isTrue(isKept)
        })
      )

      it.effect(`keeps sharing while its transactions wait for a statement or a commit: ${one.name}`, () =>
        withTimer(one, async (service) => {
          const { db, raw, run } = service
          const outside = one.use(await run(secondPool(raw)))
          await db.run("insert into owners values (2)")
          const keeper = await begin(outside.transaction)
          await keeper.run("select from owners for update")
          const slow = ["select from owners for share", "update items set owner = 2 where id = 9"].map((text) =>
            apart(() => db.transaction((tx) => tx.run(text)))
          )
          const blocked =
            "select 1 from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock'"
          await run(until(promised(async () => (await outside.run(blocked)).length === 2)))
          const isKept = await keepsWaiting(service, pass(5000))
          await Promise.all([keeper.commit(), ...slow])
          assert.isTrue(isKept)
        })
      )
    }

    for (const one of tracked) {
      it.effect(`keeps sharing if its idle transactions are tracked: ${one.name}`, () =>
        withTimer(one, async (service) => {
          const all = await Promise.all([begin(one.track(service)), begin(one.track(service))])
          assert.isTrue(await keepsWaiting(service, pass(5000)).finally(() => commitAll(all)))
        })
      )
    }
  })
})
