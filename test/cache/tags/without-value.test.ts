/** A load depends on what it has asked for, whether or not a value came back. */
import { describe, expect, it } from "@effect/vitest"
import { Effect, Fiber, Latch, Option, Request, Schema } from "effect"
import { GhostDB, Resolver, TestCluster, Transactions } from "effect-ghostdb"
import { settle } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import * as Requests from "../../support/Requests.ts"
import { recorder } from "../../support/recorder.ts"
import * as TestClock from "../../support/TestClock.ts"

const cluster = TestCluster.layer()
const exact = { expiry: "exact", ttl: "1 day" } as const
const pages = GhostDB.forSchema(Schema.String, { ...exact, prefix: "page:", inheritTags: true })
const User = Schema.Struct({ id: Schema.String, teams: Schema.Array(Schema.String) })
type User = typeof User.Type
const usersWith = (tags: (user: User, id: string) => ReadonlyArray<string>) =>
  GhostDB.forSchema(User, {
    ...exact,
    prefix: "user:",
    tags,
    absenceTtl: 60,
    failure: { schema: Schema.String, ttl: 60 }
  })
const nobody = () => Effect.succeed([])
const isCached = Effect.map(pages.get("home"), Option.isSome)
const render = (read: Effect.Effect<unknown, unknown, GhostDB>) =>
  pages.getOrElse("home", Effect.as(Effect.exit(read), "page"))

/** Checks that the page is cached until this tag is expired. */
const endsBy = Effect.fnUntraced(function* (tag: string) {
  yield* GhostDB.expireTags(["another"])
  expect(yield* isCached).toBe(true)
  yield* GhostDB.expireTags([tag])
  expect(yield* isCached).toBe(false)
})

/** Lets a read run for as long as it can, and goes on without it. */
const leaving = (read: Effect.Effect<unknown, unknown, GhostDB>) => Effect.tap(Effect.forkChild(read), () => settle)

class UserOf extends Request.TaggedClass("UserOf")<{ readonly id: string }, User, string> {}
const failing = Requests.fromEffect((_: UserOf) => Effect.fail("gone"))

for (const [form, users] of Object.entries({
  "the key": usersWith((_, id) => [`user:${id}`]),
  "the value, and then the key": usersWith(({ teams }, id) => teams.map((team) => `team:${team}`).concat(`user:${id}`)),
  "the key and the value": usersWith(({ teams }, id) => [`user:${id}`, ...teams.map((team) => `team:${team}`)])
})) {
  describe(`with tags made of ${form}, a page ends by the tag of`, () => {
    const reads: Record<string, Effect.Effect<unknown, unknown, GhostDB>> = {
      "an absent row": users.getOrElseMany(["7"], nobody),
      "a failure": users.getOrElse("7", Effect.fail("gone")),
      "a refresh that fails": users.refresh("7", Effect.fail("gone")),
      "a get that finds nothing": users.get("7"),
      "a getMany that finds nothing": users.getMany(["7"]),
      "a request that finds nothing": users.request("7"),
      "a row that is absent in a transaction": Transactions.around(users.getOrElseMany(["7"], nobody)),
      "a cached resolver's failure": Effect.request(
        new UserOf({ id: "7" }),
        Resolver.cached(failing, { store: users, key: ({ id }) => id })
      ),
      "a read that was interrupted": Effect.flatMap(leaving(users.getOrElse("7", Effect.never)), (fiber) =>
        Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber))
      ),
      "a read that is still running": leaving(users.getOrElse("7", Effect.never))
    }
    for (const [name, read] of Object.entries(reads)) {
      it.effect(name, () => Effect.provide(Effect.andThen(render(read), endsBy("user:7")), cluster))
    }

    it.effect("a cached absence, which is itself invalidated by the key's tag", () =>
      Effect.gen(function* () {
        yield* users.getOrElseMany(["7"], nobody)
        yield* render(users.getOrElseMany(["7"], () => Effect.die("it is cached")))
        yield* endsBy("user:7")
        expect((yield* users.getOrElseMany(["7"], () => Effect.succeed({ 7: { id: "7", teams: [] } }))).size).toBe(1)
      }).pipe(Effect.provide(cluster))
    )
  })
}

describe("with tags made of the value alone", () => {
  const users = usersWith(({ id }) => ["users", `user:${id}`])

  it.effect("a page that lacks a row is not stored, and the log says why", () =>
    Effect.gen(function* () {
      const log = recorder()
      yield* Effect.provide(render(users.getOrElseMany(["7"], nobody)), log.layer)
      expect(yield* isCached).toBe(false)
      expect(log.lines.map(({ text }) => text)).toEqual([expect.stringContaining("whose tags are unknown")])
      yield* users.delete("7")
      yield* render(users.getOrElse("7", Effect.succeed({ id: "7", teams: [] })))
      yield* endsBy("user:7")
    }).pipe(Effect.provide(cluster))
  )

  it.effect("a page gets the dependsOn tag of a missing row, whether its absence is loaded or cached", () =>
    Effect.gen(function* () {
      const read = users.getOrElseMany(["7"], () => Effect.as(GhostDB.dependsOn(["user:7"]), []))
      for (const before of [Effect.void, read]) {
        yield* before
        yield* render(read)
        yield* endsBy("user:7")
      }
    }).pipe(Effect.provide(cluster))
  )
})

it.effect("a page that stops waiting for an inner load still gets the tags that this load has declared so far", () =>
  Effect.gen(function* () {
    const cards = GhostDB.forSchema(Schema.String, { ...exact, prefix: "card:" })
    const card = cards.getOrElse("7", Effect.andThen(GhostDB.dependsOn(["user:7"]), Effect.never))
    for (const before of [Effect.void, leaving(card)]) {
      yield* before
      yield* render(
        Effect.flatMap(leaving(card), (fiber) => Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber)))
      )
      yield* endsBy("user:7")
    }
  }).pipe(Effect.provide(cluster))
)

it.effect("a caller who comes after the key's tag was expired does not share a load that finds nothing", () =>
  Effect.gen(function* () {
    const users = GhostDB.forSchema(Schema.String, { ...exact, prefix: "user:", tags: (_, id) => [`user:${id}`] })
    const gate = yield* Latch.make(false)
    yield* leaving(users.getOrElseMany(["7"], () => gate.whenOpen(nobody())))
    yield* inProcess(yield* (yield* TestCluster).client())(GhostDB.expireTags(["user:7"]))
    const late = yield* Effect.forkChild(users.getOrElseMany(["7"], () => Effect.succeed({ 7: "Ann" })))
    yield* Effect.andThen(settle, gate.open)
    expect([...(yield* Fiber.join(late)).values()]).toEqual(["Ann"])
  }).pipe(Effect.provide(cluster))
)

describe("a load that looks at the previous value", () => {
  const reload = Effect.fnUntraced(function* (load: (previous: string) => Effect.Effect<string>) {
    const options = { ttl: 10, staleFor: "1 hour", timeout: { soft: "1 minute" } } as const
    yield* pages.getOrElse("home", Effect.as(GhostDB.dependsOn(["old"]), "first"), options)
    yield* TestClock.adjust("11 seconds")
    yield* pages.getOrElse("home", (previous) => load(Option.getOrThrow(previous)), options)
  })
  const fresh = GhostDB.dependsOn(["new"])

  for (const [name, load] of Object.entries({
    "returns it": (previous: string) => Effect.as(fresh, previous),
    "adds to it": (previous: string) => Effect.as(fresh, `${previous}, second`),
    "reads nothing else": (previous: string) => Effect.succeed(previous.toUpperCase())
  })) {
    it.effect(`keeps its tags if it ${name}`, () =>
      Effect.provide(Effect.andThen(reload(load), endsBy("old")), cluster)
    )
  }

  it.effect("does not keep the tags of a previous value that it has not read, nor those made of that value", () =>
    Effect.gen(function* () {
      const options = { ttl: 10, tags: (page: string) => [page] } as const
      const loads: Record<string, (previous: Option.Option<string>) => Effect.Effect<string>> = {
        declared: () => Effect.succeed("second"),
        first: (previous) => Effect.succeed(`${Option.getOrThrow(previous)}, second`)
      }
      for (const [tag, load] of Object.entries(loads)) {
        yield* pages.delete("home")
        yield* pages.getOrElse("home", Effect.as(GhostDB.dependsOn(["declared"]), "first"), options)
        yield* TestClock.adjust("10 seconds")
        yield* pages.getOrElse("home", load, options)
        yield* GhostDB.expireTags([tag])
        expect(yield* isCached, tag).toBe(true)
      }
    }).pipe(Effect.provide(cluster))
  )

  it.effect("does not keep the previous value's tags if it builds a new value from other rows", () =>
    reload(() => Effect.as(fresh, "second")).pipe(
      Effect.andThen(GhostDB.expireTags(["old"])),
      Effect.andThen(endsBy("new")),
      Effect.provide(cluster)
    )
  )
})

it.effect("dependsOn notices an expireTags since the load began, when a snapshot may have been taken", () =>
  Effect.gen(function* () {
    const expire = inProcess(yield* (yield* TestCluster).client())(GhostDB.expireTags(["user:7"]))
    const users = usersWith((_, id) => [`user:${id}`])
    for (const between of [Effect.void, users.getOrElse("7", Effect.succeed({ id: "7", teams: [] }))]) {
      yield* pages.delete("home")
      yield* render(
        Effect.all([TestClock.adjust(5), expire, TestClock.adjust(5), between, GhostDB.dependsOn(["user:7"])])
      )
      expect(yield* isCached).toBe(false)
      yield* render(GhostDB.dependsOn(["user:7"]))
      expect(yield* isCached).toBe(true)
    }
  }).pipe(Effect.provide(cluster))
)

it.effect("a load with dependsOn is warned once of a cached resolver whose store has no tags", () =>
  Effect.gen(function* () {
    const source = Requests.fromEffect(({ id }: UserOf) => Effect.succeed({ id, teams: [] }))
    const warningsWith = Effect.fnUntraced(function* (tags: ReadonlyArray<string>) {
      const store = GhostDB.forSchema(User, { ...exact, prefix: `${tags.length}:`, tags })
      const user = Effect.request(new UserOf({ id: "7" }), Resolver.cached(source, { store, key: ({ id }) => id }))
      const page = Effect.andThen(pages.delete("home"), render(Effect.andThen(GhostDB.dependsOn(["user:7"]), user)))
      const log = recorder()
      yield* Effect.provide(Effect.andThen(page, page), log.layer)
      return log.lines.map(({ text }) => text)
    })
    expect(yield* warningsWith([])).toEqual([expect.stringContaining("whose entries have no tags")])
    expect(yield* warningsWith(["user:7"])).toEqual([])
  }).pipe(Effect.provide(cluster))
)

it.effect("dependsOn tags the current load, even if it runs with a context captured in another load", () =>
  Effect.gen(function* () {
    const gate = yield* Latch.make(false)
    let find: Effect.Effect<void> = Effect.void
    const keep = Effect.map(Effect.context<never>(), (context) => {
      find = Effect.provide(GhostDB.dependsOn(["user:7"]), context)
    })
    const first = yield* leaving(pages.getOrElse("first", Effect.as(Effect.andThen(keep, gate.await), "")))
    for (const before of [Effect.void, Effect.andThen(gate.open, Fiber.join(first))]) {
      yield* before
      yield* render(find)
      yield* endsBy("user:7")
    }
  }).pipe(Effect.provide(cluster))
)
