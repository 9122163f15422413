/** Follows the guide's recipe for Jest. The command and the configuration are the page's own text. */
import { match, ok } from "node:assert/strict"
import { copyFileSync, readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import process from "node:process"
import * as support from "./support.ts"

/** The test also loads a subpath with a peer, and a module that the package imports only when it is needed. */
const test = `import { Effect, Schema } from "effect"
import { GhostDB, GhostDBLive, GhostDBTest } from "effect-ghostdb"
import * as Redis from "effect-ghostdb/Redis"

const prices = GhostDB.store("price", Schema.Number, { ttl: "1 hour" })

test("a price is cached", async () => {
  const read = Effect.andThen(prices.put("tea", 100), prices.getOrElse("tea", Effect.succeed(120)))
  const price: number = await Effect.runPromise(Effect.provide(read, GhostDBTest))
  expect(price).toBe(100)
  expect(await Effect.runPromise(Effect.provide(GhostDB.ping, GhostDBLive("gdb.conf")))).toHaveLength(3)
  expect(Redis.layer).toBeDefined()
}, 300_000)
`

/** Adds Jest and a test to a project that has the package, `ioredis`, and a `gdb.conf` of three running nodes. */
export const setUp = async (folder: string): Promise<void> => {
  const page = readFileSync(join(support.root, "examples/guide/errors.md"), "utf8")
  const [, install] = /^### `Must use import.*?^```sh\n(.*?)^```$/ms.exec(page) ?? []
  ok(install !== undefined, "the guide lacks the recipe for Jest")
  await support.succeed("sh", ["-c", install], folder)
  const recipes = join(folder, "node_modules/effect-ghostdb/examples/recipes")
  copyFileSync(join(recipes, "jest.config.json"), join(folder, "jest.config.json"))
  writeFileSync(join(folder, "prices.test.ts"), test)
}

/** Runs the test in a project of each type of module. */
export const run = async (folder: string): Promise<string> => {
  for (const type of ["commonjs", "module"]) {
    await support.succeed("npm", ["pkg", "set", `type=${type}`], folder)
    const { stderr } = await support.run(
      process.execPath,
      ["node_modules/jest/bin/jest.js", "--cacheDirectory", ".cache"],
      folder
    )
    match(stderr, /Tests: +1 passed, 1 total/)
  }
  return `passes (Jest ${support.versionOf(folder, "jest")})`
}
