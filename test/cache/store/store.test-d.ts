// Nothing here runs: the test is whether it compiles.
// @effect-diagnostics floatingEffect:off

import { describe, expectTypeOf, it } from "@effect/vitest"
import { Context, Effect, Option, Schema, SchemaGetter } from "effect"
import {
  type DeleteResult,
  type GetOrElseOptions,
  GhostDB,
  type JsonEncoded,
  type KeyError,
  type NoMoreServers,
  type Store,
  type StoreResult
} from "effect-ghostdb"

class User extends Schema.Class<User>("User")({ id: Schema.Number, name: Schema.optional(Schema.String) }) {}
class NotFound extends Schema.TaggedError<NotFound>()("NotFound", {}) {}
class Database extends Context.Service<Database, unknown>()("Database") {}
class Cipher extends Context.Service<Cipher, unknown>()("Cipher") {}
const Secret = Schema.String.pipe(
  Schema.decodeTo(Schema.Number, {
    decode: SchemaGetter.transformEffect((text) => Effect.as(Cipher, text.length)),
    encode: SchemaGetter.transformEffect((count) => Effect.as(Cipher, "x".repeat(count)))
  })
)

declare const fetchUser: Effect.Effect<User, NotFound | "down", Database>

describe("a store", () => {
  const users = GhostDB.forSchema(User, { prefix: "" })
  const lenient = GhostDB.forSchema(User, { prefix: "", onDecodeError: "miss" })
  const exact = GhostDB.forSchema(User, { prefix: "", expiry: "exact", onDecodeError: "miss" })
  const secrets = GhostDB.forSchema(Secret, { prefix: "" })

  it("get fails with a SchemaError, unless that is a miss", () => {
    expectTypeOf(users.get).toEqualTypeOf<
      (key: string) => Effect.Effect<Option.Option<User>, NoMoreServers | KeyError | Schema.SchemaError, GhostDB>
    >()
    expectTypeOf(lenient.get("1")).toEqualTypeOf<
      Effect.Effect<Option.Option<User>, NoMoreServers | KeyError, GhostDB>
    >()
    expectTypeOf(users.request("1")).toEqualTypeOf(users.get("1"))
    expectTypeOf(lenient.request("1")).toEqualTypeOf(lenient.get("1"))
    const undecided = GhostDB.forSchema(User, {
      prefix: "",
      expiry: undefined,
      clearable: undefined,
      ttl: undefined,
      jitter: undefined,
      timeout: undefined,
      lock: undefined,
      onDecodeError: undefined,
      onOutage: undefined
    })
    expectTypeOf(undecided.get).toEqualTypeOf(users.get)
    expectTypeOf(undecided.getOrElse("1", fetchUser)).toEqualTypeOf(users.getOrElse("1", fetchUser))
    const maybe = GhostDB.forSchema(User, { prefix: "", onDecodeError: {} as "miss" | undefined })
    expectTypeOf(maybe.get).toEqualTypeOf(users.get)
    // Options known only at run time may be either.
    const either = GhostDB.forSchema(User, { prefix: "", onDecodeError: "miss" as "miss" | "fail" })
    expectTypeOf(either.get("1")).toEqualTypeOf(users.get("1"))
  })

  it("put and add take the schema's values only, and can fail to encode them", () => {
    expectTypeOf(lenient.put).toEqualTypeOf<typeof users.put>()
    expectTypeOf(users.add("1", new User({ id: 1 }))).toEqualTypeOf<
      Effect.Effect<StoreResult, NoMoreServers | KeyError | Schema.SchemaError, GhostDB>
    >()
    // @ts-expect-error
    users.put("1", { id: "1" })
    // @ts-expect-error
    users.add("1")
    expectTypeOf(users.delete("1")).toEqualTypeOf<Effect.Effect<DeleteResult, NoMoreServers | KeyError, GhostDB>>()
  })

  it("its methods require what the schema requires", () => {
    expectTypeOf(secrets.get("1")).toEqualTypeOf<
      Effect.Effect<Option.Option<number>, NoMoreServers | KeyError | Schema.SchemaError, GhostDB | Cipher>
    >()
    expectTypeOf(secrets.put("1", 2)).toEqualTypeOf<
      Effect.Effect<StoreResult, NoMoreServers | KeyError | Schema.SchemaError, GhostDB | Cipher>
    >()
    expectTypeOf(secrets.delete("1")).toEqualTypeOf<Effect.Effect<DeleteResult, NoMoreServers | KeyError, GhostDB>>()
    expectTypeOf(secrets.getOrElse("1", Effect.as(Database, 1))).toEqualTypeOf<
      Effect.Effect<number, KeyError | Schema.SchemaError, GhostDB | Cipher | Database>
    >()
  })

  it("getOrElse has the errors of the effect, and those that its options add", () => {
    type Lookup<E> = Effect.Effect<User, E, GhostDB | Database>
    expectTypeOf(users.getOrElse("1", fetchUser)).toEqualTypeOf<
      Lookup<NotFound | "down" | KeyError | Schema.SchemaError>
    >()
    expectTypeOf(lenient.getOrElse("1", fetchUser, { ttl: 5, lock: true })).toEqualTypeOf<
      Lookup<NotFound | "down" | KeyError>
    >()
    expectTypeOf(lenient.getOrElse("1", fetchUser, { onOutage: "fail" })).toEqualTypeOf<
      Lookup<NotFound | "down" | KeyError | NoMoreServers>
    >()
    expectTypeOf(
      exact.getOrElse("1", Effect.succeed(new User({ id: 1 })), {
        staleFor: "1 minute",
        failure: { schema: NotFound, ttl: 5 },
        ttl: (user) => user.id
      })
    ).toEqualTypeOf<Effect.Effect<User, NotFound | KeyError, GhostDB>>()
    // @ts-expect-error not a User
    users.getOrElse("1", Effect.succeed({ id: "1" }))
  })

  it("options that need exact expiry are refused without it", () => {
    // @ts-expect-error needs a store with expiry: "exact"
    users.getOrElse("1", fetchUser, { staleFor: "1 minute" })
    // @ts-expect-error needs a store with expiry: "exact"
    users.getOrElse("1", fetchUser, { failure: { schema: NotFound, ttl: 5 } })
    // @ts-expect-error needs expiry: "exact"
    GhostDB.forSchema(User, { prefix: "", staleFor: "1 minute" })
    // @ts-expect-error no such option
    exact.getOrElse("1", fetchUser, { stalefor: "1 minute" })
    // @ts-expect-error no such option
    GhostDB.forSchema(User, { prefix: "", prefx: "user:", ttl: 5 })
  })

  it("the encoded side of a schema must be JSON", () => {
    GhostDB.forSchema(Schema.Struct({ at: Schema.DateFromString, tags: Schema.Array(Schema.NullOr(Schema.String)) }), {
      prefix: ""
    })
    GhostDB.forSchema(Schema.Struct({ a: Schema.optional(Schema.Struct({ b: Schema.optional(Schema.Number) })) }), {
      prefix: ""
    })
    GhostDB.forSchema(Schema.Union([User, Schema.Tuple([Schema.Literal("none"), Schema.Number])]), { prefix: "" })
    GhostDB.forSchema(Schema.Option(User), { prefix: "" })
    GhostDB.forSchema(Schema.ReadonlyMap(Schema.String, User), { prefix: "" })
    GhostDB.forSchema(Schema.Record(Schema.String, Schema.Boolean), { prefix: "" })
    interface Tree {
      readonly children: ReadonlyArray<Tree>
    }
    const Tree: Schema.Codec<Tree> = Schema.Struct({ children: Schema.Array(Schema.suspend(() => Tree)) })
    GhostDB.forSchema(Tree, { prefix: "" })
  })

  it("a schema may encode to what a driver returns", () => {
    GhostDB.forSchema(Schema.Struct({ at: Schema.Date }), { prefix: "", key: Schema.Date })
    GhostDB.forSchema(Schema.Record(Schema.String, Schema.BigInt), { prefix: "" })
    GhostDB.forSchema(Schema.UndefinedOr(Schema.String), { prefix: "" })
    GhostDB.forSchema(Schema.Array(Schema.UndefinedOr(Schema.String)), { prefix: "" })
    GhostDB.forSchema(Schema.Struct({ a: Schema.UndefinedOr(Schema.String) }), { prefix: "" })
    interface Reply {
      readonly at: Date
      readonly replies: ReadonlyArray<Reply>
    }
    const Reply: Schema.Codec<Reply> = Schema.Struct({
      at: Schema.Date,
      replies: Schema.Array(Schema.suspend(() => Reply))
    })
    GhostDB.forSchema(Reply, { prefix: "" })
  })

  it("any other schema gets its JSON form from Effect", () => {
    GhostDB.forSchema(Schema.Option(Schema.Date), { prefix: "" })
    GhostDB.forSchema(Schema.ReadonlySet(Schema.BigInt), { prefix: "" })
    GhostDB.forSchema(Schema.Void, { prefix: "" })
    GhostDB.forSchema(Schema.Unknown, { prefix: "" })
    GhostDB.forSchema(Schema.URL, { prefix: "" })
    exact.getOrElse("1", fetchUser, { failure: { schema: Schema.URL, ttl: 5 } })
  })
})

describe("a store of a Schema.Class", () => {
  const users = GhostDB.forSchema(User, { prefix: "user:", ttl: "5 minutes" })
  class Admin extends User.extend<Admin>("Admin")({ rights: Schema.Array(Schema.String) }) {}
  const ada = new User({ id: 1 })
  const plain = { id: 1, name: "Ada" }

  it("takes its instances, and those of its subclasses", () => {
    users.put("1", ada)
    users.add("1", new Admin({ id: 1, rights: [] }), 60)
    users.putMany([["1", ada]])
    users.addMany(new Map([["1", new Admin({ id: 1, rights: [] })]]), { ttl: 60 })
    users.getOrElse("1", Effect.succeed(ada))
    users.getOrElse("1", (previous) => Option.match(previous, { onNone: () => fetchUser, onSome: Effect.succeed }))
    users.getOrElse("1", Effect.die("a defect"))
    users.getOrElse("1", Effect.fail("no user"))
    users.getOrElseMany(["1"], (ids) => Effect.succeed(ids.map((id) => [id, new User({ id: Number(id) })] as const)))
    expectTypeOf(users.get("1")).toEqualTypeOf<
      Effect.Effect<Option.Option<User>, NoMoreServers | KeyError | Schema.SchemaError, GhostDB>
    >()
  })

  it("refuses a plain object, which the class could not encode", () => {
    // @ts-expect-error not an instance
    users.put("1", { id: 1 })
    // @ts-expect-error not an instance
    users.put("1", plain)
    // @ts-expect-error a copy by spreading is not an instance
    users.put("1", { ...ada, id: 2 })
    // @ts-expect-error not an instance
    users.add("1", plain)
    // @ts-expect-error not an instance
    users.putMany([["1", plain]])
    // @ts-expect-error not an instance
    users.addMany([["1", plain]])
    // @ts-expect-error not an instance
    users.getOrElse("1", Effect.succeed(plain))
    // @ts-expect-error not an instance
    users.getOrElse("1", () => Effect.succeed({ id: 1 }))
    // @ts-expect-error not an instance
    users.getOrElseMany(["1"], (ids) => Effect.succeed(ids.map((id) => [id, plain] as const)))
    class Point extends Schema.TaggedClass<Point>()("Point", { at: Schema.mutable(Schema.Array(Schema.Number)) }) {}
    const points = GhostDB.forSchema(Point, { prefix: "" })
    points.put("1", new Point({ at: [1, 2] }))
    // @ts-expect-error not an instance
    points.put("1", { _tag: "Point", at: [1, 2] })
  })

  it("other schemas accept any value of their type", () => {
    const structs = GhostDB.forSchema(Schema.Struct({ id: Schema.Number }), { prefix: "" })
    structs.put("1", { id: 1 })
    structs.put("1", ada)
    structs.getOrElse("1", Effect.succeed({ id: 1, more: true }))
    structs.putMany([["1", { id: 1 }]])
    // @ts-expect-error no such member
    structs.put("1", { id: 1, nam: "Ada" })
    const dates = GhostDB.forSchema(Schema.DateFromString, { prefix: "" })
    dates.put("1", new Date())
  })

  it("is assignable to Store", () => {
    const store: Store<User> = users
    const save = <A>(store: Store<A>, value: A) => store.put("1", value)
    save(store, ada)
    save(users, ada)
  })
})

describe("functions that are generic in the schema", () => {
  it("require JsonEncoded, and pass it on", () => {
    const storeOf = <A, I>(
      schema: Schema.ConstraintCodec<A, I> & NoInfer<Schema.Codec<A, I>> & JsonEncoded<I>,
      prefix: string
    ) => GhostDB.forSchema(schema, { prefix, ttl: "5 minutes" })
    expectTypeOf(storeOf(User, "u:").get("1")).toEqualTypeOf<
      Effect.Effect<Option.Option<User>, NoMoreServers | KeyError | Schema.SchemaError, GhostDB>
    >()
    const remember = <A, I, E, R>(
      schema: Schema.ConstraintCodec<A, I> & NoInfer<Schema.Codec<A, I>> & JsonEncoded<I>,
      effect: Effect.Effect<A, E, R>,
      options?: GetOrElseOptions<A, "server">
    ) => GhostDB.forSchema(schema, { prefix: "", onDecodeError: "miss" }).getOrElse("1", effect, options)
    expectTypeOf(remember(Schema.Number, Effect.succeed(1), { ttl: "1 minute" })).toMatchTypeOf<
      Effect.Effect<number, unknown, GhostDB>
    >()
  })
})
