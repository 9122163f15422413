/**
 * A read that stores nothing leaves nothing that lasts, and takes nothing from the entries that others store. The
 * columns are the ways to read, and each row tries every way in which a load can get a tag.
 */
import { describe } from "@effect/vitest"
import { Effect, Fiber, Option, Schema } from "effect"
import { GhostDB, TestCluster, Transactions } from "effect-ghostdb"
import { inProcess } from "../../support/clusters.ts"
import { pass } from "../../support/logged.ts"
import { failure, type Options, type Reader, readers, storing } from "./readers.ts"
import { elsewhere, heldUp, inA, inject, start } from "./scenes.ts"
import { table, without } from "./table.ts"

const rule = table(readers, TestCluster.layer({ nodes: 1, client: { maxRequestBytes: 10_000 } }))

type Row = Effect.Effect<string, unknown, GhostDB>
const minute = 60_000
const gone = Effect.fail("gone")
const byKey: Options = { tags: (_, id) => [`user:${id}`] }

/** How many keys the node holds after so many minutes. */
const heldAfter = (minutes: number) =>
  Effect.gen(function* () {
    yield* pass(minutes * minute)
    return Option.getOrThrow(yield* GhostDB.nodeSize((yield* TestCluster).nodes[0]!))
  })

const parts = GhostDB.store("part", Schema.String, { ttl: "1 day", clearable: true, tags: (_, id) => [`user:${id}`] })
const common = GhostDB.store("common", Schema.String, { ttl: "1 day", namespace: "common" })
const declared = (row: Row) => Effect.andThen(GhostDB.dependsOn(["user:1"]), row)

/** The other ways that store are built on these. */
const unlike = ["getOrElse", "getOrElseMany", "Resolver.cached", "refresh"] as const

const sources: Record<string, readonly [Options, (reader: Reader, row: Row) => Row]> = {
  "a tag of the key": [byKey, ({ read }, row) => read(row)],
  "a listed tag": [{ tags: ["user:1"] }, ({ read }, row) => read(row)],
  "a tenant's tag": [byKey, ({ read }, row) => inA(read(row))],
  "a tag under a lock": [{ ...byKey, lock: true }, ({ read }, row) => read(row)],
  dependsOn: [{}, ({ read }, row) => read(declared(row))],
  "the tags of an inner row that is missing": [
    {},
    ({ read }, row) => read(Effect.andThen(Effect.ignore(parts.getOrElse("1", gone)), row))
  ],
  "the tags of a common value in a transaction": [
    {},
    ({ read }, row) => read(Transactions.around(common.getOrElse("1", declared(row))))
  ]
}

for (const [source, [options, readOf]] of Object.entries(sources)) {
  const ways = source === "a tag of the key" ? storing : unlike
  describe(`with ${source}`, () => {
    for (const [what, row] of Object.entries<Row>({
      fails: gone,
      "is too large": Effect.succeed("x".repeat(20_000))
    })) {
      rule(`nothing stays if the row ${what}, twice`, { ways, gives: 0 }, (way) =>
        Effect.gen(function* () {
          const read = readOf(yield* way(options), row)
          yield* Effect.all([read, pass(1000), read])
          return yield* heldAfter(11)
        })
      )
    }

    rule("a stored value is served for its whole TTL", { ways, gives: "Ann" }, (way) =>
      Effect.gen(function* () {
        const reader = yield* way(options)
        yield* Effect.all([readOf(reader, Effect.succeed("Ann")), pass(59 * minute)])
        return yield* readOf({ ...reader, read: reader.fill }, Effect.succeed("loaded again"))
      })
    )
  })
}

const direct = without(storing, "Resolver.cached", "Resolver.cached in a service", "Resolver.forCallers")

rule("nothing stays if the caller hangs up during the load", { ways: direct, gives: 0 }, (way) =>
  Effect.gen(function* () {
    const { read } = yield* way(byKey)
    yield* Fiber.interrupt((yield* heldUp(read)).fiber)
    return yield* heldAfter(11)
  })
)

rule("nor if it hangs up at any other moment", { ways: without(unlike, "Resolver.cached"), gives: 0 }, (way) =>
  Effect.gen(function* () {
    const { readAll } = yield* way(byKey)
    yield* inject({ latency: "10 millis" })
    for (let millis = 5; millis < 50; millis += 10) {
      const fiber = yield* start(readAll({ [millis]: Effect.never }))
      yield* Effect.all([pass(millis), start(Effect.andThen(Fiber.interrupt(fiber), Fiber.await(fiber))), pass(200)])
    }
    yield* Effect.flatMap(TestCluster, ({ heal }) => heal())
    return yield* heldAfter(11)
  })
)

rule("nor if the load fails after a long time", { ways: storing, gives: 0 }, (way) =>
  Effect.gen(function* () {
    const { read } = yield* way(byKey)
    yield* Effect.all([start(read(Effect.delay(gone, "50 seconds"))), pass(minute)])
    return yield* heldAfter(11)
  })
)

rule("nor if its process ends at once", { ways: storing, gives: 0 }, (way) =>
  Effect.andThen(elsewhere(Effect.flatMap(way(byKey), ({ read }) => read(gone))), heldAfter(11))
)

rule("a cached failure leaves no more than its own TTL needs", { ways: storing, gives: 0 }, (way) =>
  Effect.gen(function* () {
    yield* (yield* way({ ...byKey, failure })).read(gone)
    return yield* heldAfter(11)
  })
)

rule("nor does a short-lived page that has inherited the tag of the missing row", { ways: unlike, gives: 0 }, (way) =>
  Effect.gen(function* () {
    const pages = GhostDB.store("page", Schema.String, { ttl: "1 minute" })
    yield* pages.getOrElse("1", (yield* way(byKey)).read(gone))
    return yield* heldAfter(11)
  })
)

describe("a version that a load has made in vain still serves an entry", () => {
  // The entry needs less time than the version was made for, so only the shortening could end it.
  const others = GhostDB.store("other", Schema.String, { ttl: "1 hour", tags: ["user:1"] })

  for (const isElsewhere of [false, true]) {
    for (const order of ["before", "while", "after"] as const) {
      const title = `that ${isElsewhere ? "another" : "its own"} process stores ${order} the load fails`
      rule(title, { ways: unlike, gives: Option.some("old") }, (way) =>
        Effect.gen(function* () {
          const { read } = yield* way({ tags: ["user:1"] })
          const maker = yield* heldUp((row) => read(Effect.andThen(row, gone)))
          const process = isElsewhere ? yield* (yield* TestCluster).client() : yield* GhostDB
          const user = yield* heldUp((row) => inProcess(process)(others.getOrElse("1", row)))
          const [first, second] = order === "before" ? [user, maker] : [maker, user]
          yield* Effect.all([first.finish, order === "while" ? Effect.void : pass(1000), second.finish])
          return yield* Effect.andThen(pass(59 * minute), others.get("1"))
        })
      )
    }
  }
})

rule(
  "a load that takes longer than the shortest life of a version is a hit",
  { ways: ["getOrElse"], gives: "old" },
  (way) =>
    Effect.gen(function* () {
      const { cached, read } = yield* way(byKey)
      const { finish } = yield* heldUp(read)
      return yield* Effect.andThen(Effect.all([pass(20 * minute), finish]), cached)
    })
)
