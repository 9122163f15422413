/**
 * Writes the files that package.json exports for one edition: `node src/build/entries.mjs [root | v4 | alone]`.
 *
 * Each file first imports a module that only its version of Effect has. Beside the other version the runtime's error
 * names the importing file, whose path says what to import instead. No code could say it, since none runs before all
 * imports are resolved. The import is the entry's own, since runtimes resolve what a file itself imports first.
 *
 * Bundlers and most runtimes get the modules as they are, and load or keep what a program uses. Node.js needs a
 * millisecond for each of 200 modules, which a function that starts cold would wait for. It gets those of the main
 * entry point as one file, in the folder `node`.
 */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs"
import { dirname, relative, resolve } from "node:path"
import process from "node:process"
import { fileURLToPath } from "node:url"
import { build } from "esbuild"

/** `nameOf` gives the file of a subpath such as `/Redis`, without its extension. */
const editions = {
  root: {
    folder: "dist",
    modules: ".",
    telltale: "effect/Either",
    nameOf: (subpath) => `with-effect-4-import/effect-ghostdb/v4${subpath}`
  },
  v4: {
    folder: "dist/v4",
    modules: "lib",
    telltale: "effect/Result",
    nameOf: (subpath) => `with-effect-3-import/effect-ghostdb${subpath}`
  },
  alone: {
    folder: "dist-effect4/dist",
    modules: ".",
    telltale: "effect/Result",
    nameOf: (subpath) => `install-effect@4${subpath || "/index"}`
  }
}

const edition = editions[process.argv[2] ?? "root"]
const root = fileURLToPath(new URL("../../", import.meta.url))
const pathOf = (...names) => resolve(root, edition.folder, ...names)
const { exports } = JSON.parse(readFileSync(resolve(root, "package.json"), "utf8"))

const write = (file, text) => {
  mkdirSync(dirname(file), { recursive: true })
  writeFileSync(file, text)
}

const moduleOf = ({ types }) => pathOf(edition.modules, types.replace(/^\.\/dist\/(.*)\.d\.ts$/, "$1.js"))

const firstImport = `import "${edition.telltale}"\n`
const entries = Object.entries(exports).flatMap(([name, target]) =>
  typeof target === "string" || name.startsWith("./v4")
    ? []
    : [{ in: moduleOf(target), out: edition.nameOf(name.slice(1)) }]
)

for (const entry of entries) {
  const file = pathOf(entry.out)
  const all = `export * from "${relative(dirname(file), entry.in).replaceAll("\\", "/")}"\n`
  write(`${file}.js`, `${firstImport}${all}`)
  // The subpaths of this edition are one pattern in package.json, so their declarations must have their names.
  if (edition === editions.v4) write(`${file}.d.ts`, all)
}

// The files in `src/entry` import this one, and so an unbuilt package fails with its name.
if (edition === editions.root)
  write(pathOf("package-is-not-built/install-its-git-branch-named-built.js"), "export {}\n")

const main = moduleOf(exports["."])

await build({
  entryPoints: entries,
  outdir: pathOf("node"),
  chunkNames: "shared-[hash]",
  bundle: true,
  splitting: true,
  packages: "external",
  format: "esm",
  platform: "node",
  target: "node20",
  banner: { js: firstImport.trim() },
  sourcemap: true,
  sourcesContent: false,
  logLevel: "warning",
  plugins: [
    {
      name: "one-file",
      setup({ onLoad, onResolve }) {
        // Each entry point, and each module that is loaded when it is needed, needs the main one. So they share one
        // file, and not one for each set of them.
        onResolve({ filter: /./ }, ({ kind, path, resolveDir }) =>
          kind === "entry-point" || (kind === "dynamic-import" && path.startsWith("."))
            ? { path: resolve(resolveDir, path), namespace: "entry" }
            : path === main
              ? { path, sideEffects: true }
              : undefined
        )
        onLoad({ filter: /./, namespace: "entry" }, ({ path }) => ({
          contents: `export * from ${JSON.stringify(path)}\nimport ${JSON.stringify(main)}`,
          resolveDir: dirname(path)
        }))
      }
    }
  ]
})
