/** An invalidation that cannot reach the other side of a tenant's border is retried. */
import { assert, describe, it } from "@effect/vitest"
import { Effect, Fiber, Layer, Logger, Option, Result, Schema } from "effect"
import { GhostDB, TestCluster } from "effect-ghostdb"
import type { Backend, Results } from "../../../src/core/backend/Backend.ts"
import { aroundWrites } from "../../../src/core/backend/Middleware.ts"
import * as ReservedKeys from "../../../src/core/backend/ReservedKeys.ts"
import * as Service from "../../../src/core/backend/Service.ts"
import { NoMoreServers } from "../../../src/core/model/GhostDBError.ts"
import * as KeyVersion from "../../../src/core/ring/KeyVersion.ts"
import * as Ring from "../../../src/core/ring/Ring.ts"
import { inProcess } from "../../support/clusters.ts"
import * as TestClock from "../../support/TestClock.ts"

const make = (more: { readonly transactional?: boolean } = {}) =>
  GhostDB.store("plan", Schema.String, { ttl: "1 hour", tags: () => ["t"], clearable: true, ...more })

type Store = ReturnType<typeof make>
type Act = Effect.Effect<unknown, unknown, GhostDB>

const inAcme = GhostDB.withNamespace("acme")
const load = (store: Store, row: string) => store.getOrElse("a", Effect.succeed(row))
const outage = Result.fail(new NoMoreServers({ failures: [] }))

/** Runs a command whose failover may need some time. */
const inTime = <A, E>(command: Effect.Effect<A, E>) =>
  Effect.flatMap(Effect.forkChild(command), (fiber) => Effect.andThen(TestClock.adjust("3 seconds"), Fiber.join(fiber)))

/** Two processes. The writer's commands fail for the keys that are `down`. */
const scene = Effect.gen(function* () {
  const nodes = yield* Effect.flatMap(Layer.build(TestCluster.layer()), (built) => Effect.provide(TestCluster, built))
  const apart = Effect.map(nodes.client(), (client) => {
    const backend = Service.backendOf(client)
    Object.assign(backend.context, { isInProcess: false, cluster: undefined })
    return backend
  })
  const down = new Set<string>()
  const unless = <A>(keys: ReadonlyArray<string>, command: Results<A>): Results<A> =>
    Effect.suspend(() => (keys.some((key) => down.has(key)) ? Effect.succeed(keys.map(() => outage)) : command))
  const backend = yield* apart
  const cutOff: Backend = {
    ...backend,
    getMany: (keys, options) => unless(keys, backend.getMany(keys, options)),
    ...aroundWrites(backend, (targets, options, write) =>
      unless(
        targets.map(({ key }) => key),
        Effect.suspend(() => write(options))
      )
    )
  }
  const ownerOf = (key: string) => Ring.owner(backend.context.nodes!.state.current.ring, key)!
  const [writer, reader] = [inProcess(Service.make(cutOff)), inProcess(Service.make(yield* apart))]
  /** Lets some retries fail, ends the outage, and lets the next retry run. */
  const recover = <E>(end: Effect.Effect<unknown, E> = Effect.sync(() => down.clear())) =>
    Effect.all([TestClock.adjust("1 second"), end, TestClock.adjust("1 minute"), writer(GhostDB.awaitIdle)])
  return { down, nodes, ownerOf, reader, recover, writer }
})

const test = (name: string, body: (given: Effect.Success<typeof scene>) => Effect.gen.Return<void, unknown>) =>
  it.effect(name, () => Effect.provide(Effect.flatMap(scene, Effect.fnUntraced(body)), Logger.layer([])))

const puts = Object.entries<(store: Store) => Act>({
  put: (store) => store.put("a", "own"),
  putMany: (store) => store.putMany([["a", "own"]]),
  refresh: (store) => store.refresh("a", Effect.succeed("own")),
  "a removal and an add": (store) => Effect.andThen(store.invalidating("a")(Effect.void), store.add("a", "own"))
})

for (const options of [{}, { transactional: false }, { transactional: true }]) {
  describe(`with the options ${JSON.stringify(options)}`, () => {
    for (const [name, put] of puts) {
      test(`${name} of a tenant ends the entry outside later, and keeps its own value`, function* (given) {
        const [{ down, reader, recover, writer }, store] = [given, make(options)]
        yield* reader(load(store, "old"))
        down.add("plan:a")
        yield* writer(inAcme(put(store)))
        assert.deepStrictEqual(yield* writer(inAcme(store.get("a"))), Option.some("own"))
        yield* recover()
        assert.deepStrictEqual(
          yield* reader(Effect.all([GhostDB.withoutNamespace(load(store, "new")), inAcme(load(store, ""))])),
          ["new", "own"]
        )
      })

      // Outside any namespace, a `refresh` stores nothing. With `transactional: false`, the tenant's value is written.
      if (name === "refresh" || options.transactional === false) continue
      test(`${name} outside ends a tenant's entry that is out of reach`, function* ({ down, reader, writer }) {
        yield* reader(inAcme(load(make(options), "old")))
        down.add(ReservedKeys.inNamespace("acme", "plan:a"))
        const store = make(options)
        yield* writer(put(store))
        const found = yield* reader(Effect.all([inAcme(load(store, "new")), load(store, "")]))
        assert.deepStrictEqual(found, ["new", "own"])
      })
    }
  })
}

test("the retry neither hides nor ends a written value on the other side", function* (given) {
  const [{ down, reader, recover, writer }, store] = [given, make()]
  yield* reader(store.put("a", "cart"))
  down.add("plan:a")
  yield* writer(inAcme(store.put("a", "own")))
  down.clear()
  assert.strictEqual(yield* writer(load(store, "row")), "cart")
  yield* recover()
  assert.strictEqual(yield* reader(load(store, "row")), "cart")
})

test("the writer does not read the loaded entry outside before the retry", function* ({ down, writer }) {
  const store = make()
  yield* writer(load(store, "old"))
  down.add("plan:a")
  yield* writer(inAcme(store.put("a", "own")))
  down.clear()
  assert.strictEqual(yield* writer(load(store, "new")), "new")
})

test("a tenant's entry that could not open a key's version outside does not outlast that key", function* (given) {
  const [{ down, reader, writer }, store] = [given, make({ transactional: true })]
  const pages = GhostDB.store("page", Schema.String, { ttl: "1 hour" })
  const page = (meanwhile: Effect.Effect<unknown>) => {
    const parts = load(store, "own").pipe(
      Effect.andThen(meanwhile),
      Effect.andThen(GhostDB.withoutNamespace(load(store, "new")))
    )
    return inAcme(pages.getOrElse("a", parts))
  }
  yield* reader(GhostDB.withoutNamespace(store.put("a", "old")))
  // The tenant's own load leaves the version closed.
  assert.strictEqual(yield* writer(page(Effect.sync(() => down.add(KeyVersion.of("plan:a"))))), "old")
  down.clear()
  yield* reader(GhostDB.withoutNamespace(store.delete("a")))
  assert.strictEqual(yield* reader(page(Effect.void)), "new")
})

test("a removal on a fallback node ends the tenants' entries, also once the key's node is back", function* (given) {
  const [{ nodes, ownerOf, reader, recover, writer }, store] = [given, make()]
  const names = Array.from({ length: 20 }, (_, at) => `tenant${at}`)
  const [one, other] = names.filter((name) => ownerOf(ReservedKeys.inNamespace(name, "plan:a")) !== ownerOf("plan:a"))
  const read = (tenant: string | undefined, row: string) => reader(GhostDB.withNamespace(load(make(), row), tenant!))
  yield* Effect.all([read(one, "old"), read(other, "old")])
  yield* nodes.stop(ownerOf("plan:a"))
  yield* inTime(writer(store.delete("a")))
  assert.strictEqual(yield* inTime(read(one, "new")), "new")
  yield* recover(nodes.start(ownerOf("plan:a"), { keep: true }))
  assert.strictEqual(yield* inTime(read(other, "new")), "new")
})

const expiries: ReadonlyArray<readonly [string, string, (store: Store) => Act]> = [
  ["expireTags", ReservedKeys.tag("t"), (store) => store.expireTags(["t"])],
  ["invalidatingTags", ReservedKeys.tag("t"), (store) => store.invalidatingTags(["t"])(Effect.void)],
  ["clear", ReservedKeys.prefix("plan:"), (store) => store.clear]
]

for (const [name, version, expire] of expiries) {
  for (const trouble of ["is out of reach", "has failed over"]) {
    test(`a tenant's ${name} ends what was loaded outside, if the version ${trouble}`, function* (given) {
      const [{ down, nodes, ownerOf, reader, recover, writer }, store] = [given, make()]
      const owner = ownerOf(version)
      const ids = Array.from({ length: 20 }, (_, at) => `${at}`)
      const [loaded, written] = ids.filter((id) => ownerOf(`plan:${id}`) !== owner) as [string, string]
      const read = (row: string) => Effect.forEach([loaded, written], (id) => store.getOrElse(id, Effect.succeed(row)))
      yield* reader(Effect.andThen(store.put(written, "cart"), read("old")))
      if (trouble === "is out of reach") down.add(version)
      else yield* nodes.stop(owner)
      yield* inTime(writer(Effect.exit(inAcme(expire(store)))))
      yield* recover(trouble === "is out of reach" ? undefined : nodes.start(owner, { keep: true }))
      assert.deepStrictEqual(yield* reader(read("new")), ["new", "cart"])
    })
  }
}

describe("while the node of the key outside has failed over", () => {
  const writes = [...puts.slice(0, 2), ["delete", (store: Store) => store.delete("a")] as const]
  for (const [name, write] of writes) {
    for (const isWritten of [true, false]) {
      test(`a tenant's ${name} ${isWritten ? "spares the written" : "ends the loaded"} value there`, function* (given) {
        const [{ nodes, ownerOf, reader, recover, writer }, store] = [given, make()]
        yield* reader(isWritten ? store.put("a", "old") : load(store, "old"))
        yield* nodes.stop(ownerOf("plan:a"))
        yield* inTime(writer(inAcme(write(store))))
        yield* recover(nodes.start(ownerOf("plan:a"), { keep: true }))
        assert.deepStrictEqual(yield* inTime(reader(store.get("a"))), isWritten ? Option.some("old") : Option.none())
      })
    }
  }
})
