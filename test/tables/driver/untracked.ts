/** What the tests of untracked transactions share: a service that reads a store, and transactions that stay open. */
// @ts-nocheck: These tests call several versions of several drivers by their shapes.
import { AsyncResource } from "node:async_hooks"
import { sql } from "drizzle-orm"
import { drizzle as onPg } from "drizzle-orm/node-postgres"
import { Clock, Effect, Request, Schema } from "effect"
import { GhostDB, Resolver, Transactions } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { withoutPeriods } from "../../outbox/support.ts"
import * as Requests from "../../support/Requests.ts"
import { until } from "../../support/until.ts"
import { items, migrate, names, pairs, promised, secondPool, startIdle, withCache } from "./support.ts"

export const select = (id: number) => `select name from items where id = ${id}`

/** A promise with the function that resolves it. */
export const gate = () => {
  let open: (value?: unknown) => void
  const opened = new Promise((resolve) => {
    open = resolve
  })
  return { open, opened }
}

/** The load of an item's name through `on`, which is a library or one of its transactions. */
export const load = (on, id: number, text = select(id)) =>
  Effect.andThen(
    Outbox.reads(items.where({ id })),
    promised(async () => (await on.run(text))[0].name)
  )

/** Starts a load of an item, which pauses after its query. It gives the function that lets the load end. */
export const paused = async ({ run }, on, id) => {
  const [asked, done] = [gate(), gate()]
  const pause = promised(() => {
    asked.open()
    return done.opened
  })
  const result = run(
    names.getOrElse(
      id,
      Effect.tap(load(on, id), () => pause)
    )
  )
  await Promise.race([asked.opened, result])
  return () => {
    done.open()
    return result
  }
}

/** Runs an asynchronous test on a wrapped driver with an outbox. No time limit of its reads is ever reached. */
export const withService = ({ connect, use }, test, cache = undefined) =>
  withCache(
    (log) =>
      Effect.gen(function* () {
        const raw = yield* connect
        yield* migrate(raw)
        yield* startIdle({ driver: yield* secondPool(raw) })
        const [driver, runtime, clock] = [Outbox.driver(raw), yield* Effect.context(), yield* withoutPeriods()]
        const run = (effect) => Effect.runPromiseWith(runtime)(Effect.provideService(effect, Clock.Clock, clock))
        const settled = (effect) => run(Effect.andThen(GhostDB.awaitIdle, effect))
        const read = (on, id, text) => run(names.getOrElse(id, load(on, id, text)))
        yield* promised(() => test({ db: use(driver), driver, log, raw, read, run, settled }))
      }),
    cache
  )

export const pair = (name: string) => pairs.find((one) => one.name === name)

export const pools = pairs.filter(({ name }) => /Pool|postgres\.js/.test(name))

const refusal = new Error("refused")

/** Runs `body` in a transaction or a savepoint that is rolled back, and gives its value. */
export const rolledBack = async (db, body) => {
  let value: unknown
  const refuse = async (tx) => {
    value = await body(tx)
    throw refusal
  }
  await db.transaction(refuse).catch((error) => error === refusal || Promise.reject(error))
  return value
}

/** Starts a request, whose async context stays its own. */
export const apart = (request) => new AsyncResource("request").runInAsyncScope(request)

/**
 * Begins a transaction, which stays open until its `commit` is called. The caller does not get its mark, so `run` sends
 * a statement without that, and `inBody` with it.
 */
export const begin = async (transaction) => {
  const [begun, done] = [gate(), gate()]
  const ended = apart(() =>
    transaction((tx) => {
      begun.open({ tx, inBody: AsyncResource.bind((text) => tx.run(text)) })
      return done.opened
    })
  )
  const { inBody, tx } = await Promise.race([begun.opened, ended])
  const commit = () => {
    done.open()
    return ended
  }
  return { ...tx, commit, inBody }
}

/** The ways to track a transaction on a pool. `track` gives a function like a library's `transaction`. */
export const tracked = [
  ...pools.map((one) => ({
    ...one,
    name: `fromCallback with ${one.name}`,
    track:
      ({ db, run }) =>
      (body) =>
        run(Transactions.fromCallback(db.transaction)((tx) => promised(() => body(tx))))
  })),
  ...pools
    .filter(({ name }) => name.startsWith("Drizzle"))
    .map((one) => ({
      ...one,
      name: `around with ${one.name}`,
      track:
        ({ db, run }) =>
        (body) =>
          run(Transactions.around(promised(() => db.transaction(body))))
    })),
  {
    ...pair("Drizzle on a Pool of pg"),
    name: "Transactions.drizzle",
    track:
      ({ driver, run }) =>
      (body) =>
        run(
          Transactions.drizzle(onPg({ client: driver }))((tx) =>
            promised(() => body({ run: (text) => tx.execute(sql.raw(text)) }))
          )
        )
  }
]

const storeWith = (name: string, options = {}) =>
  GhostDB.store(name, Schema.String, { key: Schema.Number, ttl: "1 hour", ...options })

class NameOf extends Request.TaggedClass("NameOf")<{ readonly id: number }, string, never> {}

let outerKeys = 0

/** The ways to read one entry by a load that callers share. */
export const sharingReaders = {
  getOrElse: (load) => names.getOrElse(1, load),
  getOrElseMany: (load) =>
    Effect.map(
      names.getOrElseMany([1, 2], (ids) => Effect.map(load, (name) => ids.map((id) => [id, name]))),
      (all) => all.get(1)
    ),
  memoize: (load) =>
    GhostDB.memoize("memoized", (_id) => load, {
      args: Schema.Tuple([Schema.Number]),
      schema: Schema.String,
      ttl: "1 hour"
    })(1),
  "a batched traversal": (load) =>
    Effect.map(
      Effect.forEach([1, 1], (id) => names.getOrElse(id, load), { concurrency: "unbounded" }),
      ([name]) => name
    ),
  "an outer load": (load) => storeWith("outer").getOrElse(0, names.getOrElse(1, load)),
  "an inner load": (load) => storeWith("outer").getOrElse(++outerKeys, names.getOrElse(1, load)),
  "a load with a lock": (load) => storeWith("locked", { lock: { lease: "1 hour", wait: "1 hour" } }).getOrElse(1, load),
  "a load with a timeout": (load) => storeWith("limited", { timeout: { hard: "1 hour" } }).getOrElse(1, load)
}

const resolvedIn = (store) => (load) =>
  Effect.flatMap(
    Resolver.cached(
      Requests.fromEffect(() => load),
      { store, key: ({ id }) => id }
    ),
    (resolver) => Effect.request(new NameOf({ id: 1 }), resolver)
  )

export const readers = {
  ...sharingReaders,
  "a cached resolver": resolvedIn(names),
  "a cached resolver with the user's own store": resolvedIn({
    ...names,
    putMany: (...parts) => names.putMany(...parts)
  })
}

/** Starts reads whose key is being loaded, and gives their promises once each has counted a miss. */
export const waiters = async ({ run }, reads) => {
  const misses = Effect.map(GhostDB.storeStats, (all) => all.reduce((sum, { misses }) => sum + misses, 0))
  const before = await run(misses)
  const results = reads.map((read) => run(read))
  await run(until(Effect.map(misses, (count) => count >= before + reads.length)))
  return results
}
