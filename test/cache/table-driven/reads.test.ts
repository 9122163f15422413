/** Every way to read, against every rule that they share. `readers.ts` has the ways, and `table.ts` explains a row. */
import { describe } from "@effect/vitest"
import { Clock, Duration, Effect, Exit, Fiber, Latch, Option, Schema } from "effect"
import { GhostDB, GhostDBOff, TestCluster, Transactions } from "effect-ghostdb"
import * as Clocks from "../../support/Clocks.ts"
import { all, settle } from "../../support/cache.ts"
import { heal, pass, refuse } from "../../support/logged.ts"
import { sqlClient } from "../../support/privateMembers.ts"
import { recorder } from "../../support/recorder.ts"
import {
  failure,
  loading,
  looking,
  type Options,
  type Reader,
  readers,
  refreshing,
  serving,
  slowToDecode,
  storing
} from "./readers.ts"
import { behindNearCache, elsewhere, heldUp, inA, inB, inject, oneNode, start, within } from "./scenes.ts"
import { table, without } from "./table.ts"

const rule = table(readers, oneNode)

const [minute, hour] = [60_000, 3_600_000]
const gone = Effect.fail("gone")
const slowly = (row: string, millis = 100) => Effect.delay(Effect.succeed(row), millis)

const byKey: Options = { tags: (_, id) => [`user:${id}`] }
const listed: Options = { tags: ["user:1"] }
const expireTag = GhostDB.expireTags(["user:1"])
const keepStale = GhostDB.expireTags(["user:1"], { keepStale: true })

/** Pages are made of the store under test, and that is made of parts. */
const pages = GhostDB.store("page", Schema.String, { ttl: "1 day" })
const page = <E, R>(load: Effect.Effect<string, E, R>) => pages.getOrElse("1", load)
const parts = GhostDB.store("part", Schema.String, { ttl: "1 day", tags: ["user:1"], clearable: true })
const part = (row: string) => parts.getOrElse("1", Effect.succeed(row))

/** Reads a page before and after an invalidation. It says "new" where it is not cached. */
const pageAround = (invalidate: typeof expireTag) => {
  const read = page(Effect.succeed("new"))
  return Effect.all([read, Effect.andThen(invalidate, read)])
}

const resolver = ["Resolver.cached", "Resolver.cached in a service"] as const
const sharing = without(loading, ...resolver)
const resolverIgnores = (option: string, gives: unknown) => ({ ways: resolver, gives, because: `it ignores ${option}` })

describe("entries", () => {
  rule("a value is served until its TTL ends", { ways: serving, gives: ["old", "new"] }, (way) =>
    Effect.gen(function* () {
      const { fill, read } = yield* way()
      yield* Effect.all([fill("old"), pass(hour - 1)])
      return [yield* read("new"), yield* Effect.andThen(pass(2), read("new"))]
    })
  )

  rule(
    "a loaded value is there for other processes, for its TTL",
    { ways: storing, gives: ["Ann", "Ann", null] },
    (way) =>
      Effect.gen(function* () {
        const { cached, read } = yield* way()
        return [yield* read("Ann"), yield* elsewhere(cached), yield* Effect.andThen(pass(hour + 1), cached)]
      })
  )

  rule("of several keys, each gets its own value", { ways: serving, gives: "Zoe,cached,Bea" }, (way) =>
    Effect.gen(function* () {
      const { fill, readAll } = yield* way(byKey)
      yield* fill("cached")
      return yield* readAll({ 0: "Zoe", 1: "Ann", 2: "Bea" })
    })
  )

  rule(
    "another version's value is neither served nor displaced",
    { ways: serving, gives: ["second", "first"] },
    (way) =>
      Effect.gen(function* () {
        const [first, second] = [yield* way({ version: 1 }), yield* way({ version: 2 })]
        yield* first.fill("first")
        return [yield* second.read("second"), yield* first.cached]
      })
  )

  rule(
    "nor are they beside keys that have no entry, an own one, or a third version's",
    { ways: serving, gives: ["b1,b2,own,b4,b5", ["2=a2", "3=a3"], ["4=c4"]] },
    (way) =>
      Effect.gen(function* () {
        const [first, second, third] = [
          yield* way({ version: 1 }),
          yield* way({ version: 2 }),
          yield* way({ version: 3 })
        ]
        const keyOf = (id: string) => first.key.replace("1", id)
        const fill = ({ store }: Reader, id: string, row: string) => store.getOrElse(keyOf(id), Effect.succeed(row))
        const left = ({ store }: Reader) =>
          Effect.map(store.getSomes(["1", "2", "3", "4", "5"].map(keyOf)), (found) =>
            [...found].map(([key, row]) => `${key.replace(/\D/g, "")}=${row}`)
          )
        yield* Effect.all([
          fill(first, "2", "a2"),
          fill(first, "3", "a3"),
          fill(second, "3", "own"),
          fill(third, "4", "c4")
        ])
        const rows = yield* second.readAll({ 1: "b1", 2: "b2", 3: "b3", 4: "b4", 5: "b5" })
        return [rows, yield* left(first), yield* left(third)]
      })
  )

  rule("an entry that does not decode is a miss", { gives: "Ann" }, (way) =>
    Effect.gen(function* () {
      const { key, read } = yield* way({ version: 1 })
      yield* GhostDB.store("name", Schema.Number, { ttl: "1 hour", version: 1 }).put(key, 7)
      return yield* read("Ann")
    })
  )

  rule("a schema may run effects to decode a hit", { ways: serving, gives: ["cached", "cached,Bea"] }, (way) =>
    Effect.gen(function* () {
      const { fill, read, readAll } = yield* way({ schema: slowToDecode })
      yield* fill("cached")
      return [yield* read("Ann"), yield* readAll({ 1: "Ann", 2: "Bea" })]
    })
  )

  rule("a miss and a hit read their key once each", { ways: serving, gives: 2 }, (way) =>
    Effect.gen(function* () {
      const [{ read }, cluster] = [yield* way(), yield* TestCluster]
      yield* Effect.all([read("Ann"), read("Ann")])
      return (yield* (yield* cluster.node("node-1")).commandCounts).get
    })
  )

  rule("a first load writes its entry and its tag's version once each", { ways: loading, gives: 2 }, (way) =>
    Effect.gen(function* () {
      const [{ read }, cluster] = [yield* way(listed), yield* TestCluster]
      yield* Effect.all([read("Ann"), settle])
      const { add, put } = yield* (yield* cluster.node("node-1")).commandCounts
      return add + put
    })
  )

  rule("lookup tells the age of a loaded value, and its time left", { ways: storing, gives: [7, hour - 7] }, (way) =>
    Effect.gen(function* () {
      const { key, read, store } = yield* way()
      yield* Effect.all([pass(minute), read("Ann"), pass(7)])
      const { age, timeLeft } = yield* store.lookup(key, gone)
      return [age, timeLeft].map((time) => Duration.toMillis(Option.getOrThrow(time)))
    })
  )

  rule("with GhostDBOff, every read loads", { gives: ["old", "new"] }, (way) =>
    Effect.provide(
      Effect.flatMap(way(), ({ read }) => Effect.all([read("old"), read("new")])),
      GhostDBOff
    )
  )
})

describe("loads", () => {
  rule("callers share a load", { ways: loading, gives: ["first", "first"] }, (way) =>
    Effect.gen(function* () {
      const { read } = yield* way()
      return yield* within(100, Effect.all([read(slowly("first")), read(slowly("second"))], all))
    })
  )

  rule(
    "with lock, processes share a load",
    { ways: loading, gives: "first", except: [resolverIgnores("lock", "second")] },
    (way) =>
      Effect.gen(function* () {
        const { fill, read } = yield* way({ lock: true })
        yield* start(elsewhere(fill(slowly("first", 10))))
        return yield* within(500, read("second"))
      })
  )

  for (const [what, invalidate] of [
    ["a delete", ({ key, store }: Reader) => Effect.asVoid(store.delete(key))],
    ["an expireTags", () => expireTag]
  ] as const) {
    rule(
      `after ${what} in another process, an earlier load is neither joined nor kept`,
      { ways: storing, gives: ["new", "new"] },
      (way) =>
        Effect.gen(function* () {
          const reader = yield* way(byKey)
          const { finish } = yield* heldUp(reader.read)
          yield* Effect.all([pass(10), elsewhere(invalidate(reader))])
          const later = yield* start(reader.read("new"))
          yield* finish
          return [yield* Fiber.join(later), yield* reader.fill("new")]
        })
    )
  }

  rule(
    "timeout.hard ends the wait for a load",
    { ways: loading, gives: "fails: LoadTimeout", except: [resolverIgnores("timeout", "Ann")] },
    (way) =>
      Effect.gen(function* () {
        const { read } = yield* way({ timeout: { hard: "1 second" } })
        return yield* within(2000, read(slowly("Ann", 2000)))
      })
  )

  rule(
    "after one slow query, callers with a timeout get values again",
    // Effect does not interrupt the body of a resolver.
    { ways: without(loading, "Resolver.forCallers"), gives: "Ann" },
    (way) =>
      Effect.gen(function* () {
        const { read } = yield* way()
        const request = (at: number) =>
          Effect.delay(Effect.timeoutOption(read(slowly("Ann", at === 0 ? 3000 : 800)), 2000), at)
        const requests = yield* Effect.forkChild(Effect.forEach([0, 450, 900, 1350, 1800], request, all))
        yield* pass(4000)
        return Option.getOrNull((yield* Fiber.join(requests)).at(-1)!)
      })
  )

  rule("a load that hangs does not hide a value that the cache has", { ways: serving, gives: "new" }, (way) =>
    Effect.gen(function* () {
      const { fill, read } = yield* way()
      const { finish } = yield* heldUp(read)
      yield* Effect.all([elsewhere(fill("new")), pass(5000)])
      return yield* Effect.tap(within(10, read("loaded")), () => finish)
    })
  )

  rule(
    "a load that hangs holds up other callers for a minute, and the log says so",
    {
      ways: loading,
      gives: ["waits", "second", true],
      except: [{ ways: resolver, gives: ["second", "second", false], because: "it joins no load" }]
    },
    (way) =>
      Effect.gen(function* () {
        const [{ read }, { layer, lines }] = [yield* way(), recorder()]
        const { finish } = yield* heldUp(read)
        const waiter = yield* start(Effect.provide(read("second"), layer))
        const results = [yield* within(minute - 1, Fiber.join(waiter)), yield* within(2, Fiber.join(waiter))]
        yield* finish
        return [...results, lines.some(({ text }) => text.includes("a load has run for a minute"))]
      })
  )
})

describe("tags", () => {
  const byValue: Options = { tags: (name) => [name === "old" ? "user:1" : "user:2"] }

  for (const [kind, options] of Object.entries({ "a list": listed, "the key": byKey, "the value": byValue })) {
    rule(
      `a tag from ${kind} ends the entry, and another tag does not`,
      { ways: serving, gives: ["old", "new"] },
      (way) =>
        Effect.gen(function* () {
          const { fill, read } = yield* way(options)
          yield* Effect.all([fill("old"), GhostDB.expireTags(["other"])])
          return [yield* read("new"), yield* Effect.andThen(elsewhere(expireTag), read("new"))]
        })
    )
  }

  /** The table of namespaces: whose `expireTags` ends an entry that the tenant "a" has stored. */
  const tagged =
    (options: Options, load: (reader: Reader) => Effect.Effect<string, never, GhostDB>) => (way: typeof readers.get) =>
      Effect.gen(function* () {
        const reader = yield* way(options)
        return yield* Effect.forEach([inB(expireTag), inA(expireTag), expireTag], (expire) =>
          Effect.andThen(Effect.all([inA(load(reader)), expire]), inA(reader.cached))
        )
      })
  const ends = { ways: storing, gives: ["old", null, null] }

  describe("a tenant's entry ends by its own expireTags and by one from outside, if its tag comes from", () => {
    rule(
      "a list",
      ends,
      tagged(listed, ({ read }) => read("old"))
    )
    rule(
      "the key",
      ends,
      tagged(byKey, ({ read }) => read("old"))
    )
    rule(
      "dependsOn",
      ends,
      tagged({}, ({ read }) => read(Effect.as(GhostDB.dependsOn(["user:1"]), "old")))
    )
    rule(
      "an inner entry",
      ends,
      tagged({}, ({ read }) => read(part("old")))
    )
    rule(
      "the call",
      { ...ends, ways: ["getOrElse", "lookup", "getOrElseMany", "refresh"] },
      tagged({}, ({ read }) => read("old", listed))
    )
  })

  rule(
    "a common entry ends by anybody's expireTags",
    { ways: storing, gives: [null, null, null] },
    tagged({ ...byKey, namespace: "common" }, ({ read }) => read("old"))
  )

  rule("a read heeds a tag of its store that the entry lacks", { ways: serving, gives: "new" }, (way) =>
    Effect.gen(function* () {
      const [untagged, { read }] = [yield* way(), yield* way(listed)]
      yield* Effect.all([untagged.fill("old"), pass(10), expireTag])
      return yield* read("new")
    })
  )

  rule(
    "a read heeds a tag of its call that a put has left out",
    { ways: ["getOrElse", "lookup", "getOrElseMany"], gives: "new" },
    (way) =>
      Effect.gen(function* () {
        const { key, read, store } = yield* way()
        yield* Effect.all([store.put(key, "old"), pass(10), expireTag])
        return yield* read("new", listed)
      })
  )

  for (const [kind, options] of Object.entries({ "the key": byKey, "the value": byValue })) {
    rule(
      `a tenant's read heeds a tag from ${kind} that the entry lacks`,
      { ways: serving, gives: ["old", "new", "new"] },
      (way) =>
        Effect.gen(function* () {
          const [untagged, { read }] = [yield* way(), yield* way(options)]
          yield* Effect.all([expireTag, pass(10), untagged.store.put(untagged.key, "old"), pass(10)])
          const ofWritten = [yield* read("new"), yield* Effect.andThen(elsewhere(expireTag), read("new"))]
          yield* Effect.all([untagged.store.delete(untagged.key), pass(10), untagged.fill("old"), pass(10)])
          return [...ofWritten, yield* read("new")]
        }).pipe(inA)
    )
  }

  rule(
    "a read heeds its store's tag although a put has replaced that",
    {
      ways: serving,
      gives: "new",
      except: [{ ways: looking, gives: "old", because: "it names no tags itself, and cannot load the value again" }]
    },
    (way) =>
      Effect.gen(function* () {
        const { key, read, store } = yield* way(listed)
        yield* Effect.all([store.put(key, "old", { tags: ["other"] }), pass(10), expireTag])
        return yield* read("new")
      })
  )

  rule("in a batch, each key gets the verdict of its own state, in any order", { ways: serving, gives: [] }, (way) =>
    Effect.gen(function* () {
      const [untagged, tagged] = [yield* way(), yield* way(byKey)]
      const cached = (reader: Reader) => (key: string) => reader.store.put(reader.key.replace("1", key), "cached")
      const expired = (key: string) => Effect.all([pass(1), GhostDB.expireTags([`user:${key}`])])
      const states = [
        { make: () => [], gives: "loaded" },
        { make: (key: string) => [cached(tagged)(key)], gives: "cached" },
        { make: (key: string) => [cached(untagged)(key)], gives: "cached" },
        { make: (key: string) => [cached(tagged)(key), expired(key)], gives: "loaded" },
        { make: (key: string) => [cached(untagged)(key), expired(key)], gives: "loaded" }
      ]
      // In these orders, each state comes first once, and stands before and after each other one.
      const orders = states.map((_, first) => [...states.slice(first), ...states.slice(0, first)])
      const wrong: Array<string> = []
      for (const [round, order] of orders.entries()) {
        const keys = order.map((_, at) => `${round + 2}${at}`)
        yield* Effect.all(order.flatMap(({ make }, at) => make(keys[at]!)))
        const got = yield* tagged.readAll(Object.fromEntries(keys.map((key) => [key, "loaded"])))
        if (got !== String(order.map(({ gives }) => gives))) wrong.push(`order ${round}: ${got}`)
      }
      return wrong
    })
  )

  rule("a page inherits a tag that its read names and the entry lacks", { gives: ["old", "new"] }, (way) =>
    Effect.gen(function* () {
      const [untagged, { read }] = [yield* way(), yield* way(listed)]
      yield* Effect.all([untagged.fill("old"), pass(10), page(read("old"))])
      return yield* pageAround(expireTag)
    })
  )

  rule("so it does if the read shares a load that lacks the tag", { ways: sharing, gives: ["old", "new"] }, (way) =>
    Effect.gen(function* () {
      const [untagged, { read }] = [yield* way(), yield* way(listed)]
      const { finish } = yield* heldUp(untagged.read)
      const built = yield* start(page(read("old")))
      yield* Effect.all([finish, Fiber.join(built), pass(10)])
      return yield* pageAround(expireTag)
    })
  )

  for (const [what, between, gives] of [
    ["shares it", Effect.void, "old"],
    ["does not share it after its tag was expired", elsewhere(expireTag), "new"]
  ] as const) {
    rule(`a caller who names another tag than a running load ${what}`, { ways: sharing, gives }, (way) =>
      Effect.gen(function* () {
        const [untagged, { read }] = [yield* way(), yield* way(listed)]
        const { finish } = yield* heldUp(untagged.read)
        yield* Effect.all([pass(10), between])
        const later = yield* start(read("new"))
        return yield* Effect.andThen(finish, Fiber.join(later))
      })
    )
  }

  rule(
    "callers with different tags do not keep displacing each other's entry",
    { ways: loading, gives: ["cached", "cached"] },
    (way) =>
      Effect.gen(function* () {
        const both = [yield* way({ tags: ["left"] }), yield* way({ tags: ["right"] })]
        yield* Effect.forEach(both, ({ read }) => read("cached"))
        return yield* Effect.forEach(both, ({ read }) => read("loaded"))
      })
  )

  for (const [kind, options] of Object.entries({ "a list": listed, "the key": byKey })) {
    rule(`a hit with tags from ${kind} takes one round trip`, { ways: serving, gives: "cached" }, (way) =>
      Effect.gen(function* () {
        const { fill, read } = yield* way(options)
        yield* Effect.all([elsewhere(fill("cached")), GhostDB.get("connect"), inject({ latency: "10 millis" })])
        return yield* Effect.tap(within(15, read("loaded")), () => pass(10))
      })
    )

    rule(
      `a load with tags from ${kind} notices an expireTags whose clock is behind`,
      { ways: storing, gives: null },
      (way) =>
        Effect.gen(function* () {
          const [{ cached, read }, clock] = [yield* way(options), yield* Clock.Clock]
          const behind = Clocks.make({
            wall: () => clock.currentTimeMillisUnsafe() - 5000,
            monotonic: () => clock.monotonicTimeNanosUnsafe(),
            sleep: (duration) => clock.sleep(duration)
          })
          yield* pass(minute)
          const { finish } = yield* heldUp(read)
          yield* Effect.all([elsewhere(Effect.provideService(expireTag, Clock.Clock, behind)), finish])
          return yield* cached
        })
    )
  }
})

describe("nested values", () => {
  // The key "1" is cached, and the key "2" is not.
  const inner: ReadonlyArray<
    readonly [string, tag: string, (reader: Reader) => Effect.Effect<string, never, GhostDB>]
  > = [
    ["a hit", "user:1", ({ read }) => read("Ann")],
    ["a hit beside a miss", "user:1", ({ readAll }) => readAll({ 1: "Ann", 2: "Bea" })],
    ["a miss beside a hit", "user:2", ({ readAll }) => readAll({ 1: "Ann", 2: "Bea" })],
    ["a failure", "user:2", ({ readAll }) => readAll({ 2: gone })],
    ["a read in a transaction", "user:1", ({ read }) => Transactions.around(read("Ann"))]
  ]

  for (const [what, tag, read] of inner) {
    rule(`a tenant's page inherits the tag of ${what}`, { gives: ["old", "new"] }, (way) =>
      Effect.gen(function* () {
        const reader = yield* way(byKey)
        yield* Effect.all([reader.fill("Ann"), page(Effect.as(read(reader), "old"))])
        return yield* pageAround(GhostDB.expireTags([tag]))
      }).pipe(inA)
    )
  }

  // Only the value tells these tags, so the page cannot have them from the key.
  const byValue: Options = { tags: (name) => [`name:${name}`] }
  const places = {
    "that is stored": <A, E, R>(read: Effect.Effect<A, E, R>) => read,
    "in a transaction": <A, E, R>(read: Effect.Effect<A, E, R>) => Transactions.around(read)
  }

  for (const [where, around] of Object.entries(places)) {
    rule(
      `a page inherits the tag of each value of a load ${where}`,
      { ways: storing, gives: ["old", "new", "old", "new", "old", "new"] },
      (way) =>
        Effect.gen(function* () {
          const { readAll } = yield* way(byValue)
          const endedBy = (name: string, rows: Readonly<Record<string, string>>) =>
            Effect.andThen(
              Effect.all([pages.delete("1"), page(Effect.as(around(readAll(rows)), "old"))]),
              pageAround(GhostDB.expireTags([`name:${name}`]))
            )
          return [
            ...(yield* endedBy("Ann", { 1: "Ann" })),
            ...(yield* endedBy("Bea", { 2: "Bea", 3: "Cem" })),
            ...(yield* endedBy("Eve", { 4: "Dan", 5: "Eve" }))
          ]
        })
    )
  }

  rule(
    "a page that joins a load inherits the tag that its own call names for the value",
    { ways: ["getOrElse", "lookup", "getOrElseMany"], gives: ["old", "new"] },
    (way) =>
      Effect.gen(function* () {
        const { read } = yield* way()
        const { finish } = yield* heldUp((row) => read(row))
        const joined = yield* start(page(read("not loaded", byValue)))
        yield* Effect.all([finish, Fiber.join(joined)])
        return yield* pageAround(GhostDB.expireTags(["name:old"]))
      })
  )

  rule(
    "pages that are made at once all inherit the tag",
    {
      gives: [
        ["old", "old"],
        ["new", "new"]
      ]
    },
    (way) =>
      Effect.gen(function* () {
        const { read } = yield* way(byKey)
        const both = (row: string) => Effect.forEach(["1", "2"], (id) => pages.getOrElse(id, read(row)), all)
        return [yield* both("old"), yield* Effect.andThen(expireTag, both("new"))]
      })
  )

  rule(
    "a tenant's page ends by any tenant's expireTags for a common value that it has loaded in a transaction",
    { ways: storing, gives: ["old", "new"] },
    (way) =>
      Effect.gen(function* () {
        const { read } = yield* way({ namespace: "common" })
        yield* page(Transactions.around(read(Effect.as(GhostDB.dependsOn(["user:1"]), "old"))))
        return yield* pageAround(inB(expireTag))
      }).pipe(inA)
  )

  rule("a clear reaches a page through the entry between them", { gives: ["old", "new"] }, (way) =>
    Effect.gen(function* () {
      const { fill, read } = yield* way()
      yield* Effect.all([fill(part("old")), page(read(part("old")))])
      return [yield* page(gone), yield* Effect.andThen(parts.clear, page(read(part("new"))))]
    })
  )

  rule("a page is not made of a value that keepStale has kept", { ways: serving, gives: ["new", "newer"] }, (way) =>
    Effect.gen(function* () {
      const { fill, key, read, store } = yield* way({ ...byKey, staleFor: "1 hour" })
      const afterTag = yield* Effect.andThen(Effect.all([fill("old"), keepStale]), page(read("new")))
      yield* Effect.all([store.put(key, "old"), store.expire(key, { keepStale: true }), pages.delete("1")])
      return [afterTag, yield* page(read("newer"))]
    })
  )

  rule(
    "a page that has had to use a kept value is not stored",
    { ways: sharing, gives: ["old", "old", "new"] },
    (way) =>
      Effect.gen(function* () {
        const { fill, read } = yield* way({ ...byKey, staleFor: "1 hour" })
        yield* Effect.all([fill("old"), keepStale])
        // The second page is made in the pause after the failed reload.
        return yield* Effect.all([page(read(gone)), page(read(gone)), page(Effect.succeed("new"))])
      })
  )

  rule(
    "a page inherits the tag that a failed load has named, also from the cached failure",
    {
      ways: storing,
      gives: ["old", "new"],
      except: [{ ways: refreshing, gives: ["new", "new"], because: "as released, the page is not stored" }]
    },
    (way) =>
      Effect.gen(function* () {
        const { read } = yield* way({ failure, tags: (name) => [`name:${name}`] })
        const missing = read(Effect.andThen(GhostDB.dependsOn(["user:1"]), gone))
        yield* Effect.all([missing, page(Effect.as(missing, "old"))])
        return yield* pageAround(expireTag)
      })
  )

  rule("a page without inheritTags may be made of a cached failure", { ways: sharing, gives: "fails: gone" }, (way) =>
    Effect.gen(function* () {
      const { key, read, store } = yield* way({ ...byKey, failure })
      const reports = GhostDB.store("report", Schema.String, { ttl: "1 day", inheritTags: false })
      yield* Effect.exit(store.getOrElseMany([key], () => gone))
      return yield* reports.getOrElse("1", read("Ann"))
    })
  )

  rule("a page is not stored if the tags of a missing row cannot be known", { gives: Option.none() }, (way) =>
    Effect.gen(function* () {
      const { read } = yield* way({ tags: (name) => [`name:${name}`] })
      return yield* Effect.andThen(page(read(gone)), pages.get("1"))
    })
  )

  rule("nor if a refresh has gained other tags before it fails", { ways: refreshing, gives: Option.none() }, (way) =>
    Effect.gen(function* () {
      const { read } = yield* way({ tags: (name) => [`name:${name}`] })
      return yield* Effect.andThen(page(read(Effect.andThen(part("other"), gone))), pages.get("1"))
    })
  )

  rule("nor if that row was asked for beside a hit", { gives: Option.none() }, (way) =>
    Effect.gen(function* () {
      const { fill, readAll } = yield* way({ tags: (name) => [`name:${name}`] })
      return yield* Effect.andThen(Effect.all([fill("Ann"), page(readAll({ 1: "Ann", 2: gone }))]), pages.get("1"))
    })
  )

  rule(
    "a page that has waited for a reload inherits the new value's tags",
    { ways: storing, gives: ["old", "new"] },
    (way) =>
      Effect.gen(function* () {
        const { fill, read } = yield* way({ staleFor: "1 hour", timeout: { soft: "1 second" } })
        yield* Effect.all([fill("untagged"), pass(hour + 1), page(read(part("old")))])
        return yield* pageAround(expireTag)
      })
  )
})

describe("stale values", () => {
  rule(
    "a stale value is served while it is reloaded",
    {
      ways: serving,
      gives: ["old", "new"],
      except: [
        { ways: looking, gives: ["new", null], because: "it cannot reload" },
        resolverIgnores("staleFor", ["new", "new"])
      ]
    },
    (way) =>
      Effect.gen(function* () {
        const { cached, fill, read } = yield* way({ staleFor: "1 hour" })
        yield* Effect.all([inA(fill("old")), pass(hour + 1)])
        return [yield* inA(read("new")), yield* Effect.andThen(settle, inA(cached))]
      })
  )

  rule("it is not served after staleFor, or after an invalidation", { ways: serving, gives: ["new", "new"] }, (way) =>
    Effect.gen(function* () {
      const { key, read, store } = yield* way({ ...byKey, staleFor: "1 hour" })
      return yield* Effect.forEach([Effect.asVoid(pass(hour)), expireTag], (end) =>
        Effect.andThen(Effect.all([store.put(key, "old"), pass(hour + 1), end]), read("new"))
      )
    })
  )

  rule(
    "timeout.soft waits that long for the new value",
    { ways: loading, gives: ["quick", "quick"], except: [resolverIgnores("timeout", ["quick", "slow"])] },
    (way) =>
      Effect.gen(function* () {
        const { fill, read } = yield* way({ staleFor: "1 hour", timeout: { soft: "1 second" } })
        yield* Effect.all([fill("old"), pass(hour + 1)])
        return [yield* within(hour + minute, read(slowly("quick"))), yield* within(2000, read(slowly("slow", 2000)))]
      })
  )

  rule(
    "a caller with timeout.soft does not get a reload from before a write",
    { ways: sharing, gives: "written" },
    (way) =>
      Effect.gen(function* () {
        const { fill, key, read, store } = yield* way({ staleFor: "1 hour", timeout: { soft: "1 second" } })
        yield* Effect.all([fill("stale"), pass(hour + 1)])
        const { finish } = yield* heldUp(read)
        yield* elsewhere(Effect.all([store.put(key, "written"), store.expire(key, { keepStale: true })]))
        const later = yield* start(read("written"))
        return yield* Effect.andThen(finish, Fiber.join(later))
      })
  )
})

describe("tenants", () => {
  rule(
    "callers at the same moment get their own entries",
    { ways: serving, gives: ["of nobody", "of a", "of b"] },
    (way) =>
      Effect.gen(function* () {
        const { fill, read } = yield* way()
        yield* Effect.all([GhostDB.withoutNamespace(fill("of nobody")), inA(fill("of a")), inB(fill("of b"))])
        return yield* Effect.all([GhostDB.withoutNamespace(read(gone)), inA(read(gone)), inB(read(gone))], {
          ...all,
          concurrency: "unbounded"
        })
      })
  )

  rule(
    "loads at the same moment run and are stored for their own tenants",
    { ways: storing, gives: ["of a", "of b", "of a", "of b", null] },
    (way) =>
      Effect.gen(function* () {
        const { cached, read } = yield* way()
        yield* Effect.all([inA(part("of a")), inB(part("of b"))])
        const loaded = yield* Effect.all([inA(read(part("loaded"))), inB(read(part("loaded")))], all)
        return [...loaded, yield* inA(cached), yield* inB(cached), yield* cached]
      })
  )

  rule("a store that requires a namespace is a defect outside one", { gives: [true, "Ann"] }, (way) =>
    Effect.gen(function* () {
      const { read } = yield* way({ namespace: "required" })
      return [Exit.isFailure(yield* Effect.exit(read("Ann"))), yield* inA(read("Ann"))]
    })
  )

  rule("a common entry is served to all", { ways: serving, gives: ["common", "common"] }, (way) =>
    Effect.gen(function* () {
      const { fill, read } = yield* way({ namespace: "common" })
      yield* inA(fill("common"))
      return [yield* inB(read("loaded")), yield* read("loaded")]
    })
  )

  for (const [waiting, options] of Object.entries<Options>({
    "for a load": {},
    "with timeout.hard": { timeout: { hard: "1 second" } },
    "for a lock": { lock: true },
    "with timeout.soft": { staleFor: "1 hour", timeout: { soft: "1 second" } }
  })) {
    rule(
      `a common value made of a tenant's entry is not stored, nor given to another who waits ${waiting}`,
      { ways: storing, gives: { isForeign: [false, false, false], cached: null } },
      (way) =>
        Effect.gen(function* () {
          const { cached, fill, read } = yield* way({ ...options, namespace: "common" })
          yield* Effect.all([fill("common"), pass(hour + 1)])
          const isForeign = (tenant: string) =>
            read(Effect.delay(part(tenant), 20)).pipe(
              Effect.map((value) => value !== tenant && value !== "common"),
              GhostDB.withNamespace(tenant)
            )
          // One tenant comes together with the first, and one during its load.
          const tenants = Effect.all([isForeign("a"), isForeign("b"), Effect.delay(isForeign("c"), 10)], all)
          return { isForeign: yield* within(900, tenants), cached: yield* cached }
        })
    )
  }

  rule(
    "a common page that reads a tenant's entry stays with that tenant, even without inheritTags",
    { gives: ["of a", "of b"] },
    (way) =>
      Effect.gen(function* () {
        const { fill, read } = yield* way()
        const common = GhostDB.store("common", Schema.String, {
          ttl: "1 hour",
          namespace: "common",
          inheritTags: false
        })
        const nested = (row: string) => common.getOrElse("outer", common.getOrElse("inner", read(row)))
        yield* inA(fill("of a"))
        return [yield* inA(nested("of a")), yield* inB(nested("of b"))]
      })
  )

  rule(
    "a report whose load enters a namespace ends by that tenant's expireTags",
    {
      ways: storing,
      gives: [
        ["old", null],
        ["old", null]
      ]
    },
    (way) =>
      Effect.gen(function* () {
        const { cached, read } = yield* way()
        return yield* Effect.forEach([part("old"), Effect.as(GhostDB.dependsOn(["user:1"]), "old")], (load) =>
          Effect.all([Effect.andThen(read(inA(load)), cached), Effect.andThen(inA(expireTag), cached)])
        ).pipe(GhostDB.withoutNamespace)
      })
  )
})

describe("failures", () => {
  rule("a failure is not cached by default", { ways: storing, gives: ["fails: gone", "Ann"] }, (way) =>
    Effect.flatMap(way(), ({ read }) => Effect.all([read(gone), read("Ann")]))
  )

  rule(
    "with failure, it is cached until its TTL or its tag ends",
    {
      ways: loading,
      gives: ["fails: gone", "fails: other", "Ann"],
      except: [resolverIgnores("failure", ["fails: other", "fails: other", "Ann"])]
    },
    (way) =>
      Effect.gen(function* () {
        const { read } = yield* way({ ...byKey, failure })
        return yield* inA(
          Effect.all([
            Effect.andThen(read(gone), read(Effect.fail("other"))),
            Effect.andThen(pass(minute + 1), read(Effect.fail("other"))),
            Effect.andThen(Effect.all([read(gone), expireTag]), read("Ann"))
          ])
        )
      })
  )

  rule(
    "the cached failure of a getOrElse is served only to reads that load one key",
    {
      gives: "Ann,Bea",
      except: [
        { ways: without(loading, "getOrElseMany", ...resolver), gives: "fails: gone", because: "it is such a read" }
      ]
    },
    (way) =>
      Effect.gen(function* () {
        const { fill, readAll } = yield* way({ failure })
        yield* fill(gone)
        return yield* readAll({ 1: "Ann", 2: "Bea" })
      })
  )

  rule("the cached failure of a loader is served to batches too", { ways: sharing, gives: "fails: gone" }, (way) =>
    Effect.gen(function* () {
      const { key, readAll, store } = yield* way({ failure })
      yield* Effect.exit(store.getOrElseMany([key], () => gone))
      return yield* elsewhere(readAll({ 1: "Ann", 2: "Bea" }))
    })
  )

  rule(
    "a cached absence is served only to reads that may leave a key out",
    { gives: "Ann", except: [{ ways: ["getOrElseMany"], gives: "", because: "it is such a read" }] },
    (way) =>
      Effect.gen(function* () {
        const { key, read, store } = yield* way({ absenceTtl: "1 minute" })
        yield* store.getOrElseMany([key], () => Effect.succeed([]))
        return yield* read("Ann")
      })
  )

  rule("a failed reload leaves the stale value", { ways: storing, gives: "old" }, (way) =>
    Effect.gen(function* () {
      const { fill, read } = yield* way({ failure, staleFor: "1 hour" })
      yield* Effect.all([fill("old"), pass(hour + 1), read(gone), settle])
      return yield* fill("new")
    })
  )
})

describe("outages", () => {
  rule(
    "a read goes on without the cache",
    { gives: "new", except: [{ ways: refreshing, gives: "fails: NoMoreServers", because: "it is a write" }] },
    (way) =>
      Effect.gen(function* () {
        const { fill, read } = yield* way(listed)
        yield* Effect.all([fill("old"), inject("reset")])
        return yield* read("new")
      })
  )

  rule("it waits half a second for a silent server", { ways: serving, gives: "new" }, (way) =>
    Effect.gen(function* () {
      const { fill, read } = yield* way()
      yield* Effect.all([fill("old"), inject("hang")])
      return yield* within(600, read("new"))
    })
  )

  rule(
    'with onOutage: "fail", it fails',
    { gives: "fails: NoMoreServers", except: [resolverIgnores("onOutage", "new")] },
    (way) =>
      Effect.gen(function* () {
        const { read } = yield* way({ onOutage: "fail" })
        return yield* Effect.andThen(inject("reset"), read("new"))
      })
  )

  rule("a value that the server refuses is returned", { ways: loading, gives: "Ann" }, (way) =>
    Effect.flatMap(way(byKey), ({ read }) => Effect.andThen(refuse("put"), read("Ann")))
  )

  rule(
    "an entry is hidden while its invalidation waits for a retry",
    { ways: serving, gives: ["new", "new", "new"] },
    (way) =>
      Effect.forEach([{}, listed, byKey], (options: Options, tenant) =>
        Effect.gen(function* () {
          const { fill, key, read, store } = yield* way(options)
          const invalidate = options.tags === undefined ? Effect.asVoid(store.delete(key)) : expireTag
          yield* Effect.all([fill("old"), refuse("put", "delete"), Effect.exit(invalidate), heal])
          return yield* read("new")
        }).pipe(GhostDB.withNamespace(tenant))
      )
  )
})

describe("near caches", () => {
  rule(
    "a near cache answers a tenant with its own value, but never answers a load",
    { ways: serving, gives: ["old", "of b", "new"] },
    (way) =>
      Effect.gen(function* () {
        const { fill, key, read, store } = yield* way(byKey)
        yield* inA(Effect.all([fill("old"), read("old"), elsewhere(store.put(key, "new"))]))
        return [yield* inA(read("loaded")), yield* inB(read("of b")), yield* inA(page(read("loaded")))]
      }).pipe(behindNearCache)
  )

  rule("nor does a load take a tag's version from it", { ways: serving, gives: ["old", "new"] }, (way) =>
    Effect.gen(function* () {
      const { fill, read } = yield* way(byKey)
      yield* Effect.all([fill("old"), read("old"), elsewhere(expireTag)])
      return [yield* read("new"), yield* page(read("new"))]
    }).pipe(behindNearCache)
  )

  rule("a load does not get its value by asking together with another caller", { ways: serving, gives: "new" }, (way) =>
    Effect.gen(function* () {
      const { fill, key, read, store } = yield* way()
      yield* Effect.all([fill("old"), read("old"), elsewhere(store.put(key, "new"))])
      const together = yield* Latch.make()
      yield* start(together.whenOpen(read("loaded")))
      const made = yield* start(page(together.whenOpen(read("loaded"))))
      return yield* Effect.andThen(together.open, Fiber.join(made))
    }).pipe(behindNearCache)
  )

  rule(
    "a read before the retry of a delete does not bring the old value back",
    { ways: serving, gives: ["fails: gone", "fails: gone", "new"] },
    (way) =>
      Effect.gen(function* () {
        const { fill, key, read, store } = yield* way()
        yield* Effect.all([fill("old"), refuse("delete"), Effect.exit(store.delete(key)), heal])
        return [yield* read(gone), yield* read(gone), yield* Effect.andThen(pass(300), read("new"))]
      }).pipe(behindNearCache)
  )
})

describe("transactions", () => {
  rule(
    "the store is empty in a transaction, and stores nothing",
    {
      gives: ["uncommitted", "old"],
      except: [{ ways: refreshing, gives: ["uncommitted", null], because: "it becomes a removal" }]
    },
    (way) =>
      Effect.gen(function* () {
        const { cached, fill, read } = yield* way()
        yield* fill("old")
        return [yield* Transactions.around(read("uncommitted")), yield* cached]
      })
  )

  rule("a transaction shares no load or batch with other callers", { gives: ["first", "committed", "second"] }, (way) =>
    Effect.gen(function* () {
      const { read } = yield* way()
      return yield* Effect.all(
        [Transactions.around(read("first")), read("committed"), Transactions.around(read("second"))],
        all
      )
    })
  )

  rule(
    "one that is not tracked gets hits, and stores nothing",
    {
      gives: ["cached,uncommitted", "committed"],
      except: [{ ways: refreshing, gives: ["loaded,uncommitted", "committed"], because: "it always loads" }]
    },
    (way) =>
      Effect.gen(function* () {
        const [{ fill, key, readAll, store }, sql] = [yield* way(), yield* sqlClient]
        yield* fill("cached")
        return [
          yield* sql.withTransaction(readAll({ 1: "loaded", 2: "uncommitted" })),
          yield* store.getOrElse(key.replace("1", "2"), Effect.succeed("committed"))
        ]
      })
  )

  rule(
    "transactional: false and Transactions.outside use the cache",
    { ways: serving, gives: ["cached", "cached"] },
    (way) =>
      Effect.gen(function* () {
        const [usual, exempt] = [yield* way(), yield* way({ transactional: false })]
        yield* usual.fill("cached")
        return yield* Transactions.around(
          Effect.all([exempt.read("loaded"), Transactions.outside(usual.read("loaded"))])
        )
      })
  )
})

const stats = Effect.map(GhostDB.storeStats, (all) => all.find(({ store }) => store === "name"))

describe("audits", () => {
  rule(
    "an audit finds a forgotten invalidation, and removes that tenant's entry",
    { ways: loading, gives: { served: "old", outdated: 1, cached: [null, "old"] } },
    (way) =>
      Effect.gen(function* () {
        const { cached, fill, read } = yield* way({ audit: 1 })
        yield* Effect.all([inA(fill("old")), inB(fill("old"))])
        const served = yield* within(minute, inA(read("new")))
        return { served, outdated: (yield* stats)?.outdated, cached: [yield* inA(cached), yield* inB(cached)] }
      })
  )

  rule("a read inside an audit's load stores nothing", { gives: { loads: 1, cached: null } }, (way) =>
    Effect.gen(function* () {
      const { cached, read } = yield* way()
      let loads = 0
      const load = Effect.as(
        Effect.sync(() => loads++),
        "Ann"
      )
      yield* Effect.all([pages.put("1", "Ann"), pages.getOrElse("1", read(load), { audit: 1 }), pass(minute)])
      return { loads, cached: yield* cached }
    })
  )

  rule(
    "an audit ends without a verdict at a newer entry of a store that may lag",
    { ways: serving, gives: { loads: 1, page: "old" } },
    (way) =>
      Effect.gen(function* () {
        const { fill, key, read, store } = yield* way({ audit: false })
        let loads = 0
        const load = Effect.andThen(
          Effect.sync(() => loads++),
          read("new")
        )
        // A page that inherits would end with the put.
        const pages = GhostDB.store("page", Schema.String, { ttl: "1 day", inheritTags: false })
        yield* Effect.all([pages.getOrElse("1", fill("old")), pass(1000), store.put(key, "new")])
        yield* Effect.all([pages.getOrElse("1", load, { audit: 1 }), pass(minute)])
        return { loads, page: Option.getOrNull(yield* pages.get("1")) }
      })
  )
})

describe("statistics", () => {
  const none = { hits: 0, misses: 0, loads: 0, getHits: 0, getMisses: 0 }

  rule(
    "hits, misses and loads are counted by key, for all tenants together",
    {
      gives: { ...none, hits: 1, misses: 3, loads: 3 },
      except: [
        { ways: looking, gives: { ...none, getMisses: 4 }, because: "reads that load nothing have their own numbers" },
        { ways: refreshing, gives: { ...none, loads: 4 }, because: "it looks nothing up" }
      ]
    },
    (way) =>
      Effect.gen(function* () {
        const { read, readAll } = yield* way()
        yield* GhostDB.withoutNamespace(Effect.all([read("Ann"), readAll({ 1: "Ann", 2: "Bea" }), inA(read("Ann"))]))
        const { getHits, getMisses, hits, loads, misses } = (yield* stats) ?? none
        return { hits, misses, loads, getHits, getMisses }
      })
  )

  /** What a read adds to the store's counts of a kind. */
  const added = (kind: "missReasons" | "notStored", read: Effect.Effect<unknown, unknown, GhostDB>) =>
    Effect.gen(function* () {
      const before: Readonly<Record<string, number>> = (yield* stats)?.[kind] ?? {}
      yield* read
      const counts = Object.entries((yield* stats)?.[kind] ?? {})
      return Object.fromEntries(
        counts.map(([reason, count]) => [reason, count - (before[reason] ?? 0)]).filter(([, count]) => count !== 0)
      )
    })

  type Before = (reader: Reader) => Effect.Effect<unknown, unknown, GhostDB | TestCluster>
  const ofNumbers = (version: number) => GhostDB.store("name", Schema.Number, { ttl: "1 hour", version })

  for (const [reason, before] of Object.entries<Before>({
    absent: () => Effect.void,
    expired: ({ fill }) => Effect.all([fill("old"), pass(hour + 1)]),
    invalidated: ({ fill }) => Effect.all([fill("old"), expireTag]),
    version: ({ key }) => ofNumbers(2).put(key, 7),
    undecodable: ({ key }) => ofNumbers(1).put(key, 7),
    outage: () => inject("reset")
  })) {
    rule(`a miss has the reason ${reason}`, { ways: serving, gives: { [reason]: 1 } }, (way) =>
      Effect.gen(function* () {
        const reader = yield* way({ ...listed, version: 1 })
        return yield* Effect.andThen(before(reader), added("missReasons", reader.read("Ann")))
      })
    )
  }

  rule("a miss has the reason transaction", { ways: serving, gives: { transaction: 1 } }, (way) =>
    Effect.flatMap(way(), ({ read }) => added("missReasons", Transactions.around(read("Ann"))))
  )

  rule("a miss has the reason off", { ways: serving, gives: { off: 1 } }, (way) =>
    Effect.provide(
      Effect.flatMap(way(), ({ read }) => added("missReasons", read("Ann"))),
      GhostDBOff
    )
  )

  rule(
    "a read with a key that does not fit gets its row, and is counted",
    { ways: serving, gives: ["Ann", { key: 1 }] },
    (way) =>
      Effect.flatMap(way(), ({ readUnfit }) => Effect.all([readUnfit("Ann"), added("missReasons", readUnfit("Ann"))]))
  )

  rule(
    "a caller who shares a load has missed for the same reason",
    { ways: sharing, gives: { invalidated: 1 } },
    (way) =>
      Effect.gen(function* () {
        const { fill, read } = yield* way(listed)
        yield* Effect.all([fill("old"), expireTag])
        const { finish } = yield* heldUp(read)
        return yield* Effect.tap(added("missReasons", within(10, read("Ann"))), () => finish)
      })
  )

  type Load = (reader: Reader) => Effect.Effect<unknown, unknown, GhostDB | TestCluster>

  for (const [reason, load] of Object.entries<Load>({
    failed: ({ read }) => read(gone),
    overtaken: ({ key, read, store }) =>
      Effect.flatMap(heldUp(read), ({ finish }) => Effect.andThen(elsewhere(store.delete(key)), finish)),
    too_large: ({ read }) => read("x".repeat(4 << 20)),
    unfit: ({ read }) => read(Effect.succeed(7 as never))
  })) {
    rule(`a load stores nothing for the reason ${reason}`, { ways: storing, gives: { [reason]: 1 } }, (way) =>
      Effect.flatMap(way(), (reader) =>
        Effect.andThen(
          load(reader),
          Effect.map(stats, (all) => all?.notStored)
        )
      )
    )
  }

  rule(
    "a load in a transaction or an outage is counted",
    { ways: loading, gives: [3, { bypassed: 1, outage: 2 }] },
    (way) =>
      Effect.gen(function* () {
        const { read } = yield* way()
        yield* Effect.all([Transactions.around(read("Ann")), refuse("put"), read("Ann"), inject("reset"), read("Ann")])
        const { loads, notStored } = (yield* stats) ?? {}
        return [loads, notStored]
      })
  )
})
