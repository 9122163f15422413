/** Loads that make requests, in traversals that batch them. */
import { describe, expect, it } from "@effect/vitest"
import { Deferred, Effect, Fiber, Layer, Option, Request, RequestResolver, Schema } from "effect"
import { GhostDB, NearCache, Resolver, TestCluster } from "effect-ghostdb"
import { all, settle } from "../../support/cache.js"
import { inProcess } from "../../support/clusters.js"
import { until } from "../../support/until.js"

class NameOf extends Request.TaggedClass("NameOf")<string, never, { readonly id: string }> {}

const cluster = TestCluster.layer()
const exact = { expiry: "exact", ttl: "1 day" } as const
const cards = GhostDB.forSchema(Schema.String, { ...exact, prefix: "card:" })
const pages = GhostDB.forSchema(Schema.String, { ...exact, prefix: "page:", inheritTags: true })
const names = GhostDB.forSchema(Schema.String, { ...exact, prefix: "name:" })

/** A resolver that notes its batches. */
const database = (before: (ids: ReadonlyArray<string>) => Effect.Effect<unknown> = () => Effect.void) => {
  const batches: Array<ReadonlyArray<string>> = []
  const resolver = RequestResolver.makeBatched((requests: ReadonlyArray<NameOf>) =>
    Effect.gen(function* () {
      batches.push(requests.map(({ id }) => id))
      yield* before(requests.map(({ id }) => id))
      for (const request of requests) yield* Request.succeed(request, `name ${request.id}`)
    })
  )
  return { batches, nameOf: (id: string) => Effect.request(new NameOf({ id }), resolver) }
}

for (const concurrency of [undefined, 2, "unbounded"] as const) {
  describe(`a batched traversal with the concurrency ${concurrency}`, () => {
    const traverse = <A, E, R>(ids: ReadonlyArray<string>, f: (id: string) => Effect.Effect<A, E, R>) =>
      Effect.forEach(ids, f, { batching: true, concurrency })

    it.effect("sends the requests of all its loads together, round by round", () =>
      Effect.gen(function* () {
        for (const store of [cards, pages]) {
          const { batches, nameOf } = database()
          yield* traverse(["1", "2", "3"], (id) => store.getOrElse(id, Effect.zipRight(nameOf(`${id}a`), nameOf(id))))
          expect(batches.map((ids) => ids.toSorted().join())).toEqual(["1a,2a,3a", "1,2,3"])
          expect(yield* store.get("2")).toEqual(Option.some("name 2"))
        }
      }).pipe(Effect.provide(cluster))
    )

    it.effect("keeps one batch if it has each key twice, also inside other loads", () =>
      Effect.gen(function* () {
        for (const isNested of [false, true]) {
          const { batches, nameOf } = database()
          yield* GhostDB.flush
          yield* traverse(["1a", "1b", "2a", "3a", "2b", "3b"], (post) => {
            const author = cards.getOrElse(post[0]!, nameOf(post[0]!))
            return isNested ? pages.getOrElse(post, author) : author
          })
          expect(batches.map((ids) => ids.toSorted().join())).toEqual(["1,2,3"])
        }
      }).pipe(Effect.provide(cluster))
    )

    it.effect("bypasses its caller's request cache, so that a load stores no outdated row", () =>
      Effect.gen(function* () {
        let row = "old"
        const resolver = RequestResolver.fromFunction((_: NameOf) => row)
        const query = Effect.request(new NameOf({ id: "1" }), resolver)
        const card = cards.getOrElse("1", query, { timeout: { hard: "1 hour" } })
        const all = traverse(["query", "card", "card"], (what) => (what === "query" ? query : card))
        expect(yield* all).toEqual(["old", "old", "old"])
        row = "new"
        yield* cards.delete("1")
        expect(yield* all).toEqual(["old", "new", "new"])
      }).pipe(
        Effect.withRequestCaching(true),
        Effect.provide(Layer.setRequestCache(Request.makeCache({ capacity: 10, timeToLive: "1 hour" }))),
        Effect.provide(cluster)
      )
    )

    const callers: Record<
      string,
      (id: string, load: Effect.Effect<string>) => Effect.Effect<string, unknown, GhostDB>
    > = {
      "a key": (id, load) => cards.getOrElse(id, load),
      "a key with a lock": (id, load) => cards.getOrElse(id, load, { lock: true }),
      "a key inside another load": (id, load) => pages.getOrElse(id, cards.getOrElse(id, load)),
      "a key that a fork waits for": (id, load) =>
        Effect.zipLeft(cards.getOrElse(id, load), Effect.timeout(cards.getOrElse("1", load), "1 hour"))
    }
    for (const [name, caller] of Object.entries(callers)) {
      it.effect(`loads ${name} once, if it has that twice, or another traversal has it too`, () =>
        Effect.gen(function* () {
          const { batches, nameOf } = database()
          const lists = [
            ["1", "2", "1", "3"],
            ["3", "2", "4", "1"]
          ]
          const answers = yield* Effect.forEach(lists, (ids) => traverse(ids, (id) => caller(id, nameOf(id))), all)
          expect(answers).toEqual(lists.map((ids) => ids.map((id) => `name ${id}`)))
          expect(batches.flat().toSorted()).toEqual(["1", "2", "3", "4"])
        }).pipe(Effect.provide(cluster))
      )
    }

    it.effect("runs the finalizers of its loads when it is interrupted, and leaves their keys to others", () =>
      Effect.gen(function* () {
        const gate = yield* Deferred.make<void>()
        const { nameOf } = database(() => Deferred.await(gate))
        const ended: Array<string> = []
        const load = (id: string) =>
          Effect.ensuring(
            nameOf(id),
            Effect.sync(() => ended.push(id))
          )
        const fiber = yield* Effect.fork(traverse(["1", "2"], (id) => cards.getOrElse(id, load(id))))
        yield* settle
        yield* Fiber.interruptFork(fiber)
        yield* settle
        yield* Deferred.succeed(gate, undefined)
        yield* Fiber.await(fiber)
        expect(ended.toSorted()).toEqual(["1", "2"])
        expect(yield* cards.getOrElse("1", Effect.succeed("name 1"))).toBe("name 1")
      }).pipe(Effect.provide(cluster))
    )

    it.scoped("takes nothing from a near cache for its loads, by a cached resolver or by any other", () =>
      Effect.gen(function* () {
        const writer = inProcess(yield* (yield* TestCluster).client())
        const near = yield* Layer.build(NearCache.layer({ capacity: 10, ttl: "1 hour" }))
        const source = RequestResolver.fromFunction((_: NameOf) => "new")
        const cached = yield* Effect.provide(Resolver.cached(source, { store: names, key: ({ id }) => id }), near)
        const own = RequestResolver.fromEffect(({ id }: NameOf) =>
          Effect.provide(Effect.orDie(names.getOrElse(id, Effect.succeed("new"))), near)
        )
        for (const resolver of [cached, own]) {
          const card = (id: string) => cards.getOrElse(id, Effect.request(new NameOf({ id }), resolver))
          yield* Effect.provide(
            Effect.forEach(["1", "2"], (id) => Effect.zip(names.put(id, "old"), names.get(id))),
            near
          )
          yield* writer(Effect.zip(names.deleteMany(["1", "2"]), cards.deleteMany(["1", "2"])))
          expect(yield* traverse(["1", "2"], card)).toEqual(["new", "new"])
        }
      }).pipe(Effect.provide(cluster))
    )

    it.effect("gives the tags that a resolver declares to all loads that have asked it", () =>
      Effect.gen(function* () {
        const plain = GhostDB.forSchema(Schema.String, { prefix: "plain:" })
        const { nameOf } = database(() => GhostDB.dependsOn(["users"]))
        const storeOf = (id: string) => (id === "1" ? plain : cards)
        yield* traverse(["1", "2", "3"], (id) => storeOf(id).getOrElse(id, nameOf(id)))
        expect((yield* cards.getSomes(["2", "3"])).size).toBe(2)
        yield* GhostDB.expireTags(["users"])
        expect((yield* cards.getSomes(["2", "3"])).size).toBe(0)
      }).pipe(Effect.provide(cluster))
    )
  })
}

it.effect("loads that another caller waits for go out as one batch, even while their traversal hangs", () =>
  Effect.gen(function* () {
    const { batches, nameOf } = database()
    const [ids, gate] = [["1", "2", "3", "4"], yield* Deferred.make<void>()]
    const card = (id: string) => (id === "slow" ? Deferred.await(gate) : cards.getOrElse(id, nameOf(id)))
    const first = yield* Effect.fork(
      Effect.forEach([...ids, "slow"], (id) => Effect.asVoid(card(id)), { ...all, batching: true })
    )
    yield* settle
    const second = yield* cards.getOrElseMany(ids, () => Effect.die("they are shared"))
    expect([second.size, batches.length]).toEqual([4, 1])
    yield* Effect.zipRight(Deferred.succeed(gate, undefined), Fiber.join(first))
  }).pipe(Effect.provide(cluster))
)

it.effect("a load with a lock goes out while its traversal hangs, since other processes may wait for it", () =>
  Effect.gen(function* () {
    const [{ nameOf }, gate] = [database(), yield* Deferred.make<void>()]
    const card = cards.getOrElse("1", nameOf("1"), { lock: true })
    const traversal = yield* Effect.fork(Effect.all([card, Deferred.await(gate)], { ...all, batching: true }))
    yield* until("the value is stored", Effect.map(cards.get("1"), Option.isSome))
    yield* Deferred.succeed(gate, undefined)
    expect(yield* Fiber.join(traversal)).toEqual(["name 1", undefined])
  }).pipe(Effect.provide(cluster))
)
