/** The package's entry points, and what importing the platform-neutral ones loads. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { afterAll, assert, beforeAll, describe, it } from "@effect/vitest"
import * as module from "effect-ghostdb/GhostDB"
import { build } from "esbuild"
import manifest from "../package.json" with { type: "json" }
import { buildModules } from "../src/build/library.ts"
import { entries, neutral, sourceOf } from "./support/entries.ts"

const root = join(import.meta.dirname, "..")

const graphOf = async (sources: ReadonlyArray<string>) => {
  const { metafile } = await build({
    absWorkingDir: root,
    entryPoints: [...sources],
    bundle: true,
    format: "esm",
    platform: "node",
    packages: "external",
    outdir: "unused",
    write: false,
    metafile: true
  })
  return metafile.inputs
}

/** The modules that some sources load, and the names of the packages that they import. */
const loadedBy = async (sources: ReadonlyArray<string>) => {
  const graph = await graphOf(sources)
  return {
    modules: Object.keys(graph),
    packages: Object.values(graph).flatMap(({ imports }) =>
      imports.filter(({ external }) => external).map(({ path }) => path)
    )
  }
}

describe("the package's exports", () => {
  it("are a list of modules: any other file is private", () => {
    const subpaths = `CacheNode Client ClientMetrics FetchTransport Gateway GhostDB GhostDBConfig GhostDBError GhostDBLive
      GhostDBMemory GhostDBOff GhostDBTest HttpClientTransport Invalidations KeyValueStore Monitor NearCache NodeServer
      NodesFile Outbox Persistence PgCache Probe RaftGroup RateLimiter Redis Resolver Ring RingPlan SocketTransport
      Transactions Transport`
    assert.sameMembers(
      entries.map(({ name }) => name),
      [".", ...subpaths.split(/\s+/).map((name) => `./${name}`)]
    )
  })
})

describe("the main entry point", () => {
  it("does not wait for modules of Node.js that load others for each of their exports", async () => {
    const main = "src/index.ts"
    const graph = await graphOf([main])
    const loaded = new Set([main])
    for (const name of loaded) {
      for (const { kind, path } of graph[name]?.imports ?? []) if (kind === "import-statement") loaded.add(path)
    }
    assert.isTrue(loaded.has("node:net"))
    // An import reads all exports: `WebSocket` of the first two loads a client, and `stdin` of the last opens it.
    for (const slow of ["node:http", "node:https", "node:process"]) assert.isFalse(loaded.has(slow), slow)
  })
})

describe("the platform-neutral entry points", () => {
  it("load no module of Node.js", async () => {
    const { modules, packages } = await loadedBy(neutral.map(sourceOf))
    assert.include(modules, sourceOf("Client"))
    assert.include(packages, "effect/Effect")
    assert.deepStrictEqual(
      packages.filter((name) => /^node:|platform-node/.test(name)),
      []
    )
  })
})

/** The package's separate modules, as the build writes them for bundlers. */
const built = mkdtempSync(join(tmpdir(), "ghostdb-modules-"))

beforeAll(async () => {
  await buildModules(built, { declarations: false })
  writeFileSync(join(built, "package.json"), JSON.stringify({ type: "module", sideEffects: manifest.sideEffects }))
})

afterAll(() => rmSync(built, { recursive: true }))

/** The built modules that contribute code to a program's bundle. */
const bundledBy = async (program: string) => {
  const { metafile } = await build({
    absWorkingDir: built,
    stdin: { contents: program, resolveDir: built },
    bundle: true,
    format: "esm",
    platform: "node",
    external: ["effect"],
    write: false,
    metafile: true
  })
  return Object.values(metafile.outputs).flatMap(({ inputs }) =>
    Object.entries(inputs).flatMap(([name, { bytesInOutput }]) => (bytesInOutput > 0 ? [name] : []))
  )
}

describe.each(["Outbox", "PgCache"])("the module %s", (entry) => {
  it("needs no package but Effect and the user's driver, and no module of Node.js", async () => {
    const { packages } = await loadedBy([sourceOf(entry)])
    assert.include(packages, "effect/Effect")
    assert.deepStrictEqual(
      packages.filter((name) => !name.startsWith("effect/")).sort(),
      // The layer imports one of these only to copy a client of it.
      entry === "PgCache" ? ["@effect/sql-pg/PgClient", "postgres"] : []
    )
  })
})

describe("the module PgCache", () => {
  it("adds neither the outbox nor a client to a bundle", async () => {
    const bundled = await bundledBy(`import * as PgCache from "./entry/PgCache.js"
      const todos = PgCache.table("todos")
      console.log(PgCache.layer([todos]), PgCache.migration([todos]), PgCache.query)`)
    assert.include(bundled, "pgcache/log/Log.js")
    assert.deepStrictEqual(
      bundled.filter((name) => /^(outbox|client|redis|server)\//.test(name)),
      []
    )
  })
})

describe("the module of the service", () => {
  it("has a function for each static of the tag", () => {
    const ofEveryClass = Object.getOwnPropertyNames(class {})
    const statics = Object.getOwnPropertyNames(module.GhostDB).filter((name) => !ofEveryClass.includes(name))
    assert.includeMembers(statics, ["get", "delete", "forSchema", "topology"])
    assert.sameMembers(
      statics,
      Object.keys(module).filter((name) => !["GhostDB", "tag"].includes(name))
    )
    assert.strictEqual(module.tag.key, module.GhostDB.key)
  })

  it("adds to a bundle only what is used, and no unused policy", async () => {
    const programWith = (effect: string) => `import * as GhostDB from "./entry/GhostDB.js"
      import { GhostDBLive } from "./index.js"
      import * as Effect from "effect/Effect"
      Effect.runFork(Effect.provide(${effect}, GhostDBLive("gdb.conf")))`
    const policiesIn = (modules: ReadonlyArray<string>) =>
      modules.filter((name) => /^(cache|near|outbox|pgcache|tables)\//.test(name))
    const bundled = await bundledBy(programWith(`GhostDB.get("key")`))
    assert.include(bundled, "GhostDB.js")
    assert.deepStrictEqual(policiesIn(bundled), [])
    assert.isNotEmpty(policiesIn(await bundledBy(programWith(`GhostDB.forSchema(schema, { prefix: "" }).get("key")`))))
    assert.deepStrictEqual(
      bundled.filter((name) => /^(server|adapters|cli)\/|HttpClientTransport|FetchTransport|GhostDBTest/.test(name)),
      []
    )
  })
})
