/**
 * Writes the files that package.json exports, in `dist/install-effect@3/`. Each first imports a module that Effect 3
 * alone has: where `effect` is missing or is another version, the runtime's message names the importing file, and so
 * what to install. The import is the entry's own, since runtimes resolve what a file itself imports first.
 *
 * Bundlers and most runtimes get the modules as they are, and load or keep what a program uses. Node.js needs a
 * millisecond for each of 200 modules, which a function that starts cold would wait for. It gets those of the main
 * entry point as one file.
 *
 * The edition for Effect 4 gives its folder, and a module that Effect 4 alone has, as arguments.
 */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs"
import { dirname, relative, resolve } from "node:path"
import process from "node:process"
import { fileURLToPath } from "node:url"
import { build } from "esbuild"

const [root = fileURLToPath(new URL("../../", import.meta.url)), telltale = "effect/Either"] = process.argv.slice(2)
const pathOf = (name) => resolve(root, name)
const { exports } = JSON.parse(readFileSync(pathOf("package.json"), "utf8"))

const firstImport = `import "${telltale}"\n`
const entries = Object.entries(exports).flatMap(([name, target]) =>
  typeof target === "string" ? [] : [{ name, target, module: pathOf(target.types.replace(/\.d\.ts$/, ".js")) }]
)

for (const { module, target } of entries) {
  const file = pathOf(target.default)
  const from = relative(dirname(file), module).replaceAll("\\", "/")
  mkdirSync(dirname(file), { recursive: true })
  writeFileSync(file, `${firstImport}export * from "${from}"\n`)
}

const main = pathOf(exports["."].types.replace(/\.d\.ts$/, ".js"))

await build({
  entryPoints: entries.map(({ module, target }) => ({ in: module, out: target.node.replace(/^.*\/|\.js$/g, "") })),
  outdir: dirname(pathOf(exports["."].node)),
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
