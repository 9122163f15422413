/** The package.json of the second package. */
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { editions } from "../editions.js"
import { root } from "./paths.js"

const main = JSON.parse(readFileSync(join(root, "package.json"), "utf8"))

/** The version that is installed in this project. */
const installed = (name: string): string =>
  JSON.parse(readFileSync(join(root, "node_modules", name, "package.json"), "utf8")).version

/** The version of Effect that the sources are compiled against and tested with. */
const effect: string = main.devDependencies.effect4.replace("npm:effect@", "")

/** The packages for the build and the tests. Those that do not depend on Effect have the main line's versions. */
const dependencies: Readonly<Record<string, string>> = {
  effect,
  "@effect/platform-node": effect,
  // The driver has no version 4.1.0, and its later ones ask for a later Effect.
  "@effect/sql-pg": "4.0.6",
  ...Object.fromEntries(
    ["@types/node", "@typescript/native-preview", "esbuild", "fast-check", "tsx", "typescript", "vitest"].map(
      (name) => [name, installed(name)]
    )
  ),
  // What `npm install ioredis` gives beside Effect 4.
  ioredis: installed("ioredis6")
}

/** The main line's version. */
const mainVersion: string = main.version

/** The major version is one above the main line's; the rest is the same, because both are built from the same sources. */
const [major = 0, ...rest] = mainVersion.split(".")

/**
 * The edition has the main line's subpaths, and the files that `entries.ts` writes for it. Each is also exported under
 * `/v4`, so that the guide holds for this package too.
 */
const exports = Object.entries<string | { readonly types: string }>(main.exports)
  .filter(([name]) => !name.startsWith("./v4"))
  .flatMap(([name, target]): ReadonlyArray<readonly [string, unknown]> => {
    if (typeof target === "string") return [[name, target]]
    const file = `${editions.alone.fileOf(name.slice(1))}.js`
    const files = {
      types: target.types,
      module: `./dist/${file}`,
      node: `./dist/node/${editions.alone.nodeFileOf(name.slice(1))}.js`,
      default: `./dist/${file}`
    }
    return [name, `./v4${name.slice(1)}`].map((subpath) => [subpath, files])
  })

/** The main line's package.json with the peers of Effect 4. */
export const manifest = {
  ...main,
  version: [Number(major) + 1, ...rest].join("."),
  bin: { ghostdb: "./dist/cli/main.js" },
  exports: Object.fromEntries(exports),
  // No repository has the translated sources, so this package does.
  files: ["dist", "src", "!src/build", "examples", "CHANGELOG.md"],
  typedocOptions: undefined,
  scripts: { test: "vitest run" },
  peerDependencies: {
    effect: `^${effect}`,
    ioredis: main.peerDependencies.ioredis
  },
  peerDependenciesMeta: { ioredis: { optional: true } },
  devDependencies: dependencies,
  // The undici of @effect/platform-node 4 needs Node.js 22. This affects only the tests, not those who install the package.
  overrides: { undici: installed("undici") }
}
