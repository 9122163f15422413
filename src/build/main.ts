/**
 * `npm run build`: builds the library and the `ghostdb` command into `dist`. It checks no types, because npm runs it
 * for everybody who installs from the git URL.
 */
import { rmSync } from "node:fs"
import { join } from "node:path"
import { build, type InlineConfig } from "tsdown"

const root = join(import.meta.dirname, "../..")

const library: InlineConfig = {
  config: false,
  cwd: root,
  entry: { "entry/*": "src/entry/*.ts" },
  tsconfig: "tsconfig.build.json",
  fixedExtension: false,
  logLevel: "warn",
  report: false,
  outputOptions: { comments: { jsdoc: false } }
}

rmSync(join(root, "dist"), { recursive: true, force: true })
await Promise.all([
  build({
    ...library,
    outDir: "dist/lib",
    unbundle: true,
    dts: { generator: "tsgo", tsgo: { moduleUrl: import.meta.resolve("@typescript/native") } }
  }),
  build({ ...library, outDir: "dist/node", dts: false }),
  import("./command.mjs")
])
