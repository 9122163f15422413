/** The troubles that the cache, the layer and the database can be put in while a write waits. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.
import { assert } from "@effect/vitest"
import { Effect, Fiber, Latch } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"
import { setLimits } from "../../outbox/timeLimits.ts"
import { until } from "../../support/until.ts"
import { pgClient, pgPool, postgresJs, promised, startIdle, unawaited } from "./support.ts"

export const rename = (id: number) => `update items set name = 'new' where id = ${id}`

export const pools = { "a Pool of pg": pgPool, "postgres.js": postgresJs }

/**
 * Starts a layer whose invalidations have no end, not even a deadline, until `answers` is opened.
 */
export const startGated = (driver) =>
  Effect.gen(function* () {
    const [client, answers] = [yield* GhostDB, yield* Latch.make(true)]
    const gate = { answers, asked: 0 }
    const put = (...parts) =>
      Effect.suspend(() => {
        gate.asked++
        return Effect.ensuring(
          Effect.andThen(answers.await, client.put(...parts)),
          Effect.sync(() => gate.asked--)
        )
      })
    yield* Effect.provideService(startIdle({ driver }), GhostDB, { ...client, put })
    yield* Effect.addFinalizer(() => answers.open)
    yield* answers.close
    return { answers, isAsked: until(Effect.sync(() => gate.asked > 0)) }
  })

/** The time limit after which writers give way in these tests, in milliseconds. */
export const brief = 150

/** Whether a writer outlasts that limit several times over. */
export const isStillWaiting = (writer) =>
  Effect.map(Effect.timeoutOption(Fiber.await(writer), 4 * brief), ({ _tag }) => _tag === "None")

/** Makes all nodes hang, which writers notice after a {@link brief} time, and gives the effect that heals them. */
export const hang = Effect.gen(function* () {
  const cluster = yield* TestCluster
  yield* setLimits({ cache: brief })
  yield* Effect.forEach(cluster.nodes, (node) => cluster.inject(node, "hang"))
  return { heal: cluster.heal() }
})

/** Asserts that the first writer who has left its records did so to give way, and not because its time was up. */
export const gaveWay = (log: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const ofWriter = () => unawaited(log)[0]
    yield* until(Effect.sync(() => ofWriter() !== undefined))
    assert.match(ofWriter(), /stopped waiting/)
  })

/** Ends the sessions that meet a condition on `pg_stat_activity`, and waits until they are gone. */
export const terminate = (admin, where: string) =>
  Effect.gen(function* () {
    const all = `select pg_terminate_backend(pid) from pg_stat_activity where datname = current_database() and ${where}`
    yield* until(promised(async () => (await admin.query(all)).rows.length > 0))
    yield* until(promised(async () => (await admin.query(all)).rows.length === 0))
  })

/**
 * Makes the layer's next query wait for a lock. It gives the effects that wait until it does, and that end the lock.
 */
export const lockNotes = (url: string) =>
  Effect.gen(function* () {
    const [locker, admin] = [yield* pgClient(url), yield* pgClient(url)]
    yield* promised(() => locker.query("begin; lock ghostdb.ghostdb_outbox"))
    const blocked = "select from pg_stat_activity where wait_event_type = 'Lock' and datname = current_database()"
    return {
      isBlocked: until(promised(async () => (await admin.query(blocked)).rows.length > 0)),
      unlock: promised(() => locker.query("rollback"))
    }
  })
