/** The two forms of the library: separate modules for bundlers, and a few large files for Node.js. */
import { join } from "node:path"
import { build, type InlineConfig } from "tsdown"
import { pureCalls } from "./pure.ts"

const common = {
  config: false,
  cwd: join(import.meta.dirname, "../.."),
  tsconfig: "tsconfig.build.json",
  fixedExtension: false,
  logLevel: "warn",
  report: false,
  checks: { pluginTimings: false }
} satisfies InlineConfig

/**
 * Writes a file for each module that an entry point reaches, of which a bundler keeps what a program uses. Only the
 * declarations have the doc comments, since editors take them from there.
 */
export const buildModules = (outDir: string, { declarations }: { readonly declarations: boolean }) =>
  build({
    ...common,
    entry: ["src/index.ts", "src/entry/*.ts"],
    outDir,
    unbundle: true,
    plugins: [pureCalls],
    outputOptions: { comments: { jsdoc: false } },
    dts: declarations && { generator: "tsgo", tsgo: { moduleUrl: import.meta.resolve("@typescript/native") } }
  })

/**
 * Bundles those modules for Node.js, which needs a millisecond for each file and so would delay a cold start. All that
 * the main entry point loads is one file. The source maps lead to the separate modules.
 */
export const bundleModules = (modules: string, outDir: string) =>
  build({
    ...common,
    entry: [`${modules}/index.js`, `${modules}/entry/*.js`],
    outDir,
    dts: false,
    sourcemap: true,
    outputOptions: {
      sourcemapExcludeSources: true,
      codeSplitting: { groups: [{ name: "shared", test: /[\\/]index\.js$/ }] }
    }
  })
