/** The two editions of the package, as programs use them. */
import { deepStrictEqual } from "node:assert/strict"
import { readFileSync } from "node:fs"
import { relative } from "node:path"
import type { Plugin } from "esbuild"
import { rewrite } from "../../../src/build/effect4/codemod/Rewrite.js"
import * as Surface from "../../../src/build/effect4/codemod/Surface.js"
import { effect4, root } from "../../../src/build/effect4/paths.js"
import { importingV4 } from "../../../src/build/imports.js"

/** The major version of Effect. */
export type Edition = 3 | 4

export const editions: ReadonlyArray<Edition> = [3, 4]

const surface = Surface.ofEffect(effect4)

/** A program for Effect 3, as one for the edition. */
export const translated = (edition: Edition, file: string, code: string): string => {
  if (edition === 3) return code
  const { problems, text } = rewrite(file, code, surface)
  deepStrictEqual(problems, [])
  return importingV4(text)
}

/** Translates the TypeScript of a bundle. */
export const translating = (edition: Edition): Plugin => ({
  name: "translating",
  setup: ({ onLoad }) =>
    onLoad({ filter: /\.ts$/ }, ({ path }) => ({
      // The codemod would give a file of the suite the suite's helpers.
      contents: translated(edition, relative(root, path).replace(/^test/, "lab"), readFileSync(path, "utf8")),
      loader: "ts"
    }))
})
