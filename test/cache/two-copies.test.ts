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
import { settle } from "../support/cache.js"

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
