/** Two copies of the package in one process, as after a hot reload, are one to the layer that they share. */
import { mkdtempSync, rmSync } from "node:fs"
import { join } from "node:path"
import { fileURLToPath, pathToFileURL } from "node:url"
import { assert, describe, layer } from "@effect/vitest"
import { Effect } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import { build } from "esbuild"
import { isInstalled } from "../support/postgres.ts"
import { inLayer, ofUser } from "./queries.ts"
import { isolated, names, run, serverLayer, users } from "./support.ts"

const root = fileURLToPath(new URL("../..", import.meta.url))

const copy = Effect.promise(async (): Promise<typeof PgCache> => {
  const folder = mkdtempSync(join(root, "build", "copy-"))
  const [entryPoints, outfile] = [[join(root, "src/pgcache/PgCache.ts")], join(folder, "PgCache.js")]
  await build({ entryPoints, outfile, bundle: true, format: "esm", packages: "external", logLevel: "error" })
  return import(pathToFileURL(outfile).href).finally(() => rmSync(folder, { recursive: true }))
})

describe.skipIf(!isInstalled)("with PostgreSQL", () => {
  layer(serverLayer, { excludeTestServices: true })("a query of another copy", (it) => {
    it.effect("inherits the rows of a query inside it", () =>
      inLayer(() =>
        Effect.gen(function* () {
          const reads = () => [users.where({ id: 0 })] as const
          const outer = (yield* copy).query("outer", names().nameOf, { ...ofUser, reads })
          yield* Effect.andThen(outer(1), outer(1))
          assert.include(yield* PgCache.stats, { hits: 1 })
          yield* run("update users set name = 'Ann' where id = 1")
          assert.strictEqual(yield* outer(1), "Ann")
        })
      ).pipe(isolated)
    )
  })
})
