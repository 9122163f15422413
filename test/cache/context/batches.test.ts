/** Concurrent loads whose requests go to one resolver. The cache must not break up their batches. */
import { expect, it } from "@effect/vitest"
import { Effect, Exit, Fiber, Option, Request, RequestResolver, Schema } from "effect"
import { GhostDB, GhostDBTest } from "effect-ghostdb"
import { settle } from "../../support/cache.ts"
import * as TestClock from "../../support/TestClock.ts"

class NameOf extends Request.Class<{ readonly id: string }, string> {}

const cards = GhostDB.forSchema(Schema.String, { prefix: "card:" })
const pages = GhostDB.store("page", Schema.String, { ttl: "1 hour" })

const database = () => {
  const batches: Array<string> = []
  const resolver = RequestResolver.make<NameOf>((entries) =>
    Effect.sync(() => {
      batches.push(
        entries
          .map(({ request }) => request.id)
          .toSorted()
          .join()
      )
      for (const entry of entries) entry.completeUnsafe(Exit.succeed(`name ${entry.request.id}`))
    })
  ).pipe(RequestResolver.setDelay("1 milli"))
  return { batches, nameOf: (id: string) => Effect.request(new NameOf({ id }), resolver) }
}

const forAll = Effect.fnUntraced(function* <E, R>(
  ids: ReadonlyArray<string>,
  read: (id: string) => Effect.Effect<string, E, R>
) {
  const fiber = yield* Effect.forkChild(Effect.forEach(ids, read, { concurrency: "unbounded" }))
  yield* TestClock.adjust("10 millis")
  return yield* Fiber.join(fiber)
})

it.effect("loads send their requests together, round by round", () =>
  Effect.gen(function* () {
    for (const store of [cards, pages]) {
      const { batches, nameOf } = database()
      yield* forAll(["1", "2", "3"], (id) => store.getOrElse(id, Effect.andThen(nameOf(`${id}a`), nameOf(id))))
      expect(batches).toEqual(["1a,2a,3a", "1,2,3"])
      expect(yield* store.get("2")).toEqual(Option.some("name 2"))
    }
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect.each([false, true])("a key that is read twice is requested once (inside other loads: %s)", (isNested) =>
  Effect.gen(function* () {
    const { batches, nameOf } = database()
    yield* forAll(["1a", "1b", "2a", "3a", "2b", "3b"], (post) => {
      const author = cards.getOrElse(post[0]!, nameOf(post[0]!))
      return isNested ? pages.getOrElse(post, author) : author
    })
    expect(batches).toEqual(["1,2,3"])
  }).pipe(Effect.provide(GhostDBTest))
)

it.effect("interrupted loads run their finalizers, and leave their keys to others", () =>
  Effect.gen(function* () {
    const { nameOf } = database()
    const ended: Array<string> = []
    const load = (id: string) =>
      Effect.ensuring(
        nameOf(id),
        Effect.sync(() => ended.push(id))
      )
    const all = Effect.forEach(["1", "2"], (id) => cards.getOrElse(id, load(id)), { concurrency: "unbounded" })
    const fiber = yield* Effect.forkChild(all)
    yield* settle
    yield* Fiber.interrupt(fiber)
    expect(ended.toSorted()).toEqual(["1", "2"])
    expect(yield* cards.getOrElse("1", Effect.succeed("other"))).toBe("other")
  }).pipe(Effect.provide(GhostDBTest))
)
