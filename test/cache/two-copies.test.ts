/**
 * Two copies of the package in one process, as in a workspace with two versions, or after a hot reload that keeps the client: they are
 * one to the client that they share.
 */
import { mkdtempSync, rmSync } from "node:fs"
import { join } from "node:path"
import { fileURLToPath, pathToFileURL } from "node:url"
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import { Context, Deferred, Effect, Exit, Layer, Option, Schema, Scope } from "effect"
import * as One from "effect-ghostdb"
import { build } from "esbuild"
import * as StatsReports from "../../src/cache/stats/StatsReports.ts"
import * as BeforeCommit from "../../src/cache/transactions/BeforeCommit.ts"
import { settle } from "../support/cache.ts"
import * as Series from "../support/Series.ts"
import * as TestClock from "../support/TestClock.ts"

const root = fileURLToPath(new URL("../..", import.meta.url))
const folder = mkdtempSync(join(root, "build", "copy-"))
let Two: typeof One

beforeAll(async () => {
  const outfile = join(folder, "index.js")
  await build({
    absWorkingDir: root,
    stdin: {
      contents: 'export * from "./src/index.ts"',
      resolveDir: root
    },
    bundle: true,
    format: "esm",
    platform: "node",
    packages: "external",
    outfile,
    // A bundler drops the import that is there for its error message alone, and says so.
    logLevel: "error"
  })
  Two = await import(pathToFileURL(outfile).href)
})
afterAll(() => rmSync(folder, { recursive: true }))

const storeOf = ({ GhostDB }: typeof One) =>
  GhostDB.forSchema(Schema.Number, { prefix: "n:", expiry: "exact", ttl: 10 })

describe.each(["the first copy's client", "the second copy's client"])("%s, with stores of the other", (name) => {
  const copies = () => (name.startsWith("the first") ? ([One, Two] as const) : ([Two, One] as const))
  const scene = <A, E>(f: (mine: typeof One, other: typeof One) => Effect.Effect<A, E, One.GhostDB>) =>
    Effect.suspend(() => {
      const [mine, other] = copies()
      return Effect.provide(f(mine, other), mine.GhostDBTest)
    })

  it.effect("an older load replaces no newer put, and brings back no deleted key", () =>
    scene((mine, other) =>
      Effect.gen(function* () {
        const load = storeOf(other)
        yield* load.getOrElse("a", Effect.as(storeOf(mine).put("a", 200), 100))
        expect(yield* load.get("a")).toEqual(Option.some(200))
        yield* load.getOrElse("b", Effect.as(mine.GhostDB.delete("n:b"), 100))
        expect(yield* load.get("b")).toEqual(Option.none())
        yield* load.getOrElseMany(["c", "d"], () =>
          Effect.as(mine.GhostDB.putMany([["n:c", 1]]), [
            ["c", 2],
            ["d", 2]
          ])
        )
        expect(yield* mine.GhostDB.get("n:c")).toEqual(Option.some(1))
      })
    )
  )

  it.effect("a load is refused after a write of another process", () =>
    Effect.gen(function* () {
      const [mine, other] = copies()
      const race = Effect.gen(function* () {
        const writer = yield* (yield* mine.TestCluster).client()
        const write = Effect.provideService(storeOf(mine).put("a", 200), mine.GhostDB, writer)
        yield* storeOf(other).getOrElse("a", Effect.as(write, 100))
        return yield* storeOf(other).get("a")
      })
      expect(yield* race.pipe(Effect.scoped, Effect.provide(mine.TestCluster.layer()))).toEqual(Option.some(200))
    })
  )

  it.effect("a load may look up its own key by the other copy", () =>
    scene((mine, other) =>
      Effect.gen(function* () {
        expect(yield* storeOf(mine).getOrElse("a", storeOf(other).getOrElse("a", Effect.succeed(1)))).toBe(1)
      })
    )
  )

  it.effect("the numbers of stores are those of both copies, and are reported once", () =>
    scene((mine, other) =>
      Effect.gen(function* () {
        const lookUps = Effect.forEach([mine, other], (copy) => storeOf(copy).getOrElse("a", Effect.succeed(1)))
        yield* Effect.provide(lookUps, Layer.merge(mine.Stats.layer(), other.Stats.layer()))
        const numbers = [{ store: "n", hits: 1, misses: 1 }]
        expect(yield* mine.GhostDB.storeStats).toMatchObject(numbers)
        expect(yield* Effect.flatMap(One.GhostDB, StatsReports.read)).toMatchObject([{ stores: numbers }])
      })
    )
  )

  it.effect("background work ends with the client", () =>
    Effect.gen(function* () {
      const [mine, other] = copies()
      const scope = yield* Scope.make()
      const client = yield* Layer.buildWithScope(mine.GhostDBTest, scope)
      const interrupted = yield* Deferred.make<void>()
      const hanging = Effect.onInterrupt(Effect.never, () => Deferred.succeed(interrupted, undefined))
      const store = storeOf(other)
      yield* Effect.gen(function* () {
        yield* store.put("a", 1)
        yield* TestClock.adjust("11 seconds")
        expect(yield* store.getOrElse("a", hanging, { staleFor: "1 minute" })).toBe(1)
        yield* settle
      }).pipe(Effect.provide(client))
      yield* Scope.close(scope, Exit.void)
      yield* Deferred.await(interrupted)
    })
  )
})

it.effect("a request that is too large is not sent over the other's transport", () =>
  Effect.gen(function* () {
    const { address } = yield* One.NodeServer.make()
    const client = One.Client.layer({ nodes: [address], maxRequestBytes: 100 })
    for (const transport of [Two.SocketTransport.layer, Two.FetchTransport.layer]) {
      const stored = One.GhostDB.put("a", "x".repeat(1000))
      expect(yield* Effect.provide(stored, Layer.provide(client, transport))).toBe("NOT_STORED")
    }
  })
)

it.effect("the durations of both copies' clients are one series", () =>
  Effect.gen(function* () {
    const countsAfterDeletes = Effect.gen(function* () {
      for (const copy of [One, Two]) yield* Effect.provide(copy.GhostDB.delete("a"), copy.GhostDBTest)
      return (yield* Series.all)
        .filter(
          ({ labels, name }) => name === "db.client.operation.duration" && labels["db.operation.name"] === "delete"
        )
        .map(({ count }) => count)
    })
    // Earlier releases, which other tests load into this process, have series of their own.
    const [before, after] = [yield* countsAfterDeletes, yield* countsAfterDeletes]
    expect(after.map((count, at) => count - before[at]!).filter((gain) => gain !== 0)).toEqual([2])
  })
)

it.effect("a clear that has reached no node holds for the other copy too", () =>
  Effect.gen(function* () {
    const cluster = yield* One.TestCluster
    const storeOf = ({ GhostDB }: typeof One) => GhostDB.store("a", Schema.String, { ttl: "1 hour", clearable: true })
    const [one, two] = [storeOf(One), storeOf(Two)]
    yield* one.put("a", "old")
    yield* Effect.forEach(cluster.nodes, cluster.stop)
    yield* Effect.flip(one.clear)
    yield* Effect.forEach(cluster.nodes, (node) => cluster.start(node, { keep: true }))
    yield* TestClock.adjust("1 minute")
    expect(yield* two.get("a")).toEqual(Option.none())
  }).pipe(Effect.provide(One.TestCluster.layer()))
)

describe("an SQL client that the other copy tracks", () => {
  const Client = Context.Service<One.Transactions.Transactional>("test/Client")
  const trackedBy = (copy: typeof One, client: One.Transactions.Transactional) =>
    Layer.build(copy.Transactions.track(Client)(Layer.succeed(Client, client)))

  it.effect("runs the steps before a commit, as those of the outbox", () =>
    Effect.gen(function* () {
      const client: One.Transactions.Transactional = { withTransaction: (body) => body }
      const ends: Array<boolean> = []
      yield* trackedBy(Two, client)
      yield* BeforeCommit.add(
        client,
        Effect.succeed((isCommitted) => Effect.sync(() => void ends.push(isCommitted)))
      )
      yield* client.withTransaction(Effect.void)
      expect(ends).toEqual([true])
    })
  )

  it.effect("is not tracked twice", () =>
    Effect.gen(function* () {
      const client: One.Transactions.Transactional = { withTransaction: (body) => body }
      yield* trackedBy(Two, client)
      const { withTransaction } = client
      yield* trackedBy(One, client)
      expect(client.withTransaction).toBe(withTransaction)
    })
  )

  it.effect("defers the removals of an effect that gets only the connection, as a batch of SqlResolver does", () =>
    Effect.gen(function* () {
      // A client has its transaction under a key of its own, which a reference names.
      const connection = Context.Service<object>("test/TransactionConnection")
      const current = Context.Service<object>("effect/sql/CurrentTransactionService")
      const services = Context.add(Context.make(connection, {}), current, connection)
      const client: One.Transactions.Transactional = { withTransaction: (body) => Effect.provide(body, services) }
      yield* trackedBy(Two, client)
      const store = yield* storeOf(One).bound
      const inBatch = Effect.promise(() => Effect.runPromise(Effect.provide(store.delete("a"), services)))
      // A reader outside the transaction caches the old row again.
      yield* client.withTransaction(Effect.andThen(inBatch, One.Transactions.outside(store.put("a", 1))))
      expect(yield* store.get("a")).toEqual(Option.none())
    }).pipe(Effect.provide(One.GhostDBTest))
  )
})
