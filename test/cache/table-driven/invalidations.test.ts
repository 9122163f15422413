/**
 * Every way to invalidate, against every rule that they share. `invalidators.ts` has the ways, and `table.ts` explains a
 * row. The rows that need Redis are in `test/redis/invalidation-table.test.ts`.
 */
import { describe } from "@effect/vitest"
import { Cause, Effect, Exit, Fiber, Latch, Option, Schema } from "effect"
import { GhostDB, type GhostDBService, type TestCluster, Transactions } from "effect-ghostdb"
import { settle } from "../../support/cache.ts"
import { anotherProcess, inProcess } from "../../support/clusters.ts"
import { heal, pass, refuse } from "../../support/logged.ts"
import { sqlClient } from "../../support/privateMembers.ts"
import { afterGet, tapped } from "../../support/tapped.ts"
import {
  afterWrite,
  byKey,
  byTag,
  invalidators,
  ofAdapters,
  ofKeyValues,
  ofPersistedCache,
  ofStores,
  plain,
  storeOf,
  type Way
} from "./invalidators.ts"
import {
  behindNearCache,
  elsewhere,
  heldUp,
  inA,
  inB,
  inject,
  inOutage,
  oneNode,
  retry,
  start,
  within
} from "./scenes.ts"
import { namesOf, table, without } from "./table.ts"

const rule = table(invalidators, oneNode)

const names = storeOf()
const pages = GhostDB.store("page", Schema.String, { ttl: "1 hour", inheritTags: false })
const ofFunctions = ["delete of memoize", "refresh of memoize", "invalidating of memoize"] as const

/** Interrupts an effect whose write the server does not get. */
const interrupted = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.gen(function* () {
    yield* inject("hang", ["put", "delete", "flush"])
    const fiber = yield* start(effect)
    yield* Effect.all([heal, Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber))])
  })

/** A process in which `before` and `after` run around each write. The second delays only the reply. */
const watched = (before: (key: string) => Effect.Effect<unknown>, after: Effect.Effect<unknown>) =>
  tapped((command, key, send) =>
    command === "put" || command === "delete"
      ? Effect.andThen(
          before(key),
          Effect.tap(send, ({ status }) => (status === 200 ? after : Effect.void))
        )
      : send
  )

describe("without trouble", () => {
  rule(
    "the entry ends for the caller's near cache and for other processes",
    { gives: ["old", "ended", "ended"] },
    (way) =>
      Effect.gen(function* () {
        const { fill, invalidate, state } = way()
        yield* fill
        return [yield* state, yield* Effect.andThen(invalidate, state), yield* elsewhere(state)]
      }).pipe(behindNearCache)
  )

  rule(
    "a later caller does not wait for a load that it has outdated",
    { ways: without(ofStores, "expireTags with keepStale", "expireAll with keepStale"), gives: "done" },
    (way) =>
      Effect.gen(function* () {
        const [{ invalidate, load }, db] = [way(), yield* GhostDB]
        // A tag that is only foreseen from the key may be wrong, and ends no load.
        const tagged = inProcess(db)(GhostDB.dependsOn(["user:1"]))
        const { finish } = yield* heldUp((row) => load(Effect.andThen(tagged, row)))
        yield* invalidate
        return yield* Effect.tap(within(1, Effect.as(load(Effect.succeed("new")), "done")), () => finish)
      })
  )

  for (const [when, times] of Object.entries({ "its first attempt": 1, "all its attempts": Infinity })) {
    rule(
      `a tag's entry ends although its version is written again during ${when}, as by a renewal`,
      { ways: byTag, gives: "ended" },
      (way) =>
        Effect.gen(function* () {
          const [{ fill, invalidate, state }, db] = [way(), yield* GhostDB]
          let left = times
          const renew = (key: string) =>
            Effect.flatMap(db.get(key), (version) =>
              Option.isSome(version) && left-- > 0 ? db.put(key, version.value, 3600) : Effect.void
            )
          const here = inProcess(yield* tapped(afterGet(renew)))
          yield* Effect.all([fill, here(invalidate)])
          return yield* state
        })
    )
  }

  for (const [time, millis] of [
    ["a moment", 10],
    ["three minutes", 180_000]
  ] as const) {
    rule(
      `another process's load that takes ${time} does not undo it`,
      {
        ways: [...ofStores, ...plain, ...ofPersistedCache],
        gives: "ended"
      },
      (way) =>
        Effect.gen(function* () {
          const { invalidate, load, state } = way()
          const { finish } = yield* heldUp((row) => elsewhere(load(row)))
          yield* Effect.all([pass(millis), invalidate, finish])
          return yield* state
        })
    )
  }
})

type Trouble = <A, E, R>(call: Effect.Effect<A, E, R>) => Effect.Effect<unknown, E, R | GhostDB | TestCluster>

/** The two rules for an invalidation that has not reached the server. */
const madeUpFor = (trouble: Trouble, ways = namesOf(invalidators)) => {
  const except = [
    { ways: plain, gives: "old", because: "plain commands are not retried" },
    { ways: ofKeyValues, gives: "old", because: "its values may have no other copy" }
  ]

  rule("the caller's process stops serving the entry at once", { ways, gives: "ended", except }, (way) =>
    Effect.gen(function* () {
      const { fill, invalidate, state } = way()
      yield* Effect.all([fill, state, trouble(invalidate)])
      return yield* state
    }).pipe(behindNearCache)
  )

  rule("it is sent again", { ways, gives: "ended", except }, (way) =>
    Effect.gen(function* () {
      const { fill, invalidate, state } = way()
      yield* Effect.all([fill, trouble(invalidate), retry])
      return yield* elsewhere(state)
    })
  )

  rule("it leaves alone what another process sets afterwards", { ways: ofKeyValues, gives: "old" }, (way) =>
    Effect.gen(function* () {
      const { fill, invalidate, state } = way()
      yield* Effect.all([fill, trouble(invalidate), elsewhere(fill), pass(10_000)])
      return yield* state
    })
  )
}

describe("outages", () => {
  const never = { ways: afterWrite, gives: { fails: false, failsIfOpen: false }, because: "the row has changed" }
  rule(
    "the caller gets an error, unless it fails open",
    { gives: { fails: true, failsIfOpen: false }, except: [never] },
    (way) =>
      Effect.gen(function* () {
        const { fill, invalidate } = way()
        yield* Effect.all([fill, inject("reset")])
        const [usual, open] = [yield* Effect.exit(invalidate), yield* Effect.exit(GhostDB.failOpen(invalidate))]
        // A client that closes would otherwise wait in real time for its retries. It pings a dead node every second.
        yield* Effect.all([heal, pass(1000), retry])
        return { fails: Exit.isFailure(usual), failsIfOpen: Exit.isFailure(open) }
      })
  )

  rule("a server that refuses only reads takes it all the same", { ways: ofStores, gives: [false, "ended"] }, (way) =>
    Effect.gen(function* () {
      const { fill, invalidate, state } = way()
      const [, , exit] = yield* Effect.all([fill, refuse("get"), Effect.exit(invalidate), heal, retry])
      return [Exit.isFailure(exit) && Cause.hasDies(exit.cause), yield* elsewhere(state)]
    })
  )

  madeUpFor(inOutage)
  describe("with failOpen", () => madeUpFor((call) => inOutage(GhostDB.failOpen(call))))

  rule(
    "after retries that fail and one that succeeds, the entry is cached again",
    { ways: ofStores, gives: ["ended", "old"] },
    (way) =>
      Effect.gen(function* () {
        const { fill, invalidate, state } = way()
        yield* Effect.all([fill, inOutage(Effect.andThen(Effect.exit(invalidate), pass(60))), retry])
        return [yield* elsewhere(state), yield* Effect.andThen(Effect.all([fill, retry]), state)]
      })
  )

  /** Invalidates an entry and then its page in an outage. The entry's retry is slow, and the page is read meanwhile. */
  const pageAfterRetries = (around: typeof Transactions.around) => (way: Way) =>
    Effect.gen(function* () {
      const { fill, invalidate, state } = way()
      const page = Effect.provide(
        elsewhere(pages.getOrElse("1", Effect.orDie(state))),
        yield* Effect.context<TestCluster>()
      )
      let isBack = false
      const slowly = (key: string) => (isBack && key !== "page:1" ? Effect.delay(page, 100) : Effect.void)
      const here = inProcess(yield* watched(slowly, Effect.void))
      const both = Effect.all([Effect.exit(invalidate), Effect.exit(pages.delete("1"))])
      yield* Effect.all([fill, page, inOutage(here(around(both)))])
      isBack = true
      yield* pass(1000)
      return yield* page
    })

  rule(
    "retries keep the order of the calls",
    {
      ways: [...ofStores, ...ofPersistedCache],
      gives: "ended"
    },
    pageAfterRetries((calls) => calls)
  )

  rule("so do those of a transaction", { ways: ofStores, gives: "ended" }, pageAfterRetries(Transactions.around))

  rule(
    "a call that succeeds before the retry of its fiber's earlier one is repeated",
    { ways: [...ofStores, ...ofPersistedCache], gives: ["old", "ended"] },
    (way) =>
      Effect.gen(function* () {
        const { fill, invalidate, state } = way()
        const page = elsewhere(pages.getOrElse("1", state))
        yield* Effect.all([fill, inOutage(invalidate), pages.delete("1")])
        return [yield* page, yield* Effect.andThen(retry, page)]
      })
  )
})

describe("a second write before the retry has ended", () => {
  for (const [where, wrap, ways] of [
    ["in a client", (db: GhostDBService) => db, ofStores],
    ["behind a wrapper", anotherProcess, ["delete", "put", "expireTags", "invalidating"]]
  ] as const) {
    rule(
      `one that fails during the retry of the first is hidden and retried too, ${where}`,
      { ways, gives: ["old", "ended", "ended"] },
      (way) =>
        Effect.gen(function* () {
          const [{ fill, invalidate, state }, replies] = [way(), yield* Latch.make()]
          const here = inProcess(wrap(yield* watched(() => Effect.void, replies.await)))
          yield* Effect.all([fill, inOutage(here(invalidate)), retry, elsewhere(fill)])
          yield* inOutage(Effect.all([Effect.exit(here(invalidate)), replies.open, settle]))
          return [yield* elsewhere(state), yield* here(state), yield* Effect.andThen(retry, elsewhere(state))]
        })
    )

    rule(
      `the late reply to an earlier one does not cancel the retry, ${where}`,
      { ways, gives: ["old", "ended", "ended"] },
      (way) =>
        Effect.gen(function* () {
          const [{ fill, invalidate, state }, replies] = [way(), yield* Latch.make()]
          const here = inProcess(wrap(yield* watched(() => Effect.void, replies.await)))
          const earlier = [
            names.delete("1"),
            names.expireTags(["user:1"]),
            names.clear,
            invalidators["delete of memoize"]().invalidate
          ]
          for (const call of earlier) yield* start(here(call))
          yield* Effect.all([pass(1), elsewhere(fill), inOutage(here(invalidate)), replies.open, settle])
          return [yield* elsewhere(state), yield* here(state), yield* Effect.andThen(retry, elsewhere(state))]
        })
    )
  }

  const keepStale = { keepStale: true }
  for (const [what, write] of Object.entries<Effect.Effect<unknown, unknown, GhostDB>>({
    "one with keepStale": Effect.all([
      names.expire("1", keepStale),
      names.expireTags(["user:1"], keepStale),
      GhostDB.expireTags(["user:1"], keepStale),
      names.expireAll(keepStale)
    ]),
    "an add": names.add("1", "new"),
    "another tenant's write": inB(Effect.all([names.put("1", "new"), names.expireTags(["user:1"]), names.clear]))
  })) {
    rule(
      `${what} does not cancel the retry`,
      { ways: without(ofStores, ...ofFunctions), gives: ["ended", "ended"] },
      (way) =>
        Effect.gen(function* () {
          const { fill, invalidate, state } = way()
          yield* Effect.all([fill, inOutage(invalidate), write])
          return [yield* state, yield* Effect.andThen(retry, elsewhere(state))]
        }).pipe(inA)
    )
  }

  rule(
    "nor does an add that is on its way when the retry is due",
    { ways: without(byKey, ...ofFunctions), gives: "ended" },
    (way) =>
      Effect.gen(function* () {
        const { fill, invalidate, state } = way()
        yield* Effect.all([fill, inOutage(invalidate), inject({ latency: "10 millis" }, ["add"]), pass(20)])
        const adding = yield* start(names.add("1", "new"))
        yield* Effect.all([pass(7), heal, retry, Fiber.join(adding), retry])
        return yield* elsewhere(state)
      })
  )

  rule(
    "a put of a page spares only the repeats of the removals before it",
    { ways: ofStores, gives: ["old", "ended"] },
    (way) =>
      Effect.gen(function* () {
        const { fill, invalidate, state } = way()
        const page = elsewhere(pages.getOrElse("1", state))
        yield* Effect.all([fill, inOutage(invalidate), pages.delete("2"), pages.put("1", "mine"), pages.delete("1")])
        return [yield* page, yield* Effect.andThen(retry, page)]
      })
  )

  rule(
    "a put takes the place of its key's retry",
    { ways: without(byKey, ...ofFunctions), gives: Option.some("newer") },
    (way) =>
      Effect.gen(function* () {
        const { fill, invalidate } = way()
        yield* Effect.all([fill, inOutage(invalidate), names.put("1", "newer"), retry])
        return yield* names.get("1")
      })
  )

  rule(
    "one that succeeds does not cancel the later removals of a transaction",
    { ways: ofStores, gives: ["old", "ended"] },
    (way) =>
      Effect.gen(function* () {
        const { fill, invalidate, state } = way()
        const page = elsewhere(pages.getOrElse("1", state))
        yield* Effect.all([
          fill,
          inOutage(Transactions.around(Effect.all([invalidate, pages.delete("1")]))),
          pages.delete("1")
        ])
        return [yield* page, yield* Effect.andThen(Effect.all([invalidate, retry]), page)]
      })
  )
})

describe("interruptions", () => {
  // An interruption waits for `invalidating`, which `removals/invalidating.test.ts` shows.
  const ways = without(ofStores, ...afterWrite)
  madeUpFor(interrupted, [...ways, ...plain, ...ofAdapters])

  rule(
    "both hold if it is interrupted in its first request, which may be a read",
    {
      ways,
      gives: ["ended", "ended"],
      except: [
        { ways: ["refresh", "refresh of memoize"], gives: ["old", "old"], because: "its effect has not run yet" }
      ]
    },
    (way) =>
      Effect.gen(function* () {
        const { fill, invalidate, state } = way()
        yield* Effect.all([fill, state, inject("hang"), interrupted(invalidate)])
        return [yield* state, yield* Effect.andThen(retry, elsewhere(state))]
      }).pipe(behindNearCache)
  )

  rule(
    "a process that shuts down during the call still sends it",
    {
      ways: [...ways, ...ofPersistedCache],
      gives: "ended"
    },
    (way) =>
      Effect.gen(function* () {
        const { fill, invalidate, state } = way()
        const hasLeft = yield* Latch.make()
        yield* fill
        const process = yield* Effect.forkChild(elsewhere(Effect.andThen(interrupted(invalidate), hasLeft.open)))
        yield* Effect.all([hasLeft.await, pass(2000), Fiber.join(process)])
        return yield* state
      })
  )
})

describe("transactions", () => {
  const ignoring = [...ofAdapters, "GhostDB.flush"] as const

  rule(
    "it waits for the end of the outermost transaction",
    {
      gives: { during: "old", after: "ended" },
      except: [
        { ways: ignoring, gives: { during: "ended", after: "old" }, because: "it ignores transactions" },
        { ways: plain, gives: { during: "ended", after: "ended" }, because: "it is sent at once, and again afterwards" }
      ]
    },
    (way) =>
      Effect.gen(function* () {
        const { fill, invalidate, state } = way()
        yield* fill
        const { finish } = yield* heldUp((commit) =>
          Transactions.around(Effect.all([Transactions.around(invalidate), commit]))
        )
        const during = yield* state
        yield* Effect.all([fill, finish])
        return { during, after: yield* state }
      })
  )

  rule(
    "it is sent if the transaction fails or is interrupted",
    { ways: ofStores, gives: ["ended", "ended"] },
    (way) => {
      const { fill, invalidate, state } = way()
      return Effect.forEach([Effect.fail("rolled back"), Effect.interrupt], (end) =>
        Effect.andThen(Effect.all([fill, start(Transactions.around(Effect.andThen(invalidate, end)))]), state)
      )
    }
  )

  rule(
    "an outage does not fail the transaction, and the removal is retried",
    { ways: ofStores, gives: [true, "ended", "ended"] },
    (way) =>
      Effect.gen(function* () {
        const { fill, invalidate, state } = way()
        const exit = yield* Effect.andThen(fill, inOutage(Transactions.around(invalidate)))
        return [Exit.isSuccess(exit), yield* state, yield* Effect.andThen(retry, elsewhere(state))]
      })
  )

  rule(
    "with transactional: false, it is sent at once",
    {
      ways: without(ofStores, "GhostDB.expireTags", "GhostDB.invalidatingTags", "invalidatingTags, bound"),
      gives: "ended"
    },
    (way) => {
      const { fill, invalidate, state } = way({ transactional: false })
      return Effect.andThen(fill, Transactions.around(Effect.andThen(invalidate, state)))
    }
  )

  rule("so it is in a transaction that is not tracked", { ways: ofStores, gives: "ended" }, (way) =>
    Effect.gen(function* () {
      const [{ fill, invalidate, state }, sql] = [way(), yield* sqlClient]
      return yield* Effect.andThen(fill, sql.withTransaction(Effect.andThen(invalidate, state)))
    })
  )
})

describe("tenants", () => {
  /** Says whose entries a call has ended, of two tenants and of callers outside any namespace. */
  const endedBy = (run: Trouble, options?: Parameters<Way>[0]) => (way: Way) =>
    Effect.gen(function* () {
      const { fill, invalidate, state } = way(options)
      yield* Effect.all([inA(fill), inB(fill), GhostDB.withoutNamespace(fill), run(invalidate)])
      const states = yield* elsewhere(
        Effect.all({ a: inA(state), b: inB(state), outside: GhostDB.withoutNamespace(state) })
      )
      return Object.entries(states).flatMap(([owner, state]) => (state === "ended" ? owner : []))
    })
  const everybody = ["a", "b", "outside"]
  const unaware = { ways: [...ofAdapters, "GhostDB.flush"] as const, gives: everybody, because: "it has no namespaces" }
  const own = {
    gives: ["a"],
    except: [
      unaware,
      { ways: plain, gives: ["a", "outside"], because: "it also removes the plain key" },
      {
        ways: [...byKey, ...byTag],
        gives: ["a", "outside"],
        because: "what was loaded outside may be the tenant's row"
      }
    ]
  }

  rule(
    "a tenant ends no other tenant's entry",
    own,
    endedBy((call) => inA(call))
  )
  rule(
    "also in a transaction that another tenant has begun",
    own,
    endedBy((call) => inB(Transactions.around(inA(call))))
  )
  rule(
    "and by a retry",
    { ...own, ways: ofStores },
    endedBy((call) => Effect.all([inOutage(inA(call)), retry]))
  )
  rule(
    "a tenant ends a common entry for all",
    { gives: everybody },
    endedBy((call) => inA(call), { namespace: "common" })
  )
  rule(
    "a call that leaves its namespace ends no tenant's entry",
    {
      gives: ["outside"],
      except: [
        unaware,
        { ways: byTag, gives: everybody, because: "a tag or a clear reaches all tenants" },
        { ways: ["expire with keepStale"], gives: everybody, because: "only the key's version can say what is stale" }
      ]
    },
    endedBy(GhostDB.withoutNamespace)
  )

  rule(
    "a tenant ends the copy of a row that was put outside its namespace",
    { ways: byKey.filter((way) => !way.endsWith("memoize")), gives: Option.none() },
    (way) => Effect.andThen(Effect.all([storeOf().put("1", "old"), inA(way().invalidate)]), storeOf().get("1"))
  )
})
