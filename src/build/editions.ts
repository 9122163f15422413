/** Where the build writes each edition, and which entry points an edition has. */
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { root, target } from "./effect4/paths.js"

export interface Edition {
  /** The major version of Effect. */
  readonly effect: 3 | 4
  /** The folder of the files that package.json exports. */
  readonly folder: string
  /** The folder of the compiled modules and their declarations. */
  readonly modules: string
  /** The file of a subpath such as `/Redis`, without its extension. Its path is a message: `entries.ts` says why. */
  readonly fileOf: (subpath: string) => string
  /** The same in the folder `node`. This path has blanks, so that the error of Node.js ends with a sentence. */
  readonly nodeFileOf: (subpath: string) => string
  /** What the compiler says to a program that imports one of these subpaths beside the other version of Effect. */
  readonly remedy: (subpaths: ReadonlyArray<string>) => string
}

const importing = (effect: number, name: string) => (subpaths: ReadonlyArray<string>) =>
  `With Effect ${effect}, import ${subpaths.map((subpath) => `'${name}${subpath}'`).join(" or ")}`

/** `alone` is the package of `npm run build:effect4`, for programs that import the Effect 4 edition without `/v4`. */
export const editions: Readonly<Record<"root" | "v4" | "alone", Edition>> = {
  root: {
    effect: 3,
    folder: join(root, "dist"),
    modules: join(root, "dist"),
    fileOf: (subpath) => `with-effect-4-import/effect-ghostdb/v4${subpath}`,
    nodeFileOf: (subpath) => `With Effect 4, import effect-ghostdb/v4${subpath}`,
    remedy: importing(4, "effect-ghostdb/v4")
  },
  v4: {
    effect: 4,
    folder: join(root, "dist", "v4"),
    modules: join(root, "dist", "v4", "lib"),
    fileOf: (subpath) => `with-effect-3-import/effect-ghostdb${subpath}`,
    nodeFileOf: (subpath) => `With Effect 3, import effect-ghostdb${subpath}`,
    remedy: importing(3, "effect-ghostdb")
  },
  alone: {
    effect: 4,
    folder: join(target, "dist"),
    modules: join(target, "dist"),
    fileOf: (subpath) => `install-effect@4${subpath || "/index"}`,
    nodeFileOf: (subpath) => `This package needs Effect 4${subpath || "/index"}`,
    remedy: () => "This package needs Effect 4"
  }
}

const { exports }: { readonly exports: Readonly<Record<string, string | { readonly types: string }>> } = JSON.parse(
  readFileSync(join(root, "package.json"), "utf8")
)

/** The entry points, the main one first. Its subpath is empty. `module` is a path in `modules`, without its extension. */
export const entryPoints = Object.entries(exports).flatMap(([name, files]) =>
  typeof files === "string" || name.startsWith("./v4")
    ? []
    : [{ subpath: name.slice(1), module: files.types.replace(/^\.\/dist\/(.*)\.d\.ts$/, "$1") }]
)
