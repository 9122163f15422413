/**
 * The editions of the library, which are its builds for Effect 3 and for Effect 4: where each is written, and which
 * entry points it has.
 */
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { root, target } from "./effect4/paths.js"

export interface Edition {
  /** The major version of Effect. */
  readonly effect: 3 | 4
  /** The oldest version of that Effect which the edition supports. */
  readonly oldest: string
  /** The folder of the files that package.json exports. */
  readonly folder: string
  /** The folder of the compiled modules and their declarations. */
  readonly modules: string
  /**
   * The entry file of a subpath such as `/Redis`, without its extension. The path reads as advice, because the runtime
   * prints it in its error if the wrong version of Effect is installed. `entries.ts` has the details.
   */
  readonly fileOf: (subpath: string) => string
  /**
   * Like `fileOf`, for the bundled entry file in the folder `node`. The error of Node.js shows no line of that file, so
   * this path also names the oldest Effect 4.
   */
  readonly nodeFileOf: (subpath: string) => string
  /** What the compiler says to a program that imports one of these subpaths beside the other version of Effect. */
  readonly remedy: (subpaths: ReadonlyArray<string>) => string
}

const oldest = { 3: "3.17.1", 4: "4.1" }

// A prerelease of Effect 4 fails with both editions. Each advice names the version, or it would only lead to the other.
const needs4 = `Needs Effect ${oldest[4]} or later`
const with4 = `With Effect ${oldest[4]} or later, import`
const with3 = `${needs4}. With Effect 3, import`
const oldest4 = `effect-${oldest[4]}-or-later`

const importing = (advice: string, name: string) => (subpaths: ReadonlyArray<string>) =>
  `${advice} ${subpaths.map((subpath) => `'${name}${subpath}'`).join(" or ")}`

/**
 * The builds of the library. `root` is for Effect 3, and `v4` is `effect-ghostdb/v4` in the same package. `alone` is
 * the separate package of `npm run build:effect4`, for programs that import the Effect 4 edition without `/v4`.
 */
export const editions: Readonly<Record<"root" | "v4" | "alone", Edition>> = {
  root: {
    effect: 3,
    oldest: oldest[3],
    folder: join(root, "dist"),
    modules: join(root, "dist"),
    fileOf: (subpath) => `with-effect-4-import/effect-ghostdb/v4${subpath}`,
    nodeFileOf: (subpath) => `with-${oldest4}-import/effect-ghostdb/v4${subpath}`,
    remedy: importing(with4, "effect-ghostdb/v4")
  },
  v4: {
    effect: 4,
    oldest: oldest[4],
    folder: join(root, "dist", "v4"),
    modules: join(root, "dist", "v4", "lib"),
    fileOf: (subpath) => `with-effect-3-import/effect-ghostdb${subpath}`,
    nodeFileOf: (subpath) => `needs-${oldest4}/with-effect-3-import/effect-ghostdb${subpath}`,
    remedy: importing(with3, "effect-ghostdb")
  },
  alone: {
    effect: 4,
    oldest: oldest[4],
    folder: join(target, "dist"),
    modules: join(target, "dist"),
    fileOf: (subpath) => `install-effect@4${subpath || "/index"}`,
    nodeFileOf: (subpath) => `needs-${oldest4}${subpath || "/index"}`,
    remedy: () => needs4
  }
}

const { exports }: { readonly exports: Readonly<Record<string, string | { readonly types: string }>> } = JSON.parse(
  readFileSync(join(root, "package.json"), "utf8")
)

/**
 * The entry points that package.json exports, except those under `/v4`. The main one comes first, and has an empty
 * `subpath`. `module` is a path in an edition's `modules` folder, without its extension.
 */
export const entryPoints = Object.entries(exports).flatMap(([name, files]) =>
  typeof files === "string" || name.startsWith("./v4")
    ? []
    : [{ subpath: name.slice(1), module: files.types.replace(/^\.\/dist\/(.*)\.d\.ts$/, "$1") }]
)
