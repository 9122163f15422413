/**
 * The entries of named stores and their automatic versions, on both editions. A version also depends on the installed
 * Effect, so the sources are compared with the code of a release, and not with recorded names.
 */
import { execFile } from "node:child_process"
import { copyFileSync, readFileSync } from "node:fs"
import { join } from "node:path"
import process from "node:process"
import { promisify } from "node:util"
import { build } from "esbuild"
import { describe, expect, it } from "vitest"
import { root } from "../support/compiler.ts"
import { bundleOf } from "../support/releasedCode.ts"
import { misread } from "./exchange.ts"
import { codeSince, type Release, sources } from "./releases.ts"
import { samples } from "./schemas-v3.ts"
import { withTranslated } from "./translated.ts"

const shared = ["exchange", "namedStores", "schemas"].map((name) => `test/released/${name}.ts`)

/** What is misread in each direction on Effect 4, which runs in a process of its own. */
const misreadOnV4 = (name: string): Promise<unknown> =>
  withTranslated(shared, async (folder) => {
    const [schemas, outfile, result] = [
      "test/released/schemas-v4.ts",
      join(folder, "main.mjs"),
      join(folder, "result.json")
    ]
    copyFileSync(join(root, schemas), join(folder, schemas))
    const contents = `
      import { writeFileSync } from "node:fs"
      import * as release from ${JSON.stringify(bundleOf(name, "package-v4.mjs"))}
      import * as sources from "./src/index.ts"
      import { misread } from "./test/released/exchange.ts"
      import { samples } from "./${schemas}"
      const names = [await misread(release, sources, samples), await misread(sources, release, samples)]
      writeFileSync(process.argv[2], JSON.stringify(names))`
    await build({
      stdin: { contents, resolveDir: folder },
      absWorkingDir: root,
      alias: { effect: "effect4" },
      outfile,
      bundle: true,
      format: "esm",
      platform: "node"
    })
    await promisify(execFile)(process.execPath, [outfile, result])
    return JSON.parse(readFileSync(result, "utf8"))
  })

describe.each(await codeSince("0.4.0-65f182a"))("$name and the sources", ({ name, release }) => {
  it("read each other's entries of many schemas on Effect 3", async () => {
    expect([await misread(release, sources, samples), await misread(sources, release, samples)]).toEqual([[], []])
  })

  it("read each other's entries of many schemas on Effect 4", async () => {
    expect(await misreadOnV4(name)).toEqual([[], []])
  })
})

it("another version is noticed for each schema", async () => {
  const store: Release["GhostDB"]["store"] = (name, schema, options) =>
    sources.GhostDB.store(name, schema, { ...options, version: "another" })
  const changed = { ...sources, GhostDB: Object.create(sources.GhostDB, { store: { value: store } }) }
  expect(await misread(sources, changed, samples)).toEqual(expect.arrayContaining(Object.keys(samples)))
})
