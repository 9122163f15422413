/**
 * The ways in which a load comes to depend on a tag, two at a time, against what may happen to that tag meanwhile. The
 * cells of the first table list the second ways that break the rule.
 */
import { describe } from "@effect/vitest"
import { Clock, Context, Effect, Layer, Option, Request, Schema } from "effect"
import { GhostDB, type GhostDBService, Resolver, type TestCluster } from "effect-ghostdb"
import { all, valueOrError } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import * as Requests from "../../support/Requests.ts"
import * as TestClock from "../../support/TestClock.ts"
import { ofTenant, passingOn } from "../../support/wrappers.ts"
import { elsewhere, heldUp, inA, inB, oneNode } from "./scenes.ts"
import { namesOf, table } from "./table.ts"

type Call = Effect.Effect<unknown, unknown, GhostDB | TestCluster>

const options = { ttl: "1 day", staleFor: "1 day" } as const
const tick = TestClock.adjust(1)

/** The first word of a part's key is its tag. */
const parts = GhostDB.store("part", Schema.String, { ...options, tags: (_, key) => `${key}`.split(" ", 1) })
const part = (key: string) => parts.getOrElse(key, Effect.succeed("part"))
const sections = GhostDB.store("section", Schema.String, options)
const pages = GhostDB.store("page", Schema.String, options)

/** Each use of a way has a key of its own, which begins with the tag. */
interface Way {
  /** Runs outside the load, just before the step. */
  readonly prepare?: (key: string) => Call
  /** What the load does. */
  readonly step?: (key: string, tag: string) => Call
  /** The tags that the call names. */
  readonly tags?: (tag: string) => (value: string, key: unknown) => ReadonlyArray<string>
}

const ways = {
  "the key": { tags: () => (_, key) => [`${key}`] },
  "the value": { tags: (tag) => (value) => (value.startsWith("old") ? [tag] : []) },
  dependsOn: { step: (_, tag) => GhostDB.dependsOn([tag]) },
  "a get that misses": { step: (key) => parts.get(key) },
  "a hit": { prepare: part, step: part },
  "an inner load": { step: part },
  "a load two deep": { step: (key) => sections.getOrElse(key, part(key)) }
} satisfies Record<string, Way>

const expire = (tag: string) => GhostDB.expireTags([tag])
const keepStale = (tag: string) => GhostDB.expireTags([tag], { keepStale: true })

const expireElsewhere = (tag: string) => Effect.all([tick, elsewhere(expire(tag)), tick])

const expireBehind = (tag: string) =>
  Effect.flatMap(Clock.Clock, (clock) => {
    const now = () => clock.currentTimeMillisUnsafe() - 10_000
    const behind = Object.create(clock, {
      currentTimeMillisUnsafe: { value: now },
      currentTimeMillis: { value: Effect.sync(now) }
    })
    return Effect.provideService(elsewhere(expire(tag)), Clock.Clock, behind)
  })

const events: Record<string, (tag: string) => Call> = {
  "is expired by this process in the same millisecond": expire,
  "is expired by another process": expireElsewhere,
  "gets a keepStale": (tag) => Effect.all([tick, elsewhere(keepStale(tag)), tick])
}

/** What a reader gets of a page. One that is not fresh may be served only while it is reloaded. */
const stateOf = (key: string) =>
  Effect.gen(function* () {
    if (Option.isSome(yield* pages.get(key))) return "fresh"
    return (yield* valueOrError(pages.getOrElse(key, Effect.fail("ended")))) === "ended" ? "ended" : "stale"
  })

describe("a page whose tag", () => {
  const rule = table<keyof typeof ways, Way, GhostDB | TestCluster, unknown>(ways, oneNode)

  interface Scene {
    readonly before?: (tag: string) => Call
    readonly between?: (tag: string) => Call
    /** If this is true, the load is that of a section which is not stored, and the page is made of it. */
    readonly isInner?: true
  }

  /** Loads a page for each second way, and lists those for which `isRight` does not hold. */
  const withSeconds = (
    first: Way,
    { before, between, isInner }: Scene,
    isRight: (tag: string) => Effect.Effect<boolean, unknown, GhostDB | TestCluster>
  ) =>
    Effect.filter(namesOf(ways), (name) =>
      Effect.gen(function* () {
        const [second, tag]: readonly [Way, string] = [ways[name], name.replaceAll(" ", "-")]
        const run = (...calls: ReadonlyArray<Call | undefined>) =>
          Effect.all(calls.filter((call) => call !== undefined))
        const tags = (first.tags ?? second.tags)?.(tag)
        yield* run(before?.(tag), first.prepare?.(`${tag} 1`))
        const { finish } = yield* heldUp((row) => {
          const load = Effect.as(run(first.step?.(`${tag} 1`, tag), row, second.step?.(`${tag} 2`, tag)), "old")
          return isInner
            ? pages.getOrElse(tag, sections.getOrElse(tag, load, { tags, ttl: () => 0 }))
            : pages.getOrElse(tag, load, { tags })
        })
        yield* run(between?.(tag), second.prepare?.(`${tag} 2`), finish)
        return !(yield* isRight(tag))
      })
    )

  const isOneOf =
    (...states: ReadonlyArray<string>) =>
    (tag: string) =>
      Effect.map(stateOf(tag), (state) => states.includes(state))

  for (const [what, event] of Object.entries(events)) {
    const because = "the first load cannot tell whether another process's expiry came before it, and the second can"
    const except = event === expire ? [] : [{ ways: ["the value" as const], gives: ["the key"], because }]
    rule(`${what} before its load is cached until the next expiry`, { gives: [], except }, (first) =>
      withSeconds(first, { before: event }, (tag) =>
        Effect.map(
          Effect.all([stateOf(tag), tick, expire(tag), stateOf(tag)]),
          ([before, , , after]) => before === "fresh" && after === "ended"
        )
      )
    )

    const isEnded = what.includes("keepStale") ? isOneOf("stale", "ended") : isOneOf("ended")
    rule(`${what} between the two ways is not served as fresh`, { gives: [] }, (first) =>
      withSeconds(first, { between: event }, isEnded)
    )
  }

  rule("is expired between the two ways by a process whose clock is behind is not served", { gives: [] }, (first) =>
    withSeconds(first, { before: () => TestClock.adjust("1 minute"), between: expireBehind }, isOneOf("ended"))
  )

  rule("is expired during the load of a part that is not stored is not served", { gives: [] }, (first) =>
    withSeconds(first, { between: expireElsewhere, isInner: true }, isOneOf("ended"))
  )

  rule(
    "is expired so long before the load ends that its version has ended too is not served",
    { gives: [] },
    (first) => {
      const between = (tag: string) =>
        Effect.all([expireElsewhere(tag), TestClock.adjust("11 minutes"), part(`${tag} 3`)])
      return withSeconds(first, { between }, isOneOf("ended"))
    }
  )
})

describe("a page and its part that are read through different services", () => {
  const same = (db: GhostDBService) => Effect.succeed(db)
  const services = {
    client: same,
    failOpen: (db: GhostDBService) => inProcess(db)(GhostDB.failOpen(Effect.map(GhostDB, (open) => open))),
    wrapper: (db: GhostDBService) => same(passingOn(db)),
    tenant: (db: GhostDBService) => same(ofTenant(db, "a")),
    "other nodes": () => Effect.map(Layer.build(Layer.fresh(oneNode)), Context.get(GhostDB))
  }

  table(services, oneNode)("is cached, and ends by the tag in the page's own place", { gives: [] }, (outer) =>
    Effect.filter(namesOf(services), (name) =>
      Effect.gen(function* () {
        const [db, tag] = [yield* GhostDB, name.replaceAll(" ", "-")]
        const [forPage, forPart] = [inProcess(yield* outer(db)), inProcess(yield* services[name](db))]
        const page = forPage(pages.getOrElse(tag, forPart(part(tag))))
        // Where no server vouches for a missing version, only the second load knows the part's tag from its start.
        yield* Effect.all([forPart(part(tag)), tick, page, page])
        const [before, , , after] = yield* forPage(Effect.all([stateOf(tag), tick, expire(tag), stateOf(tag)]))
        return before !== "fresh" || after !== "ended"
      })
    )
  )
})

describe("loads of different stores that share the body of a resolver", () => {
  class Ask extends Request.TaggedClass("Ask")<{ readonly key: string }, string, never> {}

  /** Each store, with the namespace of a caller whose `expireTags` must end its entries, if they have tags. */
  const stores = {
    "a tenant's": { store: pages, by: inA },
    "a common one": { store: GhostDB.store("common", Schema.String, { ...options, namespace: "common" }), by: inB },
    "one without inheritTags": {
      store: GhostDB.store("own", Schema.String, { ...options, inheritTags: false }),
      by: inA
    },
    "one without tags": { store: GhostDB.forSchema(Schema.String, { prefix: "plain:" }), by: undefined }
  }
  const rule = table(stores, oneNode)

  const sharing =
    (body: (tag: string) => Effect.Effect<unknown, never, GhostDB>, some: ReadonlyArray<keyof typeof stores>) =>
    (first: (typeof stores)[keyof typeof stores]) =>
      Effect.filter(namesOf(stores), (name) =>
        Effect.gen(function* () {
          const [tag, db] = [name.replaceAll(" ", "-"), yield* GhostDB]
          const resolver = Resolver.forCallers(
            Requests.makeBatched((batch: ReadonlyArray<Ask>) =>
              Effect.andThen(
                inProcess(db)(body(tag)),
                Effect.forEach(batch, (request) => Requests.succeed(request, "page"), { discard: true })
              )
            )
          )
          const both = [first, stores[name]].map((one, at) => ({ ...one, one, key: `${tag} ${at}` }))
          const load = (key: string) => Effect.request(new Ask({ key }), resolver)
          yield* inA(
            Effect.forEach(both, ({ key, store }) => store.getOrElse(key, load(key)), {
              ...all,
              concurrency: "unbounded"
            })
          )
          const cached = ({ key, store }: (typeof both)[number]) => Effect.map(inA(store.get(key)), Option.isSome)
          const judged = both.filter(({ one }) => some.some((name) => stores[name] === one))
          const before = yield* Effect.forEach(judged, cached)
          // The other tenant comes first, because the own one ends all entries.
          const after = yield* Effect.forEach(
            judged.toSorted((one) => (one.by === inB ? -1 : 1)),
            (one) => Effect.andThen(Effect.all([tick, (one.by ?? inA)(expire(tag))]), cached(one))
          )
          return before.includes(false) || after.includes(true)
        })
      )

  rule(
    "all get the tag that it names",
    { gives: [] },
    sharing((tag) => GhostDB.dependsOn([tag]), ["a tenant's", "a common one", "one without inheritTags"])
  )

  rule(
    "a tenant's gets the tag of a read in it that fails",
    { gives: [] },
    sharing((tag) => Effect.exit(parts.getOrElse(tag, Effect.fail("no row"))), ["a tenant's"])
  )
})
