/** On an audited client with `shareValues`, one read shows a change that production would share, and no other. */
import { describe, expect, it } from "@effect/vitest"
import {
  BigDecimal,
  Chunk,
  DateTime,
  Duration,
  Effect,
  Equal,
  Exit,
  Hash,
  HashMap,
  HashSet,
  Layer,
  Option,
  Redacted,
  Request,
  Schema,
  SchemaGetter
} from "effect"
import {
  GhostDB,
  GhostDBOff,
  type GhostDBService,
  GhostDBTest,
  NearCache,
  Resolver,
  Transactions
} from "effect-ghostdb"
import { defectOf } from "../../support/exits.ts"
import * as Requests from "../../support/Requests.ts"
import { recorder } from "../../support/recorder.ts"
import { type AnySchema, fromText, hashMapOf, hashSetOf, mapOf, redacted, setOf } from "../../support/schemas.ts"

type Call<A> = Effect.Effect<A, unknown, GhostDB>
type Cache = Layer.Layer<GhostDB, unknown>

const ttl = "1 hour"
const near = (shareValues: boolean) => NearCache.layer({ capacity: 100, ttl, shareValues, consistent: false })
const production = Layer.provide(near(true), GhostDBTest)
const audited = Layer.provide(near(true), GhostDB.audited(GhostDBTest))

const reportOf = <R>(test: Effect.Effect<unknown, unknown, R>) =>
  Effect.map(Effect.exit(test), (exit) => (Exit.isSuccess(exit) ? "" : defectOf(exit) || `no report: ${exit}`))

/** How an audited test ends: "passes", "throws" at a frozen object, or the paths of its report. */
const verdictOf = (test: Call<unknown>, cache: Cache = audited) =>
  Effect.map(reportOf(Effect.provide(GhostDB.auditAll(test), cache)), (report) => {
    if (report === "") return "passes"
    if (/^TypeError.*(read only|not extensible|Cannot delete)/.test(report)) return "throws"
    return /has changed a shared value .*? at (.*?)\. With/.exec(report)?.[1] ?? report
  })

const Page = Schema.Struct({ title: Schema.String, due: Schema.DateFromString })
type Page = typeof Page.Type
const newPage = (): Page => ({ title: "home", due: new Date(0) })
const load = Effect.sync(newPage)
const pages = GhostDB.store("page", Page, { ttl })
const plain = GhostDB.forSchema(Page, { prefix: "plain:" })
const read = pages.getOrElse("1", load)

const addMember = (value: object) => void Object.assign(value, { locale: "en" })
const postpone = (page: Page) => void page.due.setUTCDate(4)

describe("the ways to read", () => {
  class Ask extends Request.TaggedClass("Ask")<{ readonly key: string }, Page, never> {}
  const resolved = (store: typeof plain) =>
    Effect.request(
      new Ask({ key: "1" }),
      Resolver.cached(
        Requests.fromEffect((_: Ask) => load),
        { store, key: ({ key }) => key }
      )
    )
  const first = (found: ReadonlyMap<string, Page>) => found.get("1")!
  const wrapped = (wrap: (db: GhostDBService) => GhostDBService) => Layer.effect(GhostDB, Effect.map(GhostDB, wrap))
  const outer = GhostDB.store("outer", Schema.Number, { ttl })
  let keys = 0
  const inLoad = (call: Call<void>) => Effect.suspend(() => outer.getOrElse(`${keys++}`, Effect.as(call, 1)))
  const slow = Schema.String.pipe(
    Schema.decodeTo(Schema.String, {
      decode: SchemaGetter.transformEffect((text) => Effect.as(Effect.yieldNow, text)),
      encode: SchemaGetter.transformEffect((text) => Effect.succeed(text))
    })
  )
  const passingOn = wrapped((db) => ({ ...db, get: (key) => db.get(key) }))
  const rewriting = wrapped((db) => ({
    ...db,
    get: (key) =>
      Effect.map(
        db.get(key),
        Option.map((text) => JSON.parse(String(text)))
      ),
    put: (key, value, ttl) => db.put(key, JSON.stringify(value), ttl),
    add: (key, value, ttl) => db.add(key, JSON.stringify(value), ttl)
  }))

  interface Way {
    readonly call: Call<Page>
    /** The entry is put before the first read. */
    readonly isPut?: true
    /** The loader's own object is what a miss gives. */
    readonly givesOwn?: true
    readonly around?: (call: Call<void>) => Call<unknown>
    readonly layers?: Layer.Layer<GhostDB, never, GhostDB>
    readonly client?: Cache
  }

  const shared: Record<string, Way> = {
    getOrElse: { call: read },
    "getOrElse that hits": { call: read, isPut: true },
    "getOrElse that joins a load": {
      call: Effect.map(Effect.all([read, read], { concurrency: 2 }), ([, second]) => second)
    },
    lookup: { call: Effect.map(pages.lookup("1", load), ({ value }) => value) },
    getOrElseMany: {
      call: Effect.map(
        pages.getOrElseMany(["0", "1"], (keys) => Effect.succeed(keys.map((key) => [key, newPage()] as const))),
        first
      )
    },
    get: { call: Effect.map(pages.get("1"), Option.getOrThrow), isPut: true },
    request: { call: Effect.map(pages.request("1"), Option.getOrThrow), isPut: true },
    getSomes: { call: Effect.map(pages.getSomes(["0", "1"]), first), isPut: true },
    memoize: {
      call: GhostDB.memoize("f", (_: string) => load, { args: Schema.Tuple([Schema.String]), schema: Page, ttl })("1")
    },
    "a bound store": { call: Effect.flatMap(pages.bound, (bound) => bound.getOrElse("1", load)) },
    "a resolver": { call: resolved(pages) },
    "a tenant": { call: GhostDB.withNamespace(GhostDB.store("own", Page, { ttl }).getOrElse("1", load), "acme") },
    failOpen: { call: GhostDB.failOpen(read) },
    "a store that may lag": { call: GhostDB.store("lagging", Page, { ttl, audit: false }).getOrElse("1", load) },
    "a store that ignores its transaction": {
      call: Transactions.around(GhostDB.store("free", Page, { ttl, transactional: false }).getOrElse("1", load))
    },
    "a value that is made of another": { call: pages.getOrElse("2", read) },
    forSchema: { call: plain.getOrElse("1", load), givesOwn: true },
    "a resolver of forSchema": { call: resolved(plain), givesOwn: true },
    "a consistent near cache": {
      call: read,
      layers: NearCache.layer({ capacity: 100, consistent: true, shareValues: true })
    },
    "a wrapper above": { call: read, layers: Layer.provide(passingOn, near(true)) },
    "a wrapper beneath": { call: read, layers: Layer.provide(near(true), passingOn) }
  }

  const unshared: Record<string, Way> = {
    "without shareValues": { call: read, layers: near(false) },
    "a miss in a load": { call: read, around: inLoad },
    "a hit in a load": { call: read, around: inLoad, isPut: true },
    "a resolver in a load": { call: resolved(pages), around: inLoad },
    "a transaction": { call: Transactions.around(read), isPut: true },
    refresh: { call: pages.refresh("1", load) },
    "a value that is not stored": { call: GhostDB.store("never", Page, { ttl: () => 0 }).getOrElse("1", load) },
    "a schema that runs effects": {
      call: GhostDB.store("slow", Schema.Struct({ title: slow, due: Schema.DateFromString }), { ttl }).getOrElse(
        "1",
        load
      )
    },
    "a cache that is off": { call: read, client: GhostDBOff },
    "a near cache above that does not share": { call: read, layers: Layer.provide(near(false), near(true)) },
    "a wrapper above that rewrites values": { call: read, layers: Layer.provide(rewriting, near(true)) },
    "a wrapper beneath that rewrites values": { call: read, layers: Layer.provide(near(true), rewriting) }
  }

  for (const [name, way] of Object.entries({ ...shared, ...unshared })) {
    const { around = (call: Call<void>) => call, call, client = GhostDBTest, layers = near(true) } = way
    const setUp = way.isPut ? pages.put("1", newPage()) : Effect.void
    const request = (use: (page: Page) => void) => around(Effect.map(call, use))
    it.live(`${name in shared ? "shared" : "not shared"}: ${name}`, () =>
      Effect.gen(function* () {
        const got: Array<Page> = []
        const requests = Effect.forEach([1, 2, 3, 4, 5], () => request((page) => void got.push(page)))
        yield* Effect.provide(Effect.andThen(setUp, requests), Layer.provide(layers, client))
        expect(got[3] === got[4], "production shares it").toBe(name in shared)
        expect(Object.isFrozen(got[0]), "production freezes the first").toBe(false)

        const verdicts = yield* Effect.forEach([() => {}, addMember, postpone], (use) =>
          verdictOf(Effect.andThen(setUp, request(use)), Layer.provide(layers, GhostDB.audited(client)))
        )
        const found = ["passes", way.givesOwn ? "$.*" : "throws", "$.due"]
        expect(verdicts).toEqual(name in shared ? found : ["passes", "passes", "passes"])
      })
    )
  }
})

describe("the kinds of value", () => {
  class User extends Schema.Class<User>("User")({ name: Schema.String, roles: Schema.Array(Schema.String) }) {
    declare private initial?: string
    private readonly answers = new Map<string, boolean>()
    get letter() {
      this.initial ??= this.name.slice(0, 1)
      return this.initial
    }
    get upper(): string {
      return Object.defineProperty(this, "upper", { value: this.name.toUpperCase(), enumerable: true }).upper
    }
    has(role: string) {
      return this.answers.set(role, this.roles.includes(role)).get(role)
    }
  }
  class Money {
    #cents: number
    constructor(cents: number) {
      this.#cents = cents
    }
    add(cents: number) {
      this.#cents += cents
      return this.#cents
    }
  }
  const Row = Schema.Struct({ id: Schema.Number })
  const newUser = () => new User({ name: "Ann", roles: ["b", "a"] })
  const asList = <A>(list: ReadonlyArray<A>) => list as Array<A>
  const firstOf = <A>(all: Iterable<A>) => Array.from(all)[0]!

  /** `use` only reads the value. Each change stands beside the verdict that it must get. */
  const kind = <A>(
    name: string,
    schema: unknown,
    make: () => A,
    use: (value: A) => unknown,
    ...changes: ReadonlyArray<readonly [change: (value: A) => unknown, verdict: string]>
  ) =>
    it.live(name, () =>
      Effect.gen(function* () {
        const options = { ttl, audit: { equivalence: () => true } } as const
        // The schemas have different types, and each row gives the schema of its values.
        const store = GhostDB.store("kind", schema as Schema.Codec<A, string>, options)
        const read = store.getOrElse("1", Effect.sync(make))
        const look = (value: A) => [use(value), Hash.hash(value), Equal.equals(value, make()), JSON.stringify(value)]
        expect(yield* verdictOf(Effect.forEach([1, 2, 3, 4], () => Effect.map(read, look)))).toBe("passes")
        const verdicts = yield* Effect.forEach(changes, ([change]) => verdictOf(Effect.map(read, change)))
        expect(verdicts).toEqual(changes.map(([, verdict]) => verdict))
      })
    )

  kind(
    "a list, also if the write leaves it as it is",
    Schema.Array(Row),
    () => [{ id: 1 }, { id: 2 }],
    (rows) => structuredClone(rows).reverse(),
    [(rows) => rows.sort((a, b) => a.id - b.id), "throws"],
    [(rows) => Object.assign(firstOf(rows), { id: 1 }), "throws"]
  )
  kind(
    "a Date",
    Schema.DateFromString,
    () => new Date(0),
    String,
    [(date) => date.setTime(1), "$"],
    [(date) => date.setTime(Number.NaN), "$"]
  )
  kind(
    "a Schema.Class with caches of its own",
    User,
    newUser,
    (user) => [user.letter, user.upper, user.has("a")],
    [(user) => Object.assign(user, { name: "Bob" }), "$.name"],
    [(user) => Object.assign(user, { name: 7 }), "$.name"],
    [(user) => asList(user.roles).push("admin"), "$.roles"],
    [(user) => asList(user.roles).sort(), "$.roles[0], $.roles[1]"],
    [addMember, "passes"]
  )
  class Point {
    x: number
    declare memo?: number
    constructor(x: number) {
      this.x = x
    }
    get square() {
      this.memo ??= this.x ** 2
      return this.memo
    }
  }
  const PointSchema = Schema.Number.pipe(
    Schema.decodeTo(Schema.instanceOf(Point), {
      decode: SchemaGetter.transform((x) => new Point(x)),
      encode: SchemaGetter.transform(({ x }) => x)
    })
  )
  kind(
    "a class of the program's own, with a cache",
    PointSchema,
    () => new Point(2),
    (point) => point.square,
    [(point) => point.x++, "$"],
    [(point) => Object.assign(point, { x: "cannot be encoded" }), "$"]
  )
  const mark = Symbol("mark")
  kind(
    "such a class beside a symbol, for which the codec reads its JSON back",
    Schema.Struct({ point: PointSchema, [mark]: Schema.optional(Schema.Number) }),
    () => ({ point: new Point(2) }),
    ({ point }) => point.square,
    [({ point }) => point.x++, "$.point"]
  )
  kind(
    "such a class whose encoder runs effects, which the audit does not repeat",
    Schema.Number.pipe(
      Schema.decodeTo(Schema.instanceOf(Point), {
        decode: SchemaGetter.transformEffect((x) => Effect.succeed(new Point(x))),
        encode: SchemaGetter.transformEffect(({ x }) => Effect.as(Effect.yieldNow, x))
      })
    ),
    () => new Point(2),
    (point) => point.square,
    [(point) => point.x++, "passes"]
  )
  const salted = Schema.String.pipe(
    Schema.decodeTo(Schema.String, {
      decode: SchemaGetter.transform((text) => text.replace(/ .*/, "")),
      encode: SchemaGetter.transform((text) => `${text} ${crypto.randomUUID()}`)
    })
  )
  class Account extends Schema.Class<Account>("Account")({ token: salted }) {}
  kind(
    "a Schema.Class with a field that is encoded differently each time",
    Account,
    () => new Account({ token: "a" }),
    (account) => account.token,
    [(account) => Object.assign(account, { token: "b" }), "$.token"]
  )
  kind(
    "a class with private fields",
    Schema.Number.pipe(
      Schema.decodeTo(Schema.instanceOf(Money), {
        decode: SchemaGetter.transform((cents) => new Money(cents)),
        encode: SchemaGetter.transform((money) => money.add(0))
      })
    ),
    () => new Money(1),
    (money) => money.add(0),
    [(money) => money.add(1), "$"]
  )
  kind(
    "a Map",
    mapOf(Schema.String as AnySchema, Row as AnySchema),
    () => new Map([["a", { id: 1 }]]),
    (map) => map.get("a"),
    [(map) => map.delete("a"), "$"],
    [(map) => addMember(map.get("a")!), "$[0][1].*"]
  )
  kind(
    "a Set",
    setOf(Schema.Number as AnySchema),
    () => new Set([1]),
    (set) => set.has(1),
    [(set) => set.add(2), "$"]
  )
  kind(
    "bytes",
    Schema.Uint8ArrayFromBase64,
    () => new Uint8Array([1, 2]),
    (bytes) => bytes.slice().fill(0),
    [(bytes) => bytes.fill(0), "$"]
  )
  kind(
    "a URL",
    fromText.URL,
    () => new URL("https://example.com/?a=1"),
    (url) => url.searchParams.get("a"),
    [(url) => url.searchParams.set("a", "2"), "$"]
  )
  kind(
    "an Option",
    Schema.Option(User),
    () => Option.some(newUser()),
    (user) => Option.getOrThrow(user).letter,
    [(user) => Object.assign(Option.getOrThrow(user), { name: "Bob" }), "$.value.name"]
  )
  kind(
    "a Chunk",
    Schema.Chunk(Row),
    (): Chunk.Chunk<object> => Chunk.make({ id: 1 }, { id: 2 }),
    (rows) => Chunk.toReadonlyArray(Chunk.appendAll(rows, rows)),
    [(rows) => addMember(firstOf(rows)), "$[0].*"]
  )
  kind(
    "a HashMap",
    hashMapOf(Schema.String as AnySchema, Row as AnySchema),
    () => HashMap.make(["a", { id: 1 }]),
    (map) => HashMap.set(map, "b", { id: 2 }),
    [(map) => firstOf(map)[1].id++, "$[0][1].id"]
  )
  kind(
    "a HashSet",
    hashSetOf(User as AnySchema),
    () => HashSet.make(newUser()),
    (set) => HashSet.add(set, newUser()),
    [(set) => Object.assign(firstOf(set), { name: "Bob" }), "$[0].name"]
  )
  kind("a Redacted", redacted(Row as AnySchema), () => Redacted.make({ id: 1 }), Redacted.value, [
    (secret) => Redacted.value(secret).id++,
    "$.id"
  ])
  kind("a DateTime", fromText.DateTimeUtc, () => DateTime.makeUnsafe(0), DateTime.toPartsUtc)
  kind(
    "a DateTime with a zone",
    fromText.DateTimeZoned,
    () => Option.getOrThrow(DateTime.makeZoned(0, { timeZone: "Europe/Paris" })),
    (time) => [DateTime.toParts(time), DateTime.toPartsUtc(time), DateTime.toDate(time).setTime(1)]
  )
  kind("a BigDecimal", fromText.BigDecimal, () => BigDecimal.make(1500n, 1), BigDecimal.normalize)
  kind("a Duration", Schema.DurationFromString, () => Duration.seconds(1), Duration.format)
  kind(
    "a schema that encodes differently each time",
    Schema.String.pipe(
      Schema.decodeTo(Schema.Date, {
        decode: SchemaGetter.transform((text) => new Date(Number.parseInt(text, 10))),
        encode: SchemaGetter.transform((date) => `${date.getTime()} ${crypto.randomUUID()}`)
      })
    ),
    () => new Date(0),
    String,
    [(date) => date.setTime(1), "$"]
  )
})

describe("the loader's own object", () => {
  for (const [name, store] of Object.entries({ store: pages, forSchema: plain })) {
    it.live(`may be changed by its source: ${name}`, () =>
      Effect.gen(function* () {
        const writes: ReadonlyArray<(row: Page) => Call<unknown>> = [
          () => store.delete("1"),
          (row) => store.put("1", row)
        ]
        for (const write of writes) {
          const row = newPage()
          const test = Effect.gen(function* () {
            const got = yield* store.getOrElse("1", Effect.succeed(row))
            expect(got === row).toBe(store === plain)
            addMember(row)
            postpone(row)
            yield* write(row)
          })
          expect(yield* verdictOf(test)).toBe("passes")
        }
      })
    )
  }

  it.live("may lose what the schema lacks, and have cycles there", () =>
    Effect.gen(function* () {
      const withSession = Effect.sync(() => {
        const page = newPage()
        return Object.assign(page, { session: { page } })
      })
      const test = Effect.map(plain.getOrElse("1", withSession), (page) => Reflect.deleteProperty(page, "session"))
      expect(yield* verdictOf(test)).toBe("passes")
    })
  )
})

describe("the report", () => {
  const request = Effect.map(read, postpone)
  const report = /has changed a shared value of the store "page", for the key "page:1", at \$\.due\. .*Change a copy/

  it.live("comes however the layers and the test are nested, and only from an audited client", () =>
    Effect.gen(function* () {
      expect(yield* reportOf(GhostDB.auditAll(Effect.provide(request, audited)))).toMatch(report)
      expect(yield* verdictOf(request, GhostDB.audited(production))).toBe("$.due")
      expect(yield* verdictOf(Effect.andThen(request, GhostDB.flush))).toBe("$.due")
      expect(yield* verdictOf(request, production)).toBe("passes")
    })
  )

  it.live("fails the test whose request a shared server has answered, and no later one", () =>
    Effect.gen(function* () {
      const db = yield* GhostDB
      const byServer = Effect.promise(() => Effect.runPromise(Effect.provideService(request, GhostDB, db)))
      expect(yield* reportOf(GhostDB.auditAll(byServer))).toMatch(report)
      expect(yield* reportOf(GhostDB.auditAll(read))).toBe("")
    }).pipe(Effect.provide(audited))
  )

  it.live("is logged, and a defect, when the layer closes, if no auditAll runs", () =>
    Effect.gen(function* () {
      const { layer, lines } = recorder()
      expect(yield* reportOf(Effect.provide(Effect.provide(request, audited), layer))).toMatch(report)
      expect(lines.filter(({ text }) => text.includes("has changed a shared value"))).toHaveLength(1)
    })
  )
})
