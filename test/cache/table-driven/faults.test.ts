/**
 * A fault that ends between a lookup and its load. The columns are the ways to read, and each row fails one request of
 * the lookup. A cell tries that with each past of the key. No read may get an old value, and the fault may cost a
 * second load only if it has failed the lookup as a whole.
 */
import { describe } from "@effect/vitest"
import { Effect, type Scope } from "effect"
import { GhostDB } from "effect-ghostdb"
import { inProcess } from "../../support/clusters.ts"
import * as TestClock from "../../support/TestClock.ts"
import { busy, tapped } from "../../support/tapped.ts"
import { passingOn } from "../../support/wrappers.ts"
import { loading, looking, type Options, type Reader, readers, serving } from "./readers.ts"
import { behindNearCache, oneNode } from "./scenes.ts"
import { table } from "./table.ts"

const rule = table(readers, oneNode)

type Call<A> = Effect.Effect<A, unknown, GhostDB | Scope.Scope>
type Through = <A>(call: Call<A>) => Call<A>

/** When the fault fails a lookup. Its load then stores nothing, unless the client fails open. */
type Fails = "always" | "with an entry" | "never"

interface Fault {
  readonly options: Options
  /** One read of such a key fails, after `spared` such reads have succeeded. */
  readonly keys: RegExp
  readonly spared?: number
  readonly invalidate: (reader: Reader) => Call<unknown>
  readonly fails: Fails
  /** The ways that are tried, by default all that look a key up. */
  readonly ways?: ReadonlyArray<keyof typeof readers>
}

const remove = ({ key, store }: Reader) => store.delete(key)
const [listed, lock] = [{ tags: ["user:1"] }, true] as const
const entry: Fault = { options: listed, keys: /^name:/, invalidate: remove, fails: "always" }
const tag: Fault = {
  options: listed,
  keys: /tag:/,
  invalidate: () => GhostDB.expireTags(["user:1"]),
  fails: "with an entry"
}
const ofValue: Fault = { ...tag, options: { tags: (_value) => ["user:1"] } }

/**
 * Gives the values of three reads, whose loads give their numbers. The first meets the fault. Before it, the key is
 * `absent`, `outdated` or `cached`. If it is `overtaken`, another process invalidates it during the first load. A
 * fourth read follows an invalidation, and shows that the entry has recorded its tags.
 */
const readsAfter =
  ({ invalidate, keys, options, spared = 0 }: Fault, through: Through = (call) => call) =>
  (way: typeof readers.get) =>
    Effect.gen(function* () {
      let left = -1
      const heal = Effect.sync(() => (left = -1))
      const here = inProcess(
        yield* tapped((command, key, send) => (command === "get" && keys.test(key) && left-- === 0 ? busy : send))
      )
      const [elsewhere, other] = [inProcess(yield* GhostDB), yield* way(options)]
      const end = Effect.scoped(Effect.all([TestClock.adjust(1), elsewhere(invalidate(other))]))
      const after = (past: Call<unknown>, duringLoad: Effect.Effect<unknown, unknown> = Effect.void) =>
        Effect.gen(function* () {
          yield* elsewhere(Effect.all([GhostDB.flush, past]))
          const { fill, read } = yield* way(options)
          left = spared
          const first = yield* read(Effect.as(Effect.andThen(heal, duringLoad), "1"))
          yield* Effect.all([heal, GhostDB.awaitIdle])
          const later = [yield* fill("2"), yield* read("3"), yield* Effect.andThen(end, elsewhere(other.fill("4")))]
          return [first, ...later].join(" ")
        })
      // The client learns the key's tags, so that it can guess them.
      yield* here(other.fill("learned"))
      return yield* Effect.all({
        absent: here(through(after(Effect.void))),
        overtaken: here(through(after(Effect.void, end))),
        outdated: here(through(after(Effect.all([other.fill("old"), end])))),
        cached: here(through(after(other.fill("cached"))))
      })
    })

const [stored, unstored] = ["1 1 1 4", "1 2 2 4"]

const rightFor = (fails: Fails) => ({
  absent: fails === "always" ? unstored : stored,
  overtaken: unstored,
  outdated: fails === "never" ? stored : unstored,
  cached: fails === "never" ? "cached cached cached 4" : "1 cached cached 4"
})

/** All other ways are built on these. Only the first two take a lock. */
const locking = ["getOrElse", "getOrElseMany"] as const
const basic = [...locking, "get", "getMany", "Resolver.cached"] as const

describe("a lookup cannot read", () => {
  for (const [what, fault] of Object.entries<Fault>({
    "the entry": entry,
    "a listed tag": tag,
    "a tag of the key": { ...tag, options: { tags: (_, id) => [`user:${id}`] }, ways: basic },
    "a tag that it has guessed": { ...ofValue, fails: "never", ways: basic },
    "the version of its store": {
      ...tag,
      options: { clearable: true },
      keys: /prefix:/,
      invalidate: ({ store }) => store.clear
    },
    "the lock": { ...entry, options: { ...listed, lock }, keys: /lock:/, fails: "never", ways: loading },
    "the entry under its lock": { ...entry, options: { lock }, spared: 1, fails: "never", ways: locking },
    "a tag under the lock": { ...tag, options: { ...listed, lock }, spared: 1, fails: "never", ways: locking }
  })) {
    const gives = rightFor(fault.fails)
    const ofLooking = { ...gives, absent: unstored, outdated: unstored }
    const except = [{ ways: looking, gives: ofLooking, because: "it stores nothing" }]
    rule(what, { ways: fault.ways ?? serving, gives, except }, readsAfter(fault))
  }
})

describe("other clients", () => {
  const ways = locking
  const failOpen: Through = (call) => GhostDB.failOpen(call)
  const wrapped: Through = (call) => Effect.flatMap(GhostDB, (db) => inProcess(passingOn(db))(call))

  for (const [what, fault] of Object.entries({ "the entry": entry, "a tag": tag })) {
    const gives = { absent: stored, overtaken: unstored, outdated: stored, cached: stored }
    rule(`one that fails open stores its load if it cannot read ${what}`, { ways, gives }, readsAfter(fault, failOpen))
    rule(
      `a near cache does not keep the failure to read ${what}`,
      { ways, gives: rightFor(fault.fails) },
      readsAfter(fault, behindNearCache)
    )
  }

  rule("a wrapper cannot read the entry", { ways, gives: rightFor("always") }, readsAfter(entry, wrapped))
  rule(
    "a wrapper cannot read a tag, which it asks for after the entry",
    { ways, gives: rightFor("with an entry") },
    readsAfter(ofValue, wrapped)
  )
})
