/** A resolver without `Resolver.forCallers` that reads a store, in each way to run a program and to write a resolver. */
import {
  Context,
  Deferred,
  Effect,
  Exit,
  Fiber,
  Layer,
  ManagedRuntime,
  Option,
  Request,
  RequestResolver,
  Scheduler,
  Schema
} from "effect"
import { TestClock } from "effect/testing"
import { GhostDB, GhostDBTest, Resolver } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { describe, expect, it } from "vitest"

class NameOf extends Request.TaggedClass("NameOf")<{ readonly id: string; readonly tenant: string }, string> {}
class Captured extends Context.Service<Captured, Context.Context<never>>()("Captured") {}
class Pool extends Context.Service<Pool, string>()("Pool") {}

const names = GhostDB.store("name", Schema.String, { ttl: "1 hour", tags: (_, id) => [`user:${id}`] })
const pages = GhostDB.store("page", Schema.String, { ttl: "1 hour" })
const counters = GhostDB.store("counter", Schema.String, { ttl: "1 hour", tags: ["counters"], clearable: true })
const users = Outbox.table("users", { id: "integer" })

type Run = <A, E>(program: Effect.Effect<A, E, GhostDB>) => Promise<A>

const runs: Record<string, Run> = {
  "the default runtime": (program) => Effect.runPromise(Effect.provide(program, GhostDBTest)),
  TestClock: (program) =>
    Effect.runPromise(Effect.provide(program, Layer.provideMerge(GhostDBTest, TestClock.layer()))),
  "a scheduler of the user's": (program) =>
    Effect.runPromise(Effect.provide(program, GhostDBTest), { scheduler: new Scheduler.MixedScheduler() }),
  "the context of a ManagedRuntime's layer": async (program) => {
    await using runtime = ManagedRuntime.make(Layer.merge(GhostDBTest, Layer.effect(Captured, Effect.context<never>())))
    return await runtime.runPromise(Effect.flatMap(Captured, (context) => Effect.provideContext(program, context)))
  }
}

const around: Record<string, (read: Effect.Effect<string>) => Effect.Effect<string>> = {
  directly: (read) => read,
  "in a scope": Effect.scoped,
  "with a service": Effect.provideService(Pool, "replica"),
  "in a detached fork": (read) => Effect.flatMap(Effect.forkDetach(read), Fiber.join),
  "from a promise": (read) =>
    Effect.contextWith((context: Context.Context<never>) =>
      Effect.promise(() => Promise.resolve().then(() => Effect.runPromiseWith(context)(read)))
    )
}

/**
 * A resolver whose batches have `size` requests. A batch begins inside the step of the caller that fills it, or else
 * after its delay.
 */
const resolverOf = (size: number, isFilled: boolean, answer: (request: NameOf) => Effect.Effect<string>) => {
  let asked = 0
  const isComplete = Effect.repeat(Effect.yieldNow, { until: () => asked % size === 0 })
  const plain = RequestResolver.make<NameOf>((entries) => {
    expect(entries).toHaveLength(size)
    const complete = (entry: (typeof entries)[0]) =>
      Effect.flatMap(answer(entry.request), (name) => Request.succeed(entry, name))
    return Effect.forEach(entries, complete, { discard: true })
  })
  const resolver = isFilled
    ? RequestResolver.batchN(RequestResolver.setDelayEffect(plain, Effect.never), size)
    : RequestResolver.setDelayEffect(plain, isComplete)
  return (id: string, tenant = "nobody") =>
    Effect.suspend(() => {
      asked++
      return Effect.request(new NameOf({ id, tenant }), resolver)
    })
}

const together = { concurrency: "unbounded" } as const

const forms = Object.entries(around).flatMap(([how, wrap]) =>
  [false, true].map((isFilled) => ({ how, wrap, isFilled }))
)

describe.each(Object.entries(runs))("with %s", (_, run) => {
  describe.each(forms)("a resolver that reads $how (filled: $isFilled)", ({ isFilled, wrap }) => {
    it.each(["nobody", "initech"])("gives no caller another tenant's entry, if %s is the first", (first) =>
      run(
        Effect.gen(function* () {
          const cache = yield* names.bound
          const ask = resolverOf(2, isFilled, ({ id, tenant }) => wrap(cache.getOrElse(id, Effect.succeed(tenant))))
          const askAs = (tenant: string) =>
            tenant === "nobody" ? ask("7") : GhostDB.withNamespace(tenant)(ask("7", tenant))
          for (const second of ["acme", "globex", "nobody"]) {
            expect(yield* Effect.forEach([first, second], askAs, together)).toEqual([first, second])
          }
        })
      )
    )

    it.each(["nobody", "initech"])("changes nobody's counter while it serves a tenant, if %s is the first", (first) =>
      run(
        Effect.gen(function* () {
          const cache = yield* counters.bound
          const as = (tenant: string) =>
            tenant === "nobody" ? GhostDB.withoutNamespace : GhostDB.withNamespace(tenant)
          const tenants = ["nobody", "acme", "globex"]
          for (const tenant of tenants) yield* as(tenant)(cache.put("7", "41"))
          for (const write of [cache.put("7", "1"), cache.delete("7"), cache.expireTags(["counters"]), cache.clear]) {
            const ask = resolverOf(2, isFilled, () => wrap(Effect.as(Effect.orDie<unknown, unknown, never>(write), "")))
            const asks = [first === "nobody" ? ask("7") : as(first)(ask("7")), as("acme")(ask("7"))]
            const exits = yield* Effect.forEach(asks, Effect.exit, together)
            expect(exits.map(String)).toEqual(asks.map(() => expect.stringContaining("Resolver.forCallers")))
          }
          for (const tenant of tenants) expect(yield* as(tenant)(cache.get("7"))).toEqual(Option.some("41"))
        })
      )
    )

    it.each(["a load", "a caller outside loads"])("gives its tags to each load, if %s is the first", (first) =>
      run(
        Effect.gen(function* () {
          let row = "Ann"
          const [cache, find] = [yield* names.bound, Effect.sync(() => row)]
          const ask = resolverOf(3, isFilled, ({ id }) => wrap(cache.getOrElse(id, find)))
          const page = (id: string) => pages.getOrElse(id, ask("7"))
          yield* Effect.all([first === "a load" ? page("0") : ask("7"), page("1"), page("2")], together)
          const read = Effect.forEach(["1", "2"], (id) => pages.getOrElse(id, find))
          row = "Bea"
          expect(yield* read).toEqual(["Ann", "Ann"])
          yield* GhostDB.expireTags(["user:7"])
          expect(yield* read).toEqual(["Bea", "Bea"])
        })
      )
    )
  })

  it("a resolver that has missed a counter for a tenant's sake does not write it after answering that tenant", () =>
    run(
      Effect.gen(function* () {
        const cache = yield* counters.bound
        yield* cache.put("7", "41")
        const written = yield* Deferred.make<Exit.Exit<unknown, unknown>>()
        const counting = RequestResolver.make<NameOf>(
          Effect.fnUntraced(function* (entries) {
            const count = Option.getOrElse(yield* Effect.orDie(cache.get("7")), () => "0")
            for (const entry of entries) yield* Request.succeed(entry, count)
            yield* Deferred.succeed(written, yield* Effect.exit(cache.put("7", `${Number(count) + 1}`)))
          })
        )
        // A service that the delay provides to itself is taken away again before the batch runs.
        const delay = Effect.provideService(Effect.yieldNow, Pool, "delay")
        const resolver = RequestResolver.setDelayEffect(counting, delay)
        const ask = Effect.request(new NameOf({ id: "7", tenant: "" }), resolver)
        yield* Effect.all([ask, GhostDB.withNamespace("acme")(ask)], together)
        expect(Exit.hasDies(yield* Deferred.await(written))).toBe(true)
        expect(yield* cache.get("7")).toEqual(Option.some("41"))
      })
    ))

  it("dependsOn in a resolver reaches each load", () =>
    run(
      Effect.gen(function* () {
        const ask = resolverOf(3, true, ({ id }) => Effect.as(GhostDB.dependsOn([`user:${id}`]), "Ann"))
        yield* Effect.all([ask("7"), pages.getOrElse("1", ask("7")), pages.getOrElse("2", ask("7"))], together)
        expect((yield* pages.getSomes(["1", "2"])).size).toBe(2)
        yield* GhostDB.expireTags(["user:7"])
        expect((yield* pages.getSomes(["1", "2"])).size).toBe(0)
      })
    ))

  it("Outbox.reads in a resolver reaches each load, so none is stored while no outbox watches the table", () =>
    run(
      Effect.gen(function* () {
        const ask = resolverOf(3, false, () => Effect.as(Outbox.reads(users.all), "Ann"))
        yield* Effect.all([ask("7"), pages.getOrElse("1", ask("7")), pages.getOrElse("2", ask("7"))], together)
        expect((yield* pages.getSomes(["1", "2"])).size).toBe(0)
      })
    ))

  const idle = RequestResolver.setDelayEffect(
    RequestResolver.make<NameOf>(() => Effect.void),
    Effect.never
  )

  it.each<[string, Effect.Effect<unknown>]>([
    ["a promise", Effect.promise(() => new Promise(() => {}))],
    ["a batch of its own", Effect.request(new NameOf({ id: "1", tenant: "" }), idle)],
    ["a resolver with forCallers", Effect.request(new NameOf({ id: "1", tenant: "" }), Resolver.forCallers(idle))]
  ])("a tenant's load that waits for %s costs no other caller a hit", (_, wait) =>
    run(
      Effect.gen(function* () {
        let isWaiting = false
        const load = Effect.suspend(() => {
          isWaiting = true
          return Effect.as(wait, "")
        })
        yield* names.put("7", "Ann")
        yield* Effect.forkChild(GhostDB.withNamespace("acme")(pages.getOrElse("1", load)))
        yield* Effect.repeat(Effect.yieldNow, { until: () => isWaiting })
        expect(yield* names.getOrElse("7", Effect.succeed("loaded"))).toBe("Ann")
      })
    )
  )

  it("a tenant in another caller's batch costs ordinary callers no read and no write", () =>
    run(
      Effect.gen(function* () {
        const ask = Effect.request(new NameOf({ id: "1", tenant: "" }), idle)
        yield* counters.put("7", "41")
        for (const asking of [ask, GhostDB.withNamespace("acme")(ask)])
          yield* Effect.forkChild(asking, { startImmediately: true })
        const count = Effect.flatMap(counters.get("7"), (old) =>
          counters.put("7", `${Number(Option.getOrThrow(old)) + 1}`)
        )
        yield* Effect.andThen(count, Effect.flatMap(Effect.forkDetach(count), Fiber.join))
        expect(yield* counters.get("7")).toEqual(Option.some("43"))
      })
    ))

  it("a load that waits for no resolver gets no tags from one", () =>
    run(
      Effect.gen(function* () {
        const { promise, resolve } = Promise.withResolvers<string>()
        const cache = yield* names.bound
        const ask = resolverOf(1, false, ({ id }) => cache.getOrElse(id, Effect.succeed("Ann")))
        const asking = Effect.map(pages.getOrElse("1", ask("7")), resolve)
        const waiting = Effect.promise(() => promise)
        yield* Effect.all([pages.getOrElse("other", waiting), asking], together)
        yield* GhostDB.expireTags(["user:7"])
        expect([...(yield* pages.getSomes(["1", "other"])).keys()]).toEqual(["other"])
      })
    ))
})
