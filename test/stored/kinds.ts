/** Every kind of entry that the package stores, written and read by the functions that users call. */
import {
  Clock,
  Deferred,
  Effect,
  Exit,
  Fiber,
  Option,
  Record,
  Redacted,
  Request,
  Schema,
  type Scope,
  Struct
} from "effect"
import { RateLimiter } from "effect/persistence"
import { GhostDB, Resolver, Stats } from "effect-ghostdb"
import * as KeyValueStore from "effect-ghostdb/KeyValueStore"
import * as Persistence from "effect-ghostdb/Persistence"
import * as GhostDBRateLimiter from "effect-ghostdb/RateLimiter"
import * as WriteClock from "../../src/cache/context/WriteClock.ts"
import * as StatsReports from "../../src/cache/stats/StatsReports.ts"
import * as GenerationWrites from "../../src/cache/tags/GenerationWrites.ts"
import * as TagVersions from "../../src/cache/tags/TagVersions.ts"
import * as ReservedKeys from "../../src/core/backend/ReservedKeys.ts"
import * as Service from "../../src/core/backend/Service.ts"
import { settle } from "../support/cache.ts"
import * as Requests from "../support/Requests.ts"
import * as TestClock from "../support/TestClock.ts"
import { untrackedTransaction } from "../support/untracked.ts"
import { ofNamedStores } from "./namedStores.ts"
import { patient } from "./places.ts"

/** One kind of entry. The keys and tags of two kinds differ, since the tests store all kinds side by side. */
export interface Kind {
  readonly write: () => Effect.Effect<unknown, unknown, GhostDB | Scope.Scope>
  /** Ends or changes what was written, as another process may. */
  readonly end?: () => Effect.Effect<unknown, unknown, GhostDB | Scope.Scope>
  readonly read: () => Effect.Effect<unknown, unknown, GhostDB | Scope.Scope>
  readonly expected: unknown
}

const User = Schema.Struct({ name: Schema.String, since: Schema.DateFromString })
const ann = { name: "Ann", since: new Date("2026-01-02T03:04:05.678Z") }
class NotFound extends Schema.TaggedError<NotFound>()("NotFound", { id: Schema.Number }) {}

const lock = { lease: "1 hour", wait: "1 hour" } as const

/** An effect for a value that is in the cache. */
const never = Effect.die("the entry was not read")

const plain = () => GhostDB.forSchema(User, { prefix: "plain:", ttl: "1 hour" })
const exact = () => GhostDB.forSchema(User, { prefix: "exact:", ttl: "1 hour", expiry: "exact" })
const tagged = () =>
  GhostDB.forSchema(User, { prefix: "tagged:", expiry: "exact", tags: (user) => [`name:${user.name}`, "users"] })
const clearable = () => GhostDB.forSchema(User, { prefix: "clearable:", expiry: "exact", clearable: true })
const keyValueStore = () => KeyValueStore.make({ prefix: "a:b%", ttl: "1 hour" })
const persisted = () => Effect.flatMap(Persistence.make({ prefix: "p:" }), (backing) => backing.make("store"))

/** Kinds of entries by name. */
export type Kinds = Readonly<Record<string, Kind>>

const sinceFirst: Kinds = {
  "a value of a command": {
    write: () => GhostDB.put("json", { text: "é\u2028😀", list: [1, null, true] }, "1 hour"),
    read: () => GhostDB.get("json"),
    expected: Option.some({ text: "é\u2028😀", list: [1, null, true] })
  },
  "a value that the server expires": {
    write: () => plain().put("1", ann),
    read: () => plain().getOrElse("1", never),
    expected: ann
  },
  "a value with exact expiry": {
    write: () => exact().put("1", ann),
    read: () => exact().getOrElse("1", never),
    expected: ann
  },
  "a value with exact expiry that has expired": {
    write: () => exact().put("2", ann, "10 seconds"),
    read: () => exact().get("2"),
    expected: Option.none()
  },
  "a value that may be served stale, and was loaded by an effect": {
    write: () =>
      exact().getOrElse("3", Effect.succeed(ann), { ttl: "10 seconds", staleFor: "1 hour", refreshAhead: true }),
    read: () => exact().getOrElse("3", Effect.never, { staleFor: "1 hour" }),
    expected: ann
  },
  "a cached failure": {
    write: () =>
      Effect.flip(exact().getOrElse("4", new NotFound({ id: 4 }), { failure: { schema: NotFound, ttl: "1 hour" } })),
    read: () => Effect.flip(exact().getOrElse("4", never, { failure: { schema: NotFound, ttl: "1 hour" } })),
    expected: new NotFound({ id: 4 })
  },
  "a value with tags": {
    write: () => tagged().getOrElse("1", Effect.succeed(ann)),
    read: () => tagged().getOrElse("1", never),
    expected: ann
  },
  "a value with an expired tag": {
    write: () => tagged().getOrElse("2", Effect.succeed({ ...ann, name: "Bob" })),
    end: () => GhostDB.expireTags(["name:Bob"]),
    read: () => tagged().get("2"),
    expected: Option.none()
  },
  "a value of a clearable store": {
    write: () => clearable().put("1", ann),
    read: () => clearable().getOrElse("1", never),
    expected: ann
  },
  "a value of a store that was cleared": {
    write: () => GhostDB.forSchema(User, { prefix: "cleared:", expiry: "exact", clearable: true }).put("1", ann),
    end: () => GhostDB.forSchema(User, { prefix: "cleared:", expiry: "exact", clearable: true }).clear,
    read: () => GhostDB.forSchema(User, { prefix: "cleared:", expiry: "exact", clearable: true }).get("1"),
    expected: Option.none()
  },
  "a lock": {
    // Its holder computes for as long as the scope is open.
    write: () =>
      Effect.gen(function* () {
        const holding = yield* Deferred.make<void>()
        const computing = Effect.andThen(Deferred.succeed(holding, undefined), Effect.never)
        yield* Effect.forkScoped(exact().getOrElse("locked", computing, { lock }))
        yield* Deferred.await(holding)
      }),
    // Another process waits for the holder's value.
    read: () =>
      Effect.gen(function* () {
        const waiting = yield* Effect.forkChild(exact().getOrElse("locked", never, { lock }))
        yield* settle
        yield* exact().put("locked", ann)
        // A command of its own between two steps of the clock: what was sent before it has been answered in time.
        const pass = Effect.forever(Effect.andThen(TestClock.adjust("1 second"), exact().get("locked")))
        return yield* Effect.raceFirst(Fiber.join(waiting), pass)
      }),
    expected: ann
  },
  "a string of a KeyValueStore": {
    write: () => Effect.flatMap(keyValueStore(), (store) => store.set("text", "é😀")),
    read: () => Effect.flatMap(keyValueStore(), (store) => store.get("text")),
    expected: "é😀"
  },
  "bytes of a KeyValueStore": {
    write: () => Effect.flatMap(keyValueStore(), (store) => store.set("bytes", Uint8Array.of(0, 255, 10))),
    read: () => Effect.flatMap(keyValueStore(), (store) => store.getUint8Array("bytes")),
    expected: Uint8Array.of(0, 255, 10)
  },
  "a KeyValueStore that was cleared": {
    write: () => Effect.flatMap(KeyValueStore.make({ prefix: "cleared" }), (store) => store.set("a", "b")),
    end: () => Effect.flatMap(KeyValueStore.make({ prefix: "cleared" }), (store) => store.clear),
    read: () => Effect.flatMap(KeyValueStore.make({ prefix: "cleared" }), (store) => store.get("a")),
    expected: undefined
  },
  "a value of a Persistence": {
    write: () => Effect.flatMap(persisted(), (store) => store.set("a", { b: [1] }, undefined)),
    read: () => Effect.flatMap(persisted(), (store) => store.get("a")),
    expected: { b: [1] }
  },
  "a Persistence that was cleared": {
    write: () =>
      Effect.flatMap(Persistence.make(), (backing) =>
        Effect.flatMap(backing.make("cleared"), (store) => store.set("a", {}, undefined))
      ),
    end: () =>
      Effect.flatMap(Persistence.make(), (backing) => Effect.flatMap(backing.make("cleared"), (store) => store.clear)),
    read: () =>
      Effect.flatMap(Persistence.make(), (backing) =>
        Effect.flatMap(backing.make("cleared"), (store) => store.get("a"))
      ),
    expected: undefined
  }
}

const versioned = (prefix: string, version: string | number | undefined) =>
  GhostDB.forSchema(Schema.String, { prefix, ttl: "1 hour", expiry: "exact", version })

/** The name of an automatic version is a hash of the schema, so it must be the same in every release. */
const automatic = () =>
  GhostDB.forSchema(Schema.Struct({ name: Schema.String, scores: Schema.Array(Schema.Number) }), {
    prefix: "auto:",
    expiry: "exact",
    version: "auto"
  })

const versions = [undefined, 2, "next"] as const

const loadVersions = (prefix: string) =>
  Effect.forEach(versions, (version) => versioned(prefix, version).getOrElse("1", Effect.succeed(`${version}`)))

const getVersions = (prefix: string) =>
  Effect.forEach(versions, (version) => Effect.map(versioned(prefix, version).get("1"), Option.getOrNull))

const absences = (prefix: string) =>
  GhostDB.forSchema(User, { prefix, expiry: "exact", absenceTtl: "1 hour", tags: [prefix] })

const staleStore = (prefix: string) =>
  GhostDB.forSchema(User, {
    prefix,
    ttl: "1 hour",
    expiry: "exact",
    staleFor: "1 hour",
    tags: [prefix],
    clearable: true
  })

/** A value that was made stale is gone for `get`, and `getOrElse` serves it while the new one is loaded. */
const madeStale = (prefix: string, end: (store: ReturnType<typeof staleStore>) => ReturnType<Kind["read"]>): Kind => ({
  write: () => staleStore(prefix).getOrElse("1", Effect.succeed(ann)),
  end: () => end(staleStore(prefix)),
  read: () => Effect.all([staleStore(prefix).get("1"), staleStore(prefix).getOrElse("1", never)]),
  expected: [Option.none(), ann]
})

const ownTags = () => GhostDB.forSchema(User, { prefix: "own:", expiry: "exact", tags: ["own"] })

/** Each key has its place in the list as its value, so that two keys with one text are noticed. */
const keysOf = <K, I>(
  name: string,
  key: Schema.ConstraintCodec<K, I> & NoInfer<Schema.Codec<K, I>>,
  keys: ReadonlyArray<K>
): Kinds => {
  const store = () => GhostDB.forSchema(Schema.Number, { prefix: `${name}:`, key })
  return {
    [`keys that are ${name}`]: {
      write: () => Effect.forEach(keys, (key, at) => store().put(key, at)),
      read: () => Effect.forEach(keys, (key) => store().getOrElse(key, never)),
      expected: [...keys.keys()]
    }
  }
}

/**
 * The removed `cachedFunction` has recorded these entries, and the store that replaces it reads them. Each call has its
 * place in the list as its result, as in {@link keysOf}.
 */
const callsWith = <P extends ReadonlyArray<unknown>, I>(
  name: string,
  args: Schema.ConstraintCodec<P, I> & NoInfer<Schema.Codec<P, I>>,
  calls: ReadonlyArray<NoInfer<P>>
): Kinds => {
  const store = () => GhostDB.forSchema(Schema.Number, { key: args, prefix: `f(${name}):` })
  return {
    [`results of a function with ${name}`]: {
      write: () => Effect.forEach(calls, (call, at) => store().getOrElse(call, Effect.succeed(at))),
      read: () => Effect.forEach(calls, (call) => store().getOrElse(call, never)),
      expected: [...calls.keys()]
    }
  }
}

class Point extends Schema.Class<Point>("Point")({ y: Schema.Number, x: Schema.Number }) {}
class ById extends Schema.TaggedClass<ById>()("ById", { id: Schema.Number }) {}
class ByName extends Schema.TaggedClass<ByName>()("ByName", { name: Schema.String }) {}
const Query = Schema.Struct({ text: Schema.String, page: Schema.optional(Schema.Number) })

class NameOf extends Request.TaggedClass("NameOf")<{ readonly id: number }, string, never> {}

/** Asks for two names through a cached resolver. */
const resolved = (nameOf: (id: number) => Effect.Effect<string>) => {
  const key = Schema.Struct({ id: Schema.Number })
  const store = GhostDB.forSchema(Schema.String, { prefix: "resolved:", key, expiry: "exact", tags: ["resolved"] })
  const source = Requests.fromEffect(({ id }: NameOf) => nameOf(id))
  const resolver = Resolver.cached(source, { store, key: ({ id }) => ({ id }), ttl: "1 hour" })
  return Effect.forEach([1, 2], (id) => Effect.request(new NameOf({ id }), resolver), { concurrency: "unbounded" })
}

/** One process takes two of five tokens, and another one more. A token returns after a day. */
const rateLimit = (algorithm: "fixed-window" | "token-bucket"): Kind => {
  const take = (tokens: number) => () =>
    RateLimiter.RateLimiter.pipe(
      Effect.flatMap((limiter) => limiter.consume({ algorithm, key: "ann", limit: 5, window: "5 days", tokens })),
      Effect.map(({ remaining }) => remaining),
      Effect.provide(GhostDBRateLimiter.layer({ prefix: "a:b%" }))
    )
  return { write: take(2), end: take(1), read: take(0), expected: 2 }
}

const since7e3bb5f: Kinds = {
  "versions of a value, side by side": {
    write: () => loadVersions("versions:"),
    read: () => getVersions("versions:"),
    expected: ["undefined", "2", "next"]
  },
  "versions of a value, which a write of one has ended": {
    write: () => loadVersions("replaced:"),
    end: () => versioned("replaced:", 2).put("1", "new"),
    read: () => getVersions("replaced:"),
    expected: [null, "new", null]
  },
  "a value with an automatic version": {
    write: () => automatic().put("1", { name: "Ann", scores: [1] }),
    read: () => automatic().getOrElse("1", never),
    expected: { name: "Ann", scores: [1] }
  },
  "a remembered absence": {
    write: () => absences("absent:").getOrElseMany(["1", "2"], () => Effect.succeed([["2", ann]])),
    read: () =>
      Effect.map(
        absences("absent:").getOrElseMany(["1", "2"], () => never),
        Object.fromEntries
      ),
    expected: { 2: ann }
  },
  "a remembered absence with an expired tag": {
    write: () => absences("arrived:").getOrElseMany(["1"], () => Effect.succeed([])),
    end: () => GhostDB.expireTags(["arrived:"]),
    read: () =>
      Effect.map(
        absences("arrived:").getOrElseMany(["1"], () => Effect.succeed([["1", ann]])),
        Object.fromEntries
      ),
    expected: { 1: ann }
  },
  "a value that was made stale": madeStale("stale:", (store) => store.expire("1", { keepStale: true })),
  "a value whose tag was made stale": madeStale("stale-tag:", (store) =>
    store.expireTags(["stale-tag:"], { keepStale: true })
  ),
  "a value whose store was made stale": madeStale("stale-store:", (store) => store.expireAll({ keepStale: true })),
  "a value whose tag was expired, and then made stale": {
    write: () => staleStore("ended:").put("1", ann),
    end: () => Effect.andThen(GhostDB.expireTags(["ended:"]), GhostDB.expireTags(["ended:"], { keepStale: true })),
    read: () => Effect.flip(staleStore("ended:").getOrElse("1", Effect.fail("not served"))),
    expected: "not served"
  },
  "values that were put with tags of their own": {
    write: () =>
      Effect.all([
        ownTags().put("1", ann, { extraTags: ["own:ended"] }),
        ownTags().put("2", ann, { tags: ["own:kept"] })
      ]),
    end: () => GhostDB.expireTags(["own:ended"]),
    read: () => Effect.all([ownTags().get("1"), ownTags().get("2")]),
    expected: [Option.none(), Option.some(ann)]
  },
  "a value that was refreshed": {
    write: () => exact().put("refreshed", { ...ann, name: "Bob" }),
    end: () => exact().refresh("refreshed", Effect.succeed(ann)),
    read: () => exact().getOrElse("refreshed", never),
    expected: ann
  },
  "a key whose value is being loaded": {
    // On Redis, the load leaves a claim under the key for as long as the scope is open.
    write: () =>
      Effect.gen(function* () {
        const loading = yield* Deferred.make<void>()
        const load = Effect.andThen(Deferred.succeed(loading, undefined), Effect.never)
        yield* Effect.forkScoped(plain().getOrElse("claimed", load))
        yield* Deferred.await(loading)
      }),
    read: () => Effect.andThen(plain().getOrElse("claimed", Effect.succeed(ann)), plain().get("claimed")),
    expected: Option.some(ann)
  },
  "a value under a key that looks like one of the package's": {
    write: () => GhostDB.put("\u0001report:mine", 1),
    read: () => GhostDB.get("\u0001report:mine"),
    expected: Option.some(1)
  },
  ...keysOf("strings", Schema.String, ["a", "é😀 :", "", "null", "true", '"a"', "[1]", "{", "\ud800"]),
  ...keysOf("numbers", Schema.Number, [0, 7, -1.5, 1e21, Number.NaN, Infinity]),
  ...keysOf("booleans or null", Schema.NullOr(Schema.Boolean), [true, false, null]),
  ...keysOf("big integers", Schema.BigInt, [1n, 2n ** 64n]),
  ...keysOf("dates", Schema.DateFromString, [ann.since, new Date(0)]),
  ...keysOf("tuples", Schema.Tuple([Schema.String, Schema.Number]), [
    ["a", 1],
    ['a",1', 2]
  ]),
  ...keysOf("arrays", Schema.Array(Schema.Number), [[], [1, 2], [2, 1]]),
  ...keysOf("structs", Schema.Struct({ z: Schema.String, a: Schema.Struct({ on: Schema.DateFromString }) }), [
    { z: "é", a: { on: ann.since } }
  ]),
  ...keysOf("structs with an optional member", Query, [{ text: "a" }, { text: "a", page: 2 }]),
  ...keysOf("records", Schema.Record(Schema.String, Schema.Number), [{}, { b: 1, a: 2 }]),
  ...keysOf("instances of a class", Point, [new Point({ x: 1, y: 2 }), new Point({ x: 2, y: 1 })]),
  ...keysOf("of a union", Schema.Union([ById, ByName]), [new ById({ id: 1 }), new ByName({ name: "1" })]),
  ...keysOf("options", Schema.Option(Schema.Number), [Option.none(), Option.some(1)]),
  ...callsWith("no argument", Schema.Tuple([]), [[]]),
  ...callsWith("a string", Schema.Tuple([Schema.String]), [["a"], [""], ['é😀"']]),
  ...callsWith("a string or a number", Schema.Tuple([Schema.Union([Schema.String, Schema.Number])]), [["7"], [7]]),
  ...callsWith("several arguments", Schema.Tuple([Schema.String, Schema.Number, Schema.NullOr(Schema.Boolean)]), [
    ["a", 1, true],
    ["a", Number.NaN, null]
  ]),
  ...callsWith("an optional argument", Schema.Tuple([Schema.String, Schema.optionalKey(Schema.Number)]), [
    ["a"],
    ["a", 1]
  ]),
  ...callsWith("any number of arguments", Schema.TupleWithRest(Schema.Tuple([Schema.String]), [Schema.Number]), [
    ["a"],
    ["a", 1, 2]
  ]),
  ...callsWith("a struct", Schema.Tuple([Query]), [[{ text: "a" }], [{ page: 2, text: "a" }]]),
  ...callsWith(
    "a tuple and an array",
    Schema.Tuple([Schema.Tuple([Schema.Number, Schema.Number]), Schema.Array(Schema.String)]),
    [
      [[1, 2], []],
      [
        [1, 2],
        ["a", "b"]
      ]
    ]
  ),
  ...callsWith("a date and an instance", Schema.Tuple([Schema.DateFromString, Point]), [
    [ann.since, new Point({ x: 1, y: 2 })]
  ]),
  ...callsWith("a union", Schema.Tuple([Schema.Union([ById, ByName])]), [
    [new ById({ id: 1 })],
    [new ByName({ name: "1" })]
  ]),
  ...callsWith("options", Schema.Tuple([Schema.Option(Schema.String), Schema.OptionFromNullOr(Schema.Number)]), [
    [Option.none(), Option.none()],
    [Option.some("a"), Option.some(1)]
  ]),
  "results of a cached resolver": {
    write: () => resolved((id) => Effect.succeed(`user ${id}`)),
    read: () => resolved(() => never),
    expected: ["user 1", "user 2"]
  },
  "the count of a fixed window": rateLimit("fixed-window"),
  "the count of a token bucket": rateLimit("token-bucket")
}

const since8f2ed6e: Kinds = {
  ...keysOf("sets", Schema.ReadonlySet(Schema.Number), [new Set(), new Set([2, 1, 10])]),
  ...keysOf("maps", Schema.ReadonlyMap(Schema.String, Schema.Number), [
    new Map([
      ["b", 1],
      ["a", 2]
    ])
  ]),
  ...keysOf("secrets", Schema.Struct({ token: Schema.Redacted(Schema.String) }), [
    { token: Redacted.make("one") },
    { token: Redacted.make("two") }
  ]),
  ...keysOf("strings or numbers", Schema.Union([Schema.String, Schema.Number]), ["7", 7, "a"])
}

/** A store of texts that has the tag of its own name. */
const texts = (name: string) =>
  GhostDB.forSchema(Schema.String, { prefix: `${name}:`, ttl: "1 hour", expiry: "exact", tags: [name] })

/** A store whose entries are made of others. */
const outer = (name: string) =>
  GhostDB.forSchema(Schema.String, { prefix: `${name}:`, ttl: "1 hour", expiry: "exact", inheritTags: true })

const inner = (name: string) =>
  GhostDB.forSchema(Schema.String, {
    prefix: `${name}:`,
    ttl: "1 hour",
    expiry: "exact",
    staleFor: "1 hour",
    tags: (text) => [`inner:${text}`],
    clearable: true
  })

/** Of two outer values, one loses what it was made of. The other shows that a miss has no other cause. */
const madeOf = (
  name: string,
  load: (part: string) => Effect.Effect<string, unknown, GhostDB>,
  end: (part: string) => ReturnType<Kind["read"]>
): Kind => ({
  write: () => Effect.forEach(["ended", "valid"], (key) => outer(name).getOrElse(key, load(`${name}-${key}`))),
  end: () => end(`${name}-ended`),
  read: () => Effect.all([outer(name).get("ended"), outer(name).get("valid")]),
  expected: [Option.none(), Option.some(`${name}-valid`)]
})

const loadInner = (part: string) => inner(part).getOrElse("1", Effect.succeed(part))

/** Takes tokens by a new limiter, and gives how many of 20 are left. */
const takeOfMany = (tokens: number) =>
  RateLimiter.RateLimiter.pipe(
    Effect.flatMap((limiter) => limiter.consume({ key: "many", limit: 20, window: "20 days", tokens })),
    Effect.map(({ remaining }) => remaining),
    Effect.provide(GhostDBRateLimiter.layer())
  )

const hasUntil = Schema.is(Schema.Struct({ until: Schema.Number }))

const since7b125c3: Kinds = {
  "a tag version with a TTL, which a longer-lived entry extends": {
    write: () => texts("extended").getOrElse("short", Effect.succeed("short")),
    read: () =>
      Effect.gen(function* () {
        yield* texts("extended").getOrElse("long", Effect.succeed("long"), { ttl: "1 day" })
        yield* GhostDB.awaitIdle
        const version = Option.getOrNull(yield* (yield* GhostDB).get("\u0001tag:extended"))
        const outlives = hasUntil(version) && version.until > (yield* Clock.currentTimeMillis) + 86_400_000
        return [outlives, yield* texts("extended").get("short")]
      }),
    expected: [true, Option.some("short")]
  },
  "a tag version that was lost, and made again": {
    write: () => texts("lost").getOrElse("before", Effect.succeed("before")),
    end: () =>
      Effect.andThen(
        Effect.flatMap(GhostDB, (db) => db.delete("\u0001tag:lost")),
        texts("lost").getOrElse("after", Effect.succeed("after"))
      ),
    read: () => Effect.all([texts("lost").get("before"), texts("lost").get("after")]),
    expected: [Option.none(), Option.some("after")]
  },
  "values with inherited tags": madeOf("inherits", loadInner, (part) => GhostDB.expireTags([`inner:${part}`])),
  "values with tags from dependsOn": madeOf(
    "depends",
    (part) => Effect.as(GhostDB.dependsOn([part]), part),
    (part) => GhostDB.expireTags([part])
  ),
  "values made of those of clearable stores": madeOf("clears", loadInner, (part) => inner(part).clear),
  "a value that was made stale, which an outer load does not take": {
    write: () => inner("kept").put("1", "old"),
    end: () => inner("kept").expire("1", { keepStale: true }),
    read: () => outer("of-kept").getOrElse("1", inner("kept").getOrElse("1", Effect.succeed("new"))),
    expected: "new"
  },
  // With so many senders, the later ones have their receipts in entries of their own.
  "the count of many rate limiters": {
    write: () => Effect.replicateEffect(takeOfMany(1), 18),
    end: () => takeOfMany(1),
    read: () => takeOfMany(0),
    expected: 1
  }
}

const ofBatches = () =>
  GhostDB.store("batch", User, { ...patient, version: 1, failure: { schema: Schema.String, ttl: "1 hour" } })

const withKeyTags = () => GhostDB.store("keyed", User, { ...patient, version: 1, tags: (_, id) => [`keyed:${id}`] })

const since1e3acdd: Kinds = {
  "the failures of a batch and of one key": {
    write: () =>
      Effect.all([
        Effect.flip(ofBatches().getOrElseMany(["1"], () => Effect.fail("of the batch"))),
        Effect.flip(ofBatches().getOrElse("2", Effect.fail("of the key")))
      ]),
    read: () =>
      Effect.forEach(["1", "2"], (key) => Effect.flip(ofBatches().getOrElseMany([key], () => Effect.fail("loaded")))),
    expected: ["of the batch", "loaded"]
  },
  "values with tags that are made of their keys, after a write": {
    write: () => Effect.forEach(["1", "2", "3"], (id) => withKeyTags().getOrElse(id, Effect.succeed(ann))),
    end: () => Effect.void.pipe(withKeyTags().invalidating("1"), GhostDB.invalidatingTags(["keyed:2"])),
    read: () => Effect.forEach(["1", "2", "3"], (id) => withKeyTags().get(id)),
    expected: [Option.none(), Option.none(), Option.some(ann)]
  },
  "a report with reasons": {
    write: () => {
      const store = GhostDB.store("reported", User, { ...patient, version: 1 })
      return Effect.all([
        Effect.repeat(store.getOrElse("1", Effect.succeed(ann)), { times: 2 }).pipe(GhostDB.auditAll),
        Effect.flip(store.getOrElse("2", Effect.fail("gone"))),
        store.getSomes(["1", "2"])
      ]).pipe(Effect.provide(Stats.layer({ interval: "1 hour" })))
    },
    read: () =>
      Effect.map(Effect.flatMap(GhostDB, StatsReports.read), (reports) =>
        reports.flatMap(({ stores }) =>
          stores.map((one) => ({
            ...Struct.pick(one, ["store", "hits", "misses", "audited", "getHits", "getMisses"]),
            absent: one.missReasons?.absent,
            failed: one.notStored?.failed
          }))
        )
      ),
    expected: [{ store: "reported", hits: 2, misses: 2, audited: 2, getHits: 1, getMisses: 1, absent: 3, failed: 1 }]
  }
}

const sinceF53ebfb: Kinds = {
  // The load that has made a version may shorten it while it has the member `new`. So another process removes that.
  "a provisional tag version, which the entry of another process confirms": {
    write: () => texts("provisional").getOrElse("first", Effect.succeed("first")),
    read: () =>
      Effect.gen(function* () {
        yield* texts("provisional").getOrElse("second", Effect.succeed("second"))
        yield* GhostDB.awaitIdle
        const version = Option.getOrNull(yield* (yield* GhostDB).get("\u0001tag:provisional"))
        return [hasUntil(version) && !("new" in version), yield* texts("provisional").get("first")]
      }),
    expected: [true, Option.some("first")]
  }
}

const sinceC0bb0de: Kinds = {
  "a report with needless invalidations": {
    write: () => {
      const store = GhostDB.store("reported", User, { ...patient, version: 1, tags: () => ["reported"] })
      const read = store.getOrElse("1", Effect.succeed(ann))
      return Effect.all([
        Effect.repeat(read, { times: 2 }).pipe(GhostDB.auditAll),
        Effect.flip(store.getOrElse("2", Effect.fail("gone"))),
        store.getSomes(["1", "2"]),
        Effect.void.pipe(GhostDB.invalidatingTags(["reported"])),
        read
      ]).pipe(Effect.provide(Stats.layer({ interval: "1 hour" })))
    },
    read: () =>
      Effect.map(Effect.flatMap(GhostDB, StatsReports.read), (reports) =>
        reports.flatMap(({ stores }) =>
          stores.map((one) => ({
            ...Struct.pick(one, ["hits", "misses", "audited", "getHits", "getMisses", "unchangedAfterInvalidation"]),
            absent: one.missReasons?.absent,
            failed: one.notStored?.failed
          }))
        )
      ),
    expected: [
      { hits: 2, misses: 3, audited: 2, getHits: 1, getMisses: 1, unchangedAfterInvalidation: 1, absent: 3, failed: 1 }
    ]
  }
}

/** A row as PostgreSQL's drivers give it. */
const Row = Schema.Struct({
  at: Schema.Date,
  due: Schema.Union([Schema.Date, Schema.DateFromString]),
  count: Schema.BigInt,
  bytes: Schema.Uint8Array,
  scores: Schema.Array(Schema.UndefinedOr(Schema.Number))
})
const row = {
  at: ann.since,
  due: new Date(0),
  count: 2n ** 63n + 1n,
  bytes: Uint8Array.of(0, 255),
  scores: [1, undefined]
}

const rows = (name: string) =>
  GhostDB.store(name, Row, { ...patient, version: 1, failure: { schema: Row, ttl: "1 hour" } })

const withSingleArgument = (result: Effect.Effect<string>) =>
  GhostDB.memoize("single", () => result, { ...patient, version: 1, args: Schema.Number, schema: Schema.String })

const since68d9281: Kinds = {
  "a value with dates, a bigint, bytes and undefined": {
    write: () => rows("row").put("1", row),
    read: () => rows("row").getOrElse("1", never),
    expected: row
  },
  "a failure with dates, a bigint, bytes and undefined": {
    write: () => Effect.flip(rows("failed-row").getOrElse("1", Effect.fail(row))),
    read: () => Effect.flip(rows("failed-row").getOrElse("1", never)),
    expected: row
  },
  ...keysOf("dates of a driver", Schema.Date, [new Date(0), ann.since]),
  ...keysOf("bigints of a driver", Schema.BigInt, [-1n, 2n ** 63n, 2n ** 63n + 1n]),
  ...keysOf("bytes of a driver", Schema.Uint8Array, [Uint8Array.of(0), Uint8Array.of(0, 255)]),
  ...keysOf("rows of a driver", Row, [row, { ...row, count: 2n ** 63n }]),
  "the result of a memoized function with the schema of a single argument": {
    write: () => withSingleArgument(Effect.succeed("seven"))(7),
    read: () => withSingleArgument(never)(7),
    expected: "seven"
  }
}

/** A named store whose entries have its name as their tag. */
const named = (name: string, namespace?: "optional") =>
  GhostDB.store(name, Schema.String, { ...patient, version: 1, tags: [name], namespace })

const loadKeys = (name: string, ...keys: ReadonlyArray<string>) =>
  Effect.forEach(keys, (key) => named(name, "optional").getOrElse(key, Effect.succeed(key)))

const putKey = (name: string, key: string) => named(name, "optional").put(key, key)

/** Those of the keys that have a value. */
const keptOf = (name: string, ...keys: ReadonlyArray<string>) =>
  Effect.filter(keys, (key) => Effect.map(named(name, "optional").get(key), Option.isSome))

const byAcme = <A, E, R>(effect: Effect.Effect<A, E, R>) => GhostDB.withNamespace(effect, "acme")

/** Something ends the first loaded value by a mark on its tag's version. */
const marked = (name: string, end: () => ReturnType<Kind["read"]>, ...later: ReadonlyArray<string>): Kind => ({
  write: () => Effect.all([loadKeys(name, "before"), putKey(name, "written")]),
  end: () => Effect.andThen(end(), loadKeys(name, ...later)),
  read: () => keptOf(name, "before", "written", ...later),
  expected: ["written", ...later]
})

const backend = Effect.map(GhostDB, Service.backendOf)

const parts = () => GhostDB.store("part", Schema.String, { ...patient, version: 1 })
const wholes = () => GhostDB.store("whole", Schema.String, { ...patient, version: 1 })

/** Reads an outer value before and after the removal of one of its parts. */
const aroundRemoval = (whole: string, part: string) =>
  Effect.all([wholes().get(whole), Effect.andThen(parts().delete(part), wholes().get(whole))])

/** The smallest batch that gets a record, if each key has one part. */
const batchKeys = Array.from({ length: 17 }, (_, at) => `${at}`)

const loadBatch = (keys: ReadonlyArray<string>) => Effect.succeed(keys.map((key) => [key, key] as const))

const nullish = () =>
  GhostDB.store("nullish", Schema.Array(Schema.NullishOr(Schema.Number)), { ...patient, version: 1 })

/** Calls a function with the same members in two orders. Only one that has a parameter can see those. */
const inBothOrders = (f: (members: object) => Effect.Effect<string>) =>
  Effect.forEach(
    [
      { a: 1, b: 2 },
      { b: 2, a: 1 }
    ],
    (members) =>
      GhostDB.memoize("ordered", f, {
        ...patient,
        version: 1,
        args: Schema.Record(Schema.String, Schema.Number),
        schema: Schema.String
      })(members)
  )

const sinceA6505fa: Kinds = {
  "a loaded and a written value, of which a tenant's delete ends one": {
    write: () => Effect.all([loadKeys("origin", "loaded"), putKey("origin", "written")]),
    read: () =>
      Effect.all([
        keptOf("origin", "loaded", "written"),
        Effect.andThen(
          byAcme(Effect.forEach(["loaded", "written"], (key) => named("origin", "optional").delete(key))),
          keptOf("origin", "loaded", "written")
        )
      ]),
    expected: [["loaded", "written"], ["written"]]
  },
  "written values, of which a repeated expiry spares the later": {
    write: () => putKey("repeat", "before"),
    end: () =>
      Effect.gen(function* () {
        const since = WriteClock.next(yield* Clock.Clock)
        yield* putKey("repeat", "after")
        yield* TagVersions.expireAgain(yield* backend, ["\u0001tag:repeat"], () => since)
      }),
    read: () => keptOf("repeat", "before", "after"),
    expected: ["after"]
  },
  "values after a mark for all loads": marked(
    "loads",
    () => Effect.flatMap(backend, (servers) => GenerationWrites.endLoads(servers, ["\u0001tag:loads"])),
    "after"
  ),
  "values under a version that a tenant has closed": marked("closed", () => byAcme(GhostDB.expireTags(["closed"]))),
  "values under a version that a load has opened again": marked(
    "opened",
    () => byAcme(GhostDB.expireTags(["opened"])),
    "after"
  ),
  "a value with the version of an inner key": {
    write: () => wholes().getOrElse("one", parts().getOrElse("one", Effect.succeed("part"))),
    read: () => aroundRemoval("one", "one"),
    expected: [Option.some("part"), Option.none()]
  },
  "values of a batch with a record": {
    write: () => wholes().getOrElseMany(batchKeys, (keys) => parts().getOrElseMany(keys, loadBatch)),
    read: () => aroundRemoval("1", "2"),
    expected: [Option.some("1"), Option.none()]
  },
  // No process reads the list, so the value is loaded again: it may have missed a removal outside namespaces.
  "a tenant's value, which a delete outside finds by the list of tenants": {
    write: () => byAcme(named("listed").getOrElse("1", Effect.succeed("row"))),
    read: () =>
      Effect.andThen(
        Effect.andThen(named("listed").delete("1"), byAcme(named("listed").getOrElse("1", Effect.succeed("new")))),
        byAcme(named("listed").get("1"))
      ),
    expected: Option.some("new")
  },
  "a value with undefined beside null": {
    write: () => nullish().put("1", [null, undefined, 1]),
    read: () => nullish().getOrElse("1", never),
    expected: [null, undefined, 1]
  },
  "results of a function for two orders of its argument": {
    write: () => inBothOrders((members) => Effect.succeed(Object.keys(members).join())),
    read: () => inBothOrders((_members) => never),
    expected: ["a,b", "b,a"]
  }
}

const prices = () => GhostDB.store("price", Schema.Number, { ttl: "1 hour" })

const sinceF3e4f6a: Kinds = {
  "a value whose untracked transaction has not committed": {
    write: () => Effect.exit(untrackedTransaction()(Effect.andThen(prices().put("tea", 1), Effect.fail("rollback")))),
    read: () => Effect.all([prices().getOrElse("tea", Effect.succeed(100)), prices().get("tea")]),
    expected: [100, Option.some(1)]
  },
  "the record of a commit, as on a server without fences": {
    write: () =>
      Effect.gen(function* () {
        yield* Effect.exit(untrackedTransaction()(Effect.andThen(prices().put("rum", 2), Effect.fail("rollback"))))
        const backend = Service.backendOf(yield* GhostDB)
        const [, mark = ""] = /"uncommitted":"(\w+)"/.exec(JSON.stringify(yield* backend.get("price:rum"))) ?? []
        yield* backend.put([{ key: ReservedKeys.commit(mark), value: true, ttl: 3660 }])
      }),
    read: () => prices().getOrElse("rum", never),
    expected: 2
  }
}

const ofTenants = {
  usual: () => named("followed"),
  plain: () => GhostDB.forSchema(Schema.String, { prefix: "followed-plain:", ttl: "1 hour", readTimeout: "1 minute" })
}

const since2d6d8b4: Kinds = {
  "a tenant's values, which follow the versions of their keys outside": {
    write: () => byAcme(Effect.all(Record.map(ofTenants, (store) => store().getOrElse("1", Effect.succeed("row"))))),
    read: () =>
      Effect.forEach(Object.values(ofTenants), (store) =>
        Effect.all([byAcme(store().get("1")), Effect.andThen(store().delete("1"), byAcme(store().get("1")))])
      ),
    expected: Array(2).fill([Option.some("row"), Option.none()])
  },
  "a tenant's written value with its marker": {
    write: () => byAcme(named("marked").put("1", "cart")),
    read: () =>
      Effect.all([
        byAcme(named("marked").get("2")),
        Effect.map(Effect.exit(named("marked").delete("1")), Exit.hasDies),
        byAcme(named("marked").get("1"))
      ]),
    expected: [Option.none(), true, Option.some("cart")]
  }
}

const removedOptions = [
  ["plain", { ttl: "1 hour" }],
  ["exact", { ttl: "1 hour", expiry: "exact", version: "auto", tags: ["removed"] }]
] as const

/** Calls `getOrElse` of a plain and of an exact store, whose values are 1 and 2. */
const replacing = (
  call: (name: string, options: object, load: Effect.Effect<number>) => Effect.Effect<number, unknown, GhostDB>
): Kind => ({
  write: () => Effect.forEach(removedOptions, ([name, options], at) => call(name, options, Effect.succeed(at + 1))),
  read: () => Effect.forEach(removedOptions, ([name, options]) => call(name, options, never)),
  expected: [1, 2]
})

/** `cached` and `cachedFunction` have recorded these entries. The stores that the upgrade step names read them. */
const since57e61cf: Kinds = {
  "values of the removed cached": replacing((name, options, load) =>
    GhostDB.forSchema(Schema.Number, { ...options, prefix: "" }).getOrElse(`removed:${name}`, load)
  ),
  "results of the removed cachedFunction": replacing((name, options, load) => {
    const key = Schema.Tuple([Schema.String, Schema.Number])
    return GhostDB.forSchema(Schema.Number, { ...options, key, prefix: `removed ${name}:` }).getOrElse(["a", 7], load)
  })
}

export const kinds: Kinds = {
  ...sinceFirst,
  ...since7e3bb5f,
  ...since8f2ed6e,
  ...since7b125c3,
  ...ofNamedStores,
  ...since1e3acdd,
  ...sinceF53ebfb,
  ...sinceC0bb0de,
  ...since68d9281,
  ...sinceA6505fa,
  ...sinceF3e4f6a,
  ...since2d6d8b4,
  ...since57e61cf
}
