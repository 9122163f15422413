/** A tracer's own reads of its storage cost no hits, and a load that asks it for the user is served to no other. */
// @ts-nocheck: These tests call several drivers by their shapes.
import { AsyncLocalStorage } from "node:async_hooks"
import { assert, describe, it, layer } from "@effect/vitest"
import { Context, Effect, Exit, Logger, Request, RequestResolver, Tracer } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import * as Services from "../../../src/pgcache/read/Services.ts"
import { SharedKeys } from "../../../src/pgcache/read/SharedKeys.ts"
import { isInstalled } from "../../support/postgres.ts"
import { bare, inWorld, isHit } from "../bare.ts"
import { drivers, promised, secondPool } from "../libraries.ts"
import { findName, serverLayer, users } from "../support.ts"
import { inFile, make, packages } from "./tracers.ts"

const names = Object.keys(packages)

/** Runs an effect in a new request of a user. */
const as = (tracer, user, effect) =>
  Effect.flatMap(Effect.context(), (context) =>
    Effect.promise(() => tracer.request(user, () => Effect.runPromiseWith(context)(effect)))
  )

const hitsOf = (tracer, users, read) => Effect.forEach(users, (user) => as(tracer, user, isHit(read)))

const batched = (find) => {
  const resolver = RequestResolver.make((entries) =>
    Effect.forEach(entries, (entry) => Effect.map(find(), (name) => entry.completeUnsafe(Exit.succeed(name))))
  )
  return () => Effect.request(Request.of()({}), resolver)
}

it("processes compare OpenTelemetry's context by its baggage", () => {
  // The first such storage of a process has the name, and files share their process.
  const storage = Services.storageOf(Services.ofOpenTelemetry) ?? new AsyncLocalStorage()
  const digestOf = (user) => {
    const getValue = () => ({ getAllEntries: () => [["user", { value: user }]] })
    const keyOf = () => new SharedKeys(Context.empty()).of([Services.nameOfStorage(storage)], Context.empty())
    return storage.run({ getValue, setValue() {}, deleteValue() {} }, keyOf).digest
  }
  const [first, again, other] = ["1", "1", "2"].map(digestOf)
  assert.deepStrictEqual([typeof first, again === first, other === first], ["string", true, false])
})

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a query under a tracer", (it) => {
    it.effect.each(names)("has hits for all users, wherever %s reads its own storage", (name) =>
      inWorld(function* () {
        const tracer = make(name, false)
        const inDriver = inFile("/app/node_modules/pg/lib/client.js", (f) => void f())
        const reads = {
          "a channel": tracer.publish,
          "a patched driver": () => inDriver(tracer.patch(() => {})),
          "a span of the program's": () => tracer.startSpan(() => {})
        }
        for (const [where, read] of Object.entries(reads)) {
          const find = () => Effect.andThen(Effect.sync(read), findName(1))
          for (const query of [bare(find), bare(batched(find))]) {
            // A warm-up has no store, by which the storage could be known.
            assert.strictEqual(yield* query(), "Ada")
            assert.deepStrictEqual(yield* hitsOf(tracer, ["1", "2"], query()), [true, true], where)
          }
        }
      })()
    )

    it.effect.each(names)("has hits for each user, if %s is part of a bundle", (name) =>
      inWorld(function* () {
        const tracer = make(name, true)
        const read = bare(() => Effect.andThen(Effect.sync(tracer.publish), findName(1)))()
        const hits = yield* hitsOf(tracer, [undefined, undefined, "1", "1", "2"], read)
        assert.deepStrictEqual(hits, [false, true, false, true, false])
      })()
    )

    const forms = names.flatMap((name) => [[name, false] as const, [name, true] as const])

    it.effect.each(forms)("gives nobody the result of another user of %s", ([name, isBundled]) =>
      inWorld(function* () {
        const tracer = make(name, isBundled)
        const inLibrary = inFile("/app/node_modules/@sentry/node/node_modules/tenants/index.js", (f) => [f()][0])
        for (const [way, userOf] of Object.entries(tracer.ways)) {
          const asks = [
            Effect.sync(userOf),
            Effect.sync(() => tracer.startSpan(() => userOf())),
            Effect.sync(() => inLibrary(userOf))
          ]
          for (const ask of asks) {
            const inner = bare(() => Effect.flatMap(ask, (user) => findName(Number(user ?? 3))))
            for (const query of [inner, bare(() => inner())]) {
              const all = [undefined, "1", "2", "1"].map((user) => as(tracer, user, query()))
              const found = [yield* Effect.all(all, { concurrency: 4 }), yield* Effect.all(all)]
              assert.strictEqual(found.join(), "Cy,Ada,Bob,Ada,Cy,Ada,Bob,Ada", way)
            }
            // Sentry's scopes lead to the whole request.
            assert.strictEqual(yield* as(tracer, "1", isHit(inner())), isBundled || name !== "@sentry/core", way)
          }
        }
      })()
    )

    it.effect("tells the program's reads from those of Effect's tracer around them", () =>
      inWorld(function* () {
        const tracer = make("@opentelemetry/api", false)
        const around = (primitive, fiber) => primitive["~effect/Effect/evaluate"](fiber)
        const context = (primitive, fiber) => tracer.startSpan(() => around(primitive, fiber))
        const traced = (query) => Effect.withTracer(query(), Tracer.make({ ...Tracer.nativeTracer, context }))
        assert.deepStrictEqual(yield* hitsOf(tracer, ["1", "2"], traced(bare(() => findName(1)))), [false, true])
        const own = traced(bare(() => Effect.suspend(() => findName(Number(tracer.ways.getBaggage())))))
        assert.deepStrictEqual([yield* as(tracer, "1", own), yield* as(tracer, "2", own)], ["Ada", "Bob"])
      })()
    )

    it.effect("has hits on a pool that a tracer has patched, unless the program's own patch asks for the user", () =>
      Effect.gen(function* () {
        const [raw, tracer] = [yield* drivers.pg, make("dd-trace", false)]
        raw.connect = tracer.patch(raw.connect)
        const pool = PgCache.driver(raw)
        const find = () => promised(async () => (await pool.query("select name from users where id = 1")).rows[0].name)
        const program = Effect.gen(function* () {
          assert.deepStrictEqual(yield* hitsOf(tracer, ["1", "2"], bare(find)()), [false, true])
          const { connect } = raw
          raw.connect = (...parts) => {
            tracer.ways.getBaggageItem()
            return connect.apply(raw, parts)
          }
          assert.deepStrictEqual(yield* hitsOf(tracer, ["1", "2", "1"], bare(find)()), [false, false, true])
        })
        yield* Effect.provide(program, PgCache.layer([users], { driver: yield* secondPool(raw) }))
      }).pipe(Effect.scoped, Effect.provide(Logger.layer([])))
    )
  })
})
