/** A caller who joins a running load may know of a write that the load has missed, so the value is checked for it. */
import { describe, expect } from "@effect/vitest"
import { Context, Effect, Fiber, Layer, Schema } from "effect"
import { GhostDB, NearCache } from "effect-ghostdb"
import { valueOrError } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import { heal, pass, refuse, test } from "../../support/logged.ts"
import { busy, tapped } from "../../support/tapped.ts"
import { elsewhere, heldUp, start } from "../table-driven/scenes.ts"

type Load = Effect.Effect<string>
type Read = (load: Load) => Effect.Effect<string, unknown, GhostDB>

const storeWith = (own: object = {}) => GhostDB.store("name", Schema.String, { ttl: "1 hour", ...own })
const [plain, tagged] = [storeWith(), storeWith({ tags: ["tag"] })]
const readOf = (store: typeof plain) => (load: Load) => store.getOrElse("key", load)
/** A failure is not cached, so only a caller who shares the load can get it. */
const failureOf =
  (store: typeof plain, options: object = {}) =>
  (load: Load) =>
    valueOrError(store.getOrElse("key", Effect.flip(load), options))
const expire = elsewhere(GhostDB.expireTags(["tag"]))

/** What a caller gets who comes after `meanwhile`, while the load of the first one runs. Its own load gives "new". */
const lateCaller = <E, R>(first: Read, meanwhile: Effect.Effect<unknown, E, R>, late = first) =>
  Effect.gen(function* () {
    const { finish } = yield* heldUp(first)
    const fiber = yield* Effect.andThen(meanwhile, start(late(Effect.succeed("new"))))
    return yield* Effect.andThen(finish, Fiber.join(fiber))
  })

describe("a late caller does not get the old value", () => {
  test("if the first caller's lookup has met an outage, so that the load has no fence", () =>
    Effect.gen(function* () {
      yield* refuse("get")
      expect(yield* lateCaller(readOf(plain), Effect.andThen(heal, elsewhere(plain.delete("key"))))).toBe("new")
    }))

  test("if the lock has met an outage, so that the value is stored in the background", () =>
    Effect.gen(function* () {
      const here = inProcess(yield* tapped((_, key, send) => (key.includes("lock:") ? busy : send)))
      expect(yield* here(lateCaller(readOf(storeWith({ lock: true })), elsewhere(plain.delete("key"))))).toBe("new")
    }))

  test("if the tag's version cannot be read after the load, whichever of the callers names the tag", () =>
    Effect.gen(function* () {
      for (const first of [tagged, plain]) {
        let isDown = false
        const here = inProcess(yield* tapped((_, key, send) => (isDown && key.includes("tag") ? busy : send)))
        const meanwhile = Effect.tap(expire, () => Effect.sync(() => (isDown = true)))
        yield* GhostDB.flush
        expect(yield* here(lateCaller(readOf(first), meanwhile, readOf(tagged)))).toBe("new")
      }
    }))

  test("if a near cache still holds the version from before the expiry", () =>
    Effect.gen(function* () {
      const near = yield* Layer.build(NearCache.layer({ capacity: 100, ttl: "1 hour", consistent: false }))
      const warm = Effect.all([tagged.put("other", "value"), tagged.get("other")])
      const scene = Effect.andThen(warm, lateCaller(readOf(tagged), expire))
      expect(yield* inProcess(Context.get(near, GhostDB))(scene)).toBe("new")
    }))

  test("if the tag was expired with keepStale, but that value is kept for the time of its reload", () =>
    Effect.gen(function* () {
      const keepStale = elsewhere(GhostDB.expireTags(["tag"], { keepStale: true }))
      const first = readOf(storeWith({ tags: ["tag"], staleFor: "1 hour" }))
      const late: Read = () => valueOrError(tagged.getOrElse("key", Effect.fail("own failure")))
      expect(yield* lateCaller(first, Effect.andThen(pass(10), keepStale), late)).toBe("own failure")
      expect(yield* first(Effect.never)).toBe("old")
    }))

  test("if the load has declared the tag, and then failed", () =>
    Effect.gen(function* () {
      const read: Read = (load) =>
        valueOrError(plain.getOrElse("key", Effect.andThen(GhostDB.dependsOn(["tag"]), Effect.flip(load))))
      expect([yield* lateCaller(read, Effect.void), yield* lateCaller(read, expire)]).toEqual(["old", "new"])
    }))

  const [clearable, options] = [storeWith({ clearable: true }), { tags: ["tag"] } as const]
  const others: Record<string, readonly [Read, Effect.Effect<unknown, unknown, GhostDB>]> = {
    "its own store lists the tag": [failureOf(tagged), GhostDB.expireTags(["tag"])],
    "its own call lists the tag": [failureOf(plain, options), GhostDB.expireTags(["tag"])],
    "its own store can be cleared": [failureOf(clearable), clearable.clear]
  }
  for (const [what, [late, invalidate]] of Object.entries(others)) {
    test(`if only ${what}, unless the invalidation came before the load`, () =>
      Effect.gen(function* () {
        const meanwhile = Effect.all([pass(10), elsewhere(invalidate), pass(10)])
        expect(yield* lateCaller(failureOf(plain), meanwhile, late)).toBe("new")
        expect(yield* lateCaller(failureOf(plain), pass(10), late)).toBe("old")
      }))
  }
})

test("a late caller shares a value that gets no entry, although its tags are known only from that value", () =>
  Effect.gen(function* () {
    const drafts = storeWith({ ttl: () => 0, tags: (value: string) => [value] })
    expect(yield* lateCaller(readOf(drafts), Effect.void)).toBe("old")
  }))

test("a late caller runs its own load if the first one interrupts itself", () =>
  Effect.gen(function* () {
    const { finish } = yield* heldUp((load) => Effect.exit(readOf(plain)(Effect.andThen(load, Effect.interrupt))))
    const late = yield* start(readOf(plain)(Effect.succeed("new")))
    expect(yield* Effect.andThen(finish, Fiber.join(late))).toBe("new")
  }))

test("a late caller who has left costs no check", () =>
  Effect.gen(function* () {
    let requests = 0
    const here = inProcess(yield* tapped((_, __, send) => Effect.tap(send, () => Effect.sync(() => requests++))))
    const read = (load: Load) => here(failureOf(tagged)(load))
    const { finish } = yield* heldUp(read)
    yield* Fiber.interrupt(yield* start(read(Effect.never)))
    const before = requests
    yield* finish
    expect(requests).toBe(before)
  }))
