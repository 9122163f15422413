/** A job that invalidates outside any namespace, in a process that no tenant has used. */
import { assert, describe, it } from "@effect/vitest"
import { Deferred, Effect, Exit, Fiber, Logger, Option, Schema, type Scope } from "effect"
import { GhostDB, type GhostDBService, Transactions } from "effect-ghostdb"
import * as TenantMarkers from "../../../src/cache/tags/TenantMarkers.ts"
import * as Service from "../../../src/core/backend/Service.ts"
import * as KeyVersion from "../../../src/core/ring/KeyVersion.ts"
import { inProcess } from "../../support/clusters.ts"
import { defectOf } from "../../support/exits.ts"

const options = { ttl: "1 hour", readTimeout: "1 minute" } as const
const usual = (more: { readonly transactional?: boolean } = {}) =>
  GhostDB.store("plan", Schema.String, { ...options, ...more })

type Store = ReturnType<typeof usual>
type Act = Effect.Effect<unknown, unknown, GhostDB>

const plain = (more: { readonly transactional?: boolean } = {}) =>
  GhostDB.forSchema(Schema.String, { ...options, prefix: "plan:", ...more }) as unknown as Store

const removals = Object.entries<(store: Store) => Act>({
  delete: (store) => store.delete("a"),
  deleteMany: (store) => store.deleteMany(["b", "a"]),
  invalidating: (store) => store.invalidating("a")(Effect.void),
  "removal in a transaction": (store) => Transactions.around(store.deleteMany(["b", "a"]))
})

const puts = Object.entries<(store: Store) => Act>({
  put: (store) => store.put("a", "own"),
  refresh: (store) => store.refresh("a", Effect.succeed("own"))
})

const of = (tenant: string) => GhostDB.withNamespace(tenant)
const refusal = "a tenant's written value of it may be an only copy"

/** `servers` starts servers, and gives the effect that connects a client. */
export const jobsContract = (
  servers: Effect.Effect<Effect.Effect<GhostDBService, unknown, Scope.Scope>, unknown, Scope.Scope>,
  { hasFences = true } = {}
) => {
  /** Each process has its own client, and its own object for the store. */
  const processes = Effect.fnUntraced(function* (make: () => Store) {
    const start = Effect.map(yield* servers, (client) => {
      const [run, store] = [inProcess(client), make()]
      const loadBy = (tenant: string, row: Effect.Effect<string>) => run(of(tenant)(store.getOrElse("a", row)))
      const load = (tenant: string, row: string) => loadBy(tenant, Effect.succeed(row))
      const evict = (...keys: Array<string>) => Service.backendOf(client).delete(keys)
      return { evict, load, loadBy, run, store }
    })
    return yield* Effect.all([start, start, start])
  })
  const test = (name: string, body: () => Effect.gen.Return<void, unknown, Scope.Scope>) =>
    it.effect(name, () => Effect.provide(Effect.scoped(Effect.gen(body)), Logger.layer([])))

  describe.each(Object.entries({ "a usual store": usual, "plain JSON": plain }))("%s", (_, make) => {
    for (const [name, write] of [...removals, ...puts]) {
      test(`a job's ${name} ends what tenants have loaded, also right after it has met none`, function* () {
        const [one, other, job] = yield* processes(make)
        yield* job.run(write(job.store))
        yield* Effect.all([one.load("acme", "old"), other.load("globex", "old")], { concurrency: 2 })
        yield* other.run(of("initech")(other.store.getOrElseMany(["a", "c"], (keys) => rows(keys, "old"))))
        const read = (row: string) => Effect.forEach(["acme", "globex", "initech"], (tenant) => one.load(tenant, row))
        assert.deepStrictEqual(yield* read("unused"), ["old", "old", "old"])
        yield* job.run(write(job.store))
        assert.deepStrictEqual(yield* read("new"), ["new", "new", "new"])
        assert.deepStrictEqual(yield* one.run(of("initech")(one.store.get("c"))), Option.some("old"))
      })

      test(`a job's ${name} ends the copies that tenants have put or refreshed`, function* () {
        const [one, , job] = yield* processes(() => make({ transactional: true }))
        yield* one.run(of("acme")(one.store.put("a", "old")))
        yield* one.run(of("globex")(one.store.refresh("a", Effect.succeed("old"))))
        const read = (row: string) => Effect.forEach(["acme", "globex"], (tenant) => one.load(tenant, row))
        assert.deepStrictEqual(yield* read("unused"), ["old", "old"])
        yield* job.run(write(job.store))
        assert.deepStrictEqual(yield* read("new"), ["new", "new"])
      })

      test(`a tenant's ${name} ends what was loaded outside, and no other tenant's entry`, function* () {
        const [one, other, guest] = yield* processes(() => make({ transactional: true }))
        const outside = (row: string) =>
          guest.run(GhostDB.withoutNamespace(guest.store.getOrElse("a", Effect.succeed(row))))
        yield* one.load("acme", "own")
        for (const row of hasFences ? ["first", "second"] : []) {
          assert.strictEqual(yield* outside(row), row)
          yield* other.run(of("globex")(write(other.store)))
        }
        yield* other.run(of("globex")(write(other.store)))
        assert.deepStrictEqual([yield* one.load("acme", "needless"), yield* outside("new")], ["own", "new"])
      })
    }

    for (const [name, write] of [...removals, ...puts]) {
      test(`a ${name} that is meant for no tenant ends outer entries, and no tenant's`, function* () {
        const [one, other] = yield* processes(make)
        const pages = GhostDB.store("page", Schema.String, { ...options, namespace: "common" })
        const page = (row: string) =>
          one.run(pages.getOrElse("a", Effect.as(GhostDB.withoutNamespace(one.store.get("a")), row)))
        const written = other.run(GhostDB.withoutNamespace(write(other.store)))
        yield* Effect.andThen(one.load("acme", "own"), written)
        for (const row of hasFences ? ["first", "second"] : []) {
          assert.deepStrictEqual([yield* page(row), yield* page("needless")], [row, row])
          yield* written
        }
        assert.strictEqual(yield* one.load("acme", "needless"), "own")
        yield* Effect.all([page("old"), page("old"), written])
        assert.strictEqual(yield* page("new"), "new")
      })
    }

    for (const form of ["its own first", "its own last", "both at once", "through others", "as its own"] as const) {
      // Plain JSON follows no inner key.
      if (form === "as its own" && make === plain) continue
      test(`a tenant's entry that reads a key outside too, ${form}, ends with the entry outside`, function* () {
        const [one, other] = yield* processes(() => make({ transactional: true }))
        const pages = GhostDB.store("page", Schema.String, options)
        const own = one.store.getOrElse("a", Effect.succeed("own"))
        const read = (row: string) => {
          const outside = GhostDB.withoutNamespace(one.store.getOrElse("a", Effect.succeed(row)))
          const parts = {
            "its own first": Effect.andThen(own, outside),
            "its own last": Effect.tap(outside, own),
            "both at once": Effect.zipWith(own, outside, (_, value) => value, { concurrent: true }),
            "through others": Effect.andThen(pages.getOrElse("own", own), pages.getOrElse("outside", outside)),
            "as its own": one.store.getOrElse("a", outside)
          }
          return one.run(of("acme")(pages.getOrElse("a", parts[form])))
        }
        const ends = [
          GhostDB.withoutNamespace(other.store.delete("a")),
          of("globex")(other.store.delete("a")),
          of("globex")(GhostDB.delete("plan:a"))
        ]
        for (const [at, end] of [...ends, Effect.void].entries()) {
          const row = `${at}`
          assert.deepStrictEqual([yield* read(row), yield* read(row)], [row, row])
          if (hasFences)
            assert.strictEqual(yield* one.run(of("acme")(Effect.map(pages.get("a"), Option.getOrNull))), row)
          yield* other.run(Effect.asVoid(end))
        }
      })
    }

    for (const [name, remove] of removals) {
      for (const transactional of [undefined, false]) {
        test(`a job's ${name} of a written value is refused, with transactional: ${transactional}`, function* () {
          const [one, , job] = yield* processes(() => make(transactional === false ? { transactional } : {}))
          yield* job.run(remove(job.store))
          yield* one.run(of("acme")(one.store.put("a", "cart")))
          for (let round = 0; round < 2; round++)
            assert.include(defectOf(yield* Effect.exit(job.run(remove(job.store)))), refusal)
          yield* job.run(Effect.all([job.store.delete("c"), GhostDB.withoutNamespace(remove(job.store))]))
          yield* job.run(job.store.put("a", "own"))
          assert.strictEqual(yield* one.load("acme", "empty"), "cart")
        })
      }
    }

    test("a refused invalidating does not run its write", function* () {
      const [one, , job] = yield* processes(make)
      yield* one.run(of("acme")(one.store.add("a", "lock")))
      const exit = yield* Effect.exit(job.run(job.store.invalidating("a")(Effect.die("ran"))))
      assert.include(defectOf(exit), refusal)
    })

    test("lost versions cost a load and no written value, whose next hit guards it again", function* () {
      const [one, other, job] = yield* processes(make)
      yield* Effect.all([one.load("acme", "old"), one.run(of("globex")(one.store.put("a", "cart")))])
      for (const reader of [other, other, one]) {
        yield* job.evict(KeyVersion.of("plan:a"), TenantMarkers.keyOf("plan:a"))
        assert.strictEqual(yield* reader.load("globex", "empty"), "cart")
        yield* reader.run(GhostDB.awaitIdle)
        assert.include(defectOf(yield* Effect.exit(job.run(job.store.delete("a")))), refusal)
      }
      assert.strictEqual(yield* one.load("acme", "new"), "new")
    })

    test("a value that a load has invented stays with transactional: false", function* () {
      const [one, , job] = yield* processes(() => make({ transactional: false }))
      yield* Effect.andThen(one.load("acme", "token"), one.run(GhostDB.awaitIdle))
      yield* job.evict(KeyVersion.of("plan:a"))
      assert.isTrue(Exit.hasDies(yield* Effect.exit(job.run(job.store.delete("a")))))
      assert.strictEqual(yield* one.load("acme", "other"), "token")
    })

    test("a removal during a tenant's first load ends it, also for a caller who joins it later", function* () {
      const [service, , job] = yield* processes(make)
      const [hasRead, hasWritten] = [yield* Deferred.make<void>(), yield* Deferred.make<void>()]
      const slow = Effect.andThen(Deferred.succeed(hasRead, undefined), Effect.as(Deferred.await(hasWritten), "old"))
      const first = yield* Effect.forkChild(service.loadBy("acme", slow))
      yield* Effect.andThen(Deferred.await(hasRead), job.run(job.store.delete("a")))
      const late = yield* Effect.forkChild(service.load("acme", "new"), { startImmediately: true })
      yield* Effect.andThen(Deferred.succeed(hasWritten, undefined), Fiber.join(first))
      assert.deepStrictEqual([yield* Fiber.join(late), yield* service.load("acme", "new")], ["new", "new"])
    })

    test("an add takes the place of an entry that a job has ended", function* () {
      const [one, , job] = yield* processes(make)
      const add = one.run(of("acme")(one.store.add("a", "added")))
      yield* one.load("acme", "old")
      yield* job.run(job.store.delete("a"))
      assert.deepStrictEqual([yield* add, yield* add], ["STORED", "NOT_STORED"])
      assert.strictEqual(yield* one.load("acme", "unused"), "added")
    })

    for (const [name, inner] of Object.entries<(store: Store) => Act>({
      "a get that finds nothing": (store) => store.get("a"),
      "a load": (store) => store.getOrElse("a", Effect.succeed("row")),
      "a batch": (store) => store.getOrElseMany(["b", "a"], (keys) => rows(keys, "row"))
    })) {
      test(`an outer entry of ${name} ends by a job, and outside by a tenant`, function* () {
        const [service, other, job] = yield* processes(() => make({ transactional: true }))
        const pages = GhostDB.store("page", Schema.String, { ...options, namespace: "optional" })
        const page = (row: string) => pages.getOrElse("a", Effect.as(inner(service.store), row))
        const ofAcme = (row: string) => service.run(of("acme")(page(row)))
        const outside = (row: string) => service.run(GhostDB.withoutNamespace(page(row)))
        yield* ofAcme("old")
        yield* other.run(of("globex")(other.store.delete("a")))
        assert.strictEqual(yield* ofAcme("needless"), "old")
        for (const row of hasFences ? ["first", "second"] : []) {
          assert.deepStrictEqual([yield* outside(row), yield* outside("needless")], [row, row])
          yield* other.run(of("globex")(other.store.delete("a")))
          assert.strictEqual(yield* ofAcme("needless"), "old")
        }
        yield* job.run(job.store.delete("a"))
        assert.strictEqual(yield* ofAcme("new"), "new")
        yield* Effect.all([outside("old"), outside("old"), other.run(of("globex")(other.store.delete("a")))])
        assert.strictEqual(yield* outside("new"), "new")
      })
    }
  })

  test("a job reaches any number of tenants, those of a cached function, and the outer entries of requests", function* () {
    const [service, , job] = yield* processes(usual)
    const tenants = Array.from({ length: hasFences ? 1100 : 20 }, (_, at) => `${at}`)
    const read = (row: string) => Effect.forEach(tenants, (tenant) => service.load(tenant, row), { concurrency: 20 })
    const memoized = (row: string) =>
      GhostDB.memoize("find", (_: string) => Effect.succeed(row), {
        ...options,
        args: Schema.String,
        schema: Schema.String
      })
    const find = (row: string) => service.run(of("acme")(memoized(row)("a")))
    const pages = GhostDB.store("page", Schema.String, options)
    const page = (row: string) =>
      service.run(of("acme")(pages.getOrElse("a", Effect.as(service.store.request("a"), row))))
    yield* Effect.all([read("old"), find("old"), page("old")])
    assert.strictEqual(yield* page("needless"), "old")
    yield* job.run(Effect.all([job.store.delete("a"), memoized("unused").delete("a")]))
    assert.deepStrictEqual(new Set([...(yield* read("new")), yield* find("new"), yield* page("new")]), new Set(["new"]))
  })

  test("a loaded entry that follows no version is loaded again", function* () {
    const [service] = yield* processes(usual)
    const optional = GhostDB.store("plan", Schema.String, { ...options, namespace: "optional" })
    yield* service.run(of("acme")(optional.getOrElse("a", Effect.succeed("unreachable"))))
    assert.deepStrictEqual(
      [yield* service.load("acme", "new"), yield* service.load("acme", "needless")],
      ["new", "new"]
    )
  })
}

const rows = (keys: Iterable<string>, row: string) => Effect.succeed(new Map(Array.from(keys, (key) => [key, row])))
