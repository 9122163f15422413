/** What the retries of invalidations meet: an outage of one node, wrappers, and other writes. Each has a table. */
import { describe } from "@effect/vitest"
import { Context, Effect, Fiber, Latch, Option, Schema, type Scope } from "effect"
import { GhostDB, type GhostDBService, TestCluster, Transactions } from "effect-ghostdb"
import { settle } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import { heal, pass, refuse } from "../../support/logged.ts"
import { tapped } from "../../support/tapped.ts"
import { ofTenant, passingOn } from "../../support/wrappers.ts"
import { invalidators, ofStores, storeOf } from "./invalidators.ts"
import { elsewhere, inOutage, oneNode, retry, start, within } from "./scenes.ts"
import { table } from "./table.ts"

type Call = Effect.Effect<unknown, unknown, GhostDB>

const names = storeOf()
const pages = GhostDB.store("page", Schema.String, { ttl: "1 hour", staleFor: "1 hour", inheritTags: false })
const sentOnce = GhostDB.store("session", Schema.String, { ttl: "1 hour", transactional: false })
const keepStale = { keepStale: true }

describe("a call for many keys, of which one node refuses some", () => {
  const keys = [..."abcdefghijkl"]
  const tags = keys.map((key) => `user:${key}`)
  const all = (value: string) => keys.map((key) => [key, value] as const)
  const rule = table<string, Call, GhostDB | TestCluster, unknown>(
    {
      deleteMany: names.deleteMany(keys),
      putMany: names.putMany(all("new")),
      invalidatingMany: Effect.void.pipe(names.invalidatingMany(keys)),
      expireTags: names.expireTags(tags),
      "expireTags with keepStale": names.expireTags(tags, keepStale),
      invalidatingTags: Effect.void.pipe(GhostDB.invalidatingTags(tags)),
      "a loop in a transaction": Transactions.around(
        Effect.forEach([...keys, ...keys], (key, at) =>
          // More calls of one store than are sent one by one. Only the second of each key concerns its entry.
          at < keys.length
            ? names.delete(`other ${key}`)
            : at % 2
              ? names.delete(key)
              : names.expireTags([`user:${key}`])
        )
      )
    },
    TestCluster.layer({ nodes: 2 })
  )

  for (const [how, around] of Object.entries({
    "by default": (call: Call) => call,
    "with failOpen": GhostDB.failOpen
  })) {
    rule(
      `is made up for ${how}, and keeps the values that it has stored`,
      {
        gives: { during: ["ended", "old"], afterwards: ["ended"] },
        except: [
          {
            ways: ["putMany"],
            gives: { during: ["new", "old"], afterwards: ["ended", "new"] },
            because: "it stores values"
          }
        ]
      },
      (call) =>
        Effect.gen(function* () {
          const { inject } = yield* TestCluster
          const served = Effect.map(elsewhere(names.getSomes(keys)), (found) =>
            [...new Set(keys.map((key) => found.get(key) ?? "ended"))].sort()
          )
          yield* names.putMany(all("old"))
          yield* inject("node-1", { reply: "", status: 429 }, { command: ["put", "delete"] })
          const during = yield* Effect.andThen(Effect.exit(around(call)), served)
          return { during, afterwards: yield* Effect.andThen(Effect.all([heal, retry]), served) }
        })
    )
  }
})

describe("every way to invalidate", () => {
  const rule = table(invalidators, oneNode)

  rule(
    "has its fiber's later calls repeated until the first repeats have gone out, and no longer",
    { ways: ["delete", "expireTags", "invalidating"], gives: { page: null, later: "cached" } },
    (way) =>
      Effect.gen(function* () {
        const { invalidate } = way()
        const [card, page] = [yield* Latch.make(true), yield* Latch.make(true)]
        const gates: Record<string, Effect.Effect<void>> = { "page:card": card.await, "page:page": page.await }
        const here = inProcess(yield* tapped((_, key, send) => Effect.andThen(gates[key] ?? Effect.void, send)))
        const rebuilt = (key: string) =>
          Effect.all([here(pages.delete(key)), elsewhere(pages.getOrElse(key, Effect.succeed("cached")))])
        // Each repeat is held up while the next key is removed.
        yield* Effect.all([inOutage(here(invalidate)), rebuilt("card"), card.close, retry])
        yield* Effect.all([rebuilt("page"), page.close, card.open, retry])
        yield* Effect.all([rebuilt("later"), page.open, retry])
        const cached = (key: string) => Effect.map(pages.get(key), Option.getOrNull)
        return { page: yield* cached("page"), later: yield* cached("later") }
      })
  )

  rule("sends nothing again if all has gone well, also for a missing entry", { ways: ofStores, gives: [] }, (way) =>
    Effect.gen(function* () {
      const [{ fill, invalidate }, node] = [way(), yield* (yield* TestCluster).node("node-1")]
      yield* Effect.all([fill, invalidate, invalidate, settle])
      const [before, , after] = yield* Effect.all([node.commandCounts, pass(6000), node.commandCounts])
      return (["put", "delete"] as const).filter((command) => after[command] !== before[command])
    })
  )

  class Tenant extends Context.Service<Tenant, string>()("test/Tenant") {}
  const tenant = Effect.map(
    Effect.serviceOption(Tenant),
    Option.getOrElse(() => "nobody")
  )

  rule(
    "is retried for the tenant whom a wrapper takes from the caller, also behind a removal without that wrapper",
    { ways: ofStores, gives: ["ended", "ended", "old"] },
    (way) =>
      Effect.gen(function* () {
        const [{ fill, invalidate, state }, db] = [way(), yield* GhostDB]
        const wrapped = inProcess(ofTenant(db, tenant))
        const as = (name: string) => Effect.provideService(Tenant, name)
        const calls = Transactions.around(Effect.all([pages.delete("1"), wrapped(invalidate)]))
        yield* Effect.forEach("abc", (name) => as(name)(wrapped(fill)))
        yield* inOutage(Effect.forEach("ab", (name) => start(as(name)(calls))))
        yield* retry
        return yield* Effect.forEach("abc", (name) => as(name)(wrapped(state)))
      })
  )

  rule(
    "keeps its retry if its fiber goes on for another such tenant, whose removals are repeated for that one",
    { ways: ["delete", "put", "expireTags", "invalidating"], gives: { state: "ended", pages: ["cached", null] } },
    (way) =>
      Effect.gen(function* () {
        const [{ fill, invalidate, state }, db] = [way(), yield* GhostDB]
        const wrapped = inProcess(ofTenant(db, tenant))
        const as = <A>(name: string, call: Effect.Effect<A, unknown, GhostDB | Scope.Scope>) =>
          Effect.provideService(wrapped(call), Tenant, name)
        const page = (name: string) => `${name}:page:1`
        yield* Effect.all([
          as("a", fill),
          inOutage(as("a", invalidate)),
          as("b", invalidate),
          as("b", pages.delete("1"))
        ])
        yield* Effect.all([GhostDB.put(page("a"), "cached"), GhostDB.put(page("b"), "cached"), retry, retry])
        const left = yield* Effect.forEach("ab", (name) => Effect.map(GhostDB.get(page(name)), Option.getOrNull))
        return { state: yield* as("a", state), pages: left }
      })
  )
})

describe("the repeat of a page's removal, behind a retry", () => {
  const services = {
    client: (db: GhostDBService) => Effect.succeed(db),
    failOpen: (db: GhostDBService) => inProcess(db)(GhostDB.failOpen(Effect.map(GhostDB, (open) => open))),
    wrapper: (db: GhostDBService) => Effect.succeed(passingOn(db)),
    "second client": () => Effect.flatMap(TestCluster, ({ client }) => client()),
    "tenant a": (db: GhostDBService) => Effect.succeed(ofTenant(db, "a")),
    "tenant b": (db: GhostDBService) => Effect.succeed(ofTenant(db, "b"))
  }
  type Name = keyof typeof services
  type Pages = Effect.Success<typeof pages.bound>
  const pairs = (...all: ReadonlyArray<readonly [remover: Name, writer: Name]>) =>
    table(Object.fromEntries(all.map((pair) => [pair.join(", then "), pair])), oneNode)

  /** Gives the remover's page after the retry. Before that, a reader has built it again, and another fiber has written. */
  const pageAfter =
    (write: (pages: Pages) => Effect.Effect<unknown, unknown>) =>
    ([remover, writer]: readonly [Name, Name]) =>
      Effect.gen(function* () {
        const db = yield* GhostDB
        const first = inProcess(yield* services[remover](db))
        const second = remover === writer ? first : inProcess(yield* services[writer](db))
        // Bound stores let all calls have the same services, and so the same retries.
        const [name, page, written] = yield* Effect.all([first(names.bound), first(pages.bound), second(pages.bound)])
        const rebuild = page.getOrElse("1", Effect.succeed("old"))
        yield* Effect.all([
          inOutage(name.delete("1")),
          page.delete("1"),
          rebuild,
          start(write(written)),
          rebuild,
          retry
        ])
        return Option.getOrNull(yield* page.get("1"))
      })

  const routes = ["client", "wrapper", "second client"] as const
  const allPairs = pairs(...routes.flatMap((first) => routes.map((second) => [first, second] as const)))

  for (const [when, millis] of Object.entries({ "at once": 0, "after some retries": 300 })) {
    allPairs(`waits for as long as that fails, if the page is removed ${when}`, { gives: ["old", null] }, (pair) =>
      Effect.gen(function* () {
        const db = yield* GhostDB
        const [first, second] = [inProcess(yield* services[pair[0]](db)), inProcess(yield* services[pair[1]](db))]
        const page = Effect.map(pages.get("1"), Option.getOrNull)
        // A load cannot store while puts are refused, so its entry is made in advance, and added later.
        yield* pages.getOrElse("1", Effect.succeed("old"))
        const loaded = Option.getOrThrow(yield* GhostDB.get("page:1"))
        // The server refuses the versions of tags, and takes deletes. A later failure of another fiber waits too.
        yield* Effect.all([refuse("put"), Effect.exit(first(names.expireTags(["user:1"])))])
        yield* Effect.all([start(first(Effect.exit(names.expireTags(["user:2"])))), pass(millis)])
        yield* Effect.all([second(pages.delete("1")), retry, elsewhere(GhostDB.add("page:1", loaded))])
        return [yield* page, yield* Effect.andThen(Effect.all([heal, retry, retry]), page)]
      })
    )
  }

  const put = (page: Pages) => page.put("1", "new")
  const same = pairs(["client", "client"], ["client", "failOpen"], ["failOpen", "client"], ["wrapper", "wrapper"])
  same("is spared by a put of its key", { gives: "new" }, pageAfter(put))

  pairs(["tenant a", "tenant b"], ["tenant a", "client"], ["client", "tenant a"])(
    "is not spared by another tenant's put",
    { gives: null },
    pageAfter(put)
  )

  table<string, Parameters<typeof pageAfter>[0], GhostDB | TestCluster, unknown>(
    {
      delete: (page) => page.delete("1"),
      "expire with keepStale": (page) => page.expire("1", keepStale),
      "an add that is refused": (page) => page.add("1", "new"),
      "a put of another key": (page) => page.put("2", "new"),
      "a refresh that fails": (page) => Effect.exit(page.refresh("1", Effect.fail("no row")))
    },
    oneNode
  )("is not spared by a write that stores no value under its key", { gives: null }, (write) =>
    pageAfter(write)(["client", "client"])
  )
})

describe("a value that lives only in the cache", () => {
  const putMany = (...keys: ReadonlyArray<string>) => sentOnce.putMany(keys.map((key) => [key, "new"]))
  const rule = table<string, Call, GhostDB | TestCluster, unknown>(
    {
      put: sentOnce.put("1", "new"),
      "putMany, as the first": putMany("1", "2"),
      "putMany, as the last": putMany("0", "1"),
      add: sentOnce.add("1", "new")
    },
    oneNode
  )

  /** A process whose retry of the key "1" waits for `beforeDelete`, and whose values are answered after `afterWrite`. */
  const withRetry = (beforeDelete: Effect.Effect<void>, afterWrite: Effect.Effect<void>) =>
    Effect.gen(function* () {
      let hasFailed = false
      const db = yield* tapped((command, _, send) => {
        if (command === "delete" && hasFailed) return Effect.andThen(beforeDelete, send)
        return command === "put" || command === "add" ? Effect.tap(send, () => afterWrite) : send
      })
      const here = inProcess(db)
      yield* inOutage(here(sentOnce.deleteMany(["1", "3"])))
      hasFailed = true
      return here
    })

  const value = Effect.andThen(retry, Effect.map(elsewhere(sentOnce.get("1")), Option.getOrNull))

  rule("outlives a retry that was on its way, for which other keys do not wait", { gives: ["done", "new"] }, (write) =>
    Effect.gen(function* () {
      const deletes = yield* Latch.make()
      const here = yield* Effect.tap(withRetry(deletes.await, Effect.void), () => pass(30))
      const other = yield* within(1, Effect.as(here(sentOnce.put("other", "new")), "done"))
      const writing = yield* start(here(write))
      return [other, yield* Effect.andThen(Effect.all([deletes.open, Fiber.join(writing)]), value)]
    })
  )

  rule("outlives a retry that is due while its write is on its way", { gives: "new" }, (write) =>
    Effect.gen(function* () {
      const replies = yield* Latch.make()
      const here = yield* withRetry(Effect.void, replies.await)
      const writing = yield* start(here(write))
      return yield* Effect.andThen(Effect.all([pass(30), replies.open, Fiber.join(writing)]), value)
    })
  )
})

describe("the renewal of a tag's version", () => {
  table({ once: 1, twice: 2 }, oneNode)(
    "is tried again if another write breaks its fence",
    { gives: "long" },
    (times) =>
      Effect.gen(function* () {
        const other = yield* GhostDB
        let left = times
        const rewrite = (key: string) =>
          key.includes("tag:") && left-- > 0
            ? Effect.flatMap(other.get(key), (version) => other.put(key, Option.getOrThrow(version), 600))
            : Effect.void
        const here = inProcess(
          yield* tapped((command, key, send) =>
            command === "put" ? Effect.andThen(Effect.orDie(rewrite(key)), send) : send
          )
        )
        yield* pages.put("1", "short", { tags: ["user:1"], ttl: "1 minute" })
        yield* Effect.all([here(pages.put("2", "long", { tags: ["user:1"], ttl: "1 day" })), pass(20 * 3_600_000)])
        return left > 0 ? "no renewal" : Option.getOrNull(yield* pages.get("2"))
      })
  )
})
