/** A copy of a result runs its getters. What they say about one caller must reach no other. */
// @ts-nocheck: The results have several shapes.
import { AsyncLocalStorage } from "node:async_hooks"
import { assert, describe, layer } from "@effect/vitest"
import { Context, Data, Effect, Fiber, Option, Schema, SchemaGetter } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { isInstalled } from "../../support/postgres.ts"
import { bare, inWorld, isHit, lastStats } from "../bare.ts"
import { findName, serverLayer } from "../support.ts"

const storage = new AsyncLocalStorage<string>()
const User = Context.Service<string>("test/getters/User")

const as = (user: string, read) =>
  Effect.flatMap(Effect.context(), (context) =>
    Fiber.join(storage.run(user, () => Effect.runForkWith(Context.add(context, User, user))(read)))
  )

/** Each gives a load the function by which its getter finds the caller. */
const callers = {
  "a storage": Effect.succeed(() => storage.getStore()),
  "a storage, in a fiber of its own": Effect.succeed(() => Effect.runSync(Effect.sync(() => storage.getStore()))),
  "the current fiber": Effect.succeed(() => Context.getUnsafe(Fiber.getCurrent().context, User)),
  "the load's context": Effect.map(Effect.context(), (context) => () => Context.getUnsafe(context, User))
}

const withGetter = (who, target = {}) => Object.defineProperty(target, "who", { get: who, enumerable: true })

class Row extends Data.Class {}

const Who = Schema.Struct({ who: Schema.String })
const waiting = SchemaGetter.transformEffect((text) => Effect.as(Effect.sleep(1), text))
const Slow = Schema.String.pipe(Schema.decodeTo(Schema.String, { decode: waiting, encode: waiting }))

/** Each has a result, the way to its getter, and perhaps a schema. */
const shapes = {
  "an object": [withGetter, (value) => value.who],
  "a part": [(who) => [new Map([[1, Option.some(withGetter(who))]])], ([map]) => map.get(1).value.who],
  "a getter's result": [(who) => withGetter(() => withGetter(who)), (value) => value.who.who],
  "a data class": [(who) => withGetter(who, new Row({})), (value) => value.who],
  "a struct": [withGetter, (value) => value.who, Who],
  "an instance as a struct": [(who) => Object.create(withGetter(who)), (value) => value.who, Who],
  "a proxy as a struct": [
    (who) => new Proxy({ who: "" }, { get: (_, name) => (name === "who" ? who() : undefined) }),
    (value) => value.who,
    Who
  ],
  "unknown data": [withGetter, (value) => value.who, Schema.Unknown],
  "a toJSON": [(who) => ({ toJSON: who }), (value) => value.toJSON?.() ?? value, Schema.Unknown],
  "a struct with a transformation": [
    (who) => withGetter(who, { at: 1 }),
    (value) => value.who,
    Schema.Struct({ at: Schema.NumberFromString, who: Schema.String })
  ],
  "a struct after a wait of its schema": [
    (who) => withGetter(who, { at: "" }),
    (value) => value.who,
    Schema.Struct({ at: Slow, who: Schema.String })
  ]
}

let count = 0

const queryOf = (load, schema) => PgCache.query(`getter ${count++}`, () => load, { schema })

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a result with a getter", (it) => {
    const test = (title, body) => it.effect(title, inWorld(body))

    for (const [source, finder] of Object.entries(callers))
      test(`gives each caller its own value from ${source}, in turn, at once, and inside another query`, function* () {
        const users = ["ann", "ann", "bob", "ann", "bob"]
        for (const [shape, [make, whoOf, schema]] of Object.entries(shapes)) {
          const load = Effect.andThen(findName(1), Effect.map(finder, make))
          for (const concurrency of [1, 5]) {
            const [alone, inner] = [queryOf(load, schema), queryOf(load, schema)]
            for (const query of [alone, bare(() => inner())]) {
              const all = Effect.forEach(users, (user) => as(user, Effect.map(query(), whoOf)), { concurrency })
              assert.deepStrictEqual(yield* all, users, shape)
            }
          }
        }
      })

    test("is not stored if that reads the caller, with one warning", function* (logged) {
      for (const finder of Object.values(callers))
        for (const schema of [undefined, Who]) {
          const read = as("ann", queryOf(Effect.andThen(findName(1), Effect.map(finder, withGetter)), schema)())
          yield* Effect.andThen(read, read)
          assert.deepStrictEqual((yield* lastStats).notStored, { getter: 2 })
        }
      assert.lengthOf(logged("reads who the caller is"), 8)
    })

    test("has hits if that reads only the result, although its load reads the caller", function* () {
      for (const schema of [undefined, Who, Schema.Struct({ who: Slow })]) {
        const load = Effect.map(
          Effect.andThen(User, findName(1)),
          (name) => storage.getStore() && withGetter(() => name)
        )
        const query = queryOf(load, schema)
        assert.deepStrictEqual(yield* as("ann", query()), { who: "Ada" })
        assert.isTrue(yield* as("ann", isHit(query())))
      }
    })

    test("gives nobody what its schema has made for another caller", function* () {
      const [same, marked] = [SchemaGetter.passthrough(), SchemaGetter.transform(() => storage.getStore())]
      const byService = SchemaGetter.transformEffect(() => User)
      for (const getters of [
        { decode: marked, encode: same },
        { decode: same, encode: marked },
        { decode: SchemaGetter.transformEffect(Effect.succeed), encode: byService }
      ]) {
        const schema = Schema.String.pipe(Schema.decodeTo(Schema.String, getters))
        const query = queryOf(Effect.as(findName(1), "ann"), schema)
        assert.strictEqual(yield* as("ann", query()), "ann")
        assert.isFalse(yield* as("bob", isHit(query())))
      }
    })
  })
})
