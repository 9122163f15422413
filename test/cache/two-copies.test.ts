/**
 * Two copies of the package in one process, as in a workspace with two versions, or after a hot reload that keeps the client: they are
 * one to the client that they share.
 */
import { mkdtempSync, rmSync } from "node:fs"
import { join } from "node:path"
import { fileURLToPath, pathToFileURL } from "node:url"
import { afterAll, beforeAll, describe, expect, it } from "@effect/vitest"
import { Deferred, Effect, Exit, Layer, Option, Schema, Scope, TestClock } from "effect"
import * as One from "effect-ghostdb"
import { build } from "esbuild"
import { all, settle } from "../support/cache.js"

const root = fileURLToPath(new URL("../..", import.meta.url))
const folder = mkdtempSync(join(root, "build", "copy-"))
let Two: typeof One

beforeAll(async () => {
  const outfile = join(folder, "index.js")
  await build({
    absWorkingDir: root,
    entryPoints: ["src/index.ts"],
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

  it.effect("callers share one run", () =>
    scene((mine, other) =>
      Effect.gen(function* () {
        let runs = 0
        const load = Effect.zipRight(
          settle,
          Effect.sync(() => ++runs)
        )
        const lookups = [mine, other, mine].map((copy) => storeOf(copy).getOrElse("a", load))
        expect(yield* Effect.all(lookups, all)).toEqual([1, 1, 1])
      })
    )
  )

  it.effect("a load may look up its own key by the other copy", () =>
    scene((mine, other) =>
      Effect.gen(function* () {
        expect(yield* storeOf(mine).getOrElse("a", storeOf(other).getOrElse("a", Effect.succeed(1)))).toBe(1)
      })
    )
  )

  it.effect("the door has what its version promises", () =>
    scene((mine, other) =>
      Effect.gen(function* () {
        for (const copy of [mine, other]) yield* storeOf(copy).getOrElse("a", Effect.succeed(1))
        const db = yield* mine.GhostDB
        const { shared, ...own } = Reflect.get(db, Symbol.for("effect-ghostdb/Door/1"))
        expect(own).toEqual({ failsOpen: false, isNear: false })
        expect(shared.guests).toHaveLength(2)
        expect(Object.keys(shared)).toEqual(
          expect.arrayContaining([
            "scope",
            "deadline",
            "isolatesCallers",
            "isTraced",
            "registry",
            "listeners",
            "fences"
          ])
        )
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

it.effect("a service written by hand has one state, too", () =>
  Effect.gen(function* () {
    const { topology, ...db } = yield* One.GhostDB
    const mock: One.GhostDBService = { ...db, topology }
    for (const id of Object.getOwnPropertySymbols(mock)) Reflect.deleteProperty(mock, id)
    let runs = 0
    const load = Effect.zipRight(
      settle,
      Effect.sync(() => ++runs)
    )
    const lookups = [One, Two].map((copy) => storeOf(copy).getOrElse("a", load))
    expect(yield* Effect.provideService(Effect.all(lookups, all), One.GhostDB, mock)).toEqual([1, 1])
  }).pipe(Effect.provide(One.GhostDBTest))
)

it.scoped("a request that is too large is not sent over the other's transport", () =>
  Effect.gen(function* () {
    const { address } = yield* One.NodeServer.make()
    const client = One.Client.layer({ nodes: [address], maxRequestBytes: 100 })
    for (const transport of [Two.SocketTransport.layer, Two.FetchTransport.layer]) {
      const stored = One.GhostDB.put("a", "x".repeat(1000))
      expect(yield* Effect.provide(stored, Layer.provide(client, transport))).toBe("NOT_STORED")
    }
  })
)
