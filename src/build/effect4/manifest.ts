/** The package.json of the package for Effect 4 only, which `npm run build:effect4` writes to `dist-effect4`. */
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { editions } from "../editions.js"
import { root } from "./paths.js"

const main = JSON.parse(readFileSync(join(root, "package.json"), "utf8"))

/** The version of a package in this project's `node_modules`. */
const installed = (name: string): string =>
  JSON.parse(readFileSync(join(root, "node_modules", name, "package.json"), "utf8")).version

/** The version of Effect that the sources are compiled against and tested with. */
const effect: string = main.devDependencies.effect4.replace("npm:effect@", "")

/**
 * The packages for the build and the tests. Those that do not depend on Effect have the versions that are installed in
 * this project.
 */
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

/** The version in this project's own package.json. */
const mainVersion: string = main.version

/**
 * The parts of the version. The package for Effect 4 gets a major version that is one higher, and keeps the other
 * parts, because both packages are built from the same sources.
 */
const [major = 0, ...rest] = mainVersion.split(".")

/**
 * The `exports` of the package for Effect 4: the subpaths of this project's package.json, which point to the files that
 * `entries.ts` writes. Each is also exported under `/v4`, so that the guide's imports work with this package too.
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

/** This project's package.json, adapted to a package that has Effect 4 as its peer dependency. */
export const manifest = {
  ...main,
  version: [Number(major) + 1, ...rest].join("."),
  bin: { ghostdb: "./dist/cli/main.js" },
  exports: Object.fromEntries(exports),
  // The package includes `src`, because the translated sources are in no repository.
  files: ["dist", "src", "!src/build", "examples", "CHANGELOG.md"],
  typedocOptions: undefined,
  scripts: { test: "vitest run" },
  peerDependencies: {
    effect: `^${effect}`,
    ioredis: main.peerDependencies.ioredis
  },
  peerDependenciesMeta: { ioredis: { optional: true } },
  devDependencies: dependencies,
  // This project's undici replaces that of @effect/platform-node 4, which needs Node.js 22. The override affects only
  // the tests, not those who install the package.
  overrides: { undici: installed("undici") }
}
