/** The two forms of the library: separate modules for bundlers, and a few large files for Node.js. */
import { build } from "tsdown"
import { common } from "./options.ts"
import { pureCalls } from "./pure.ts"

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
    sourcemap: true,
    outputOptions: {
      sourcemapExcludeSources: true,
      codeSplitting: { groups: [{ name: "shared", test: /[\\/]index\.js$/ }] }
    }
  })
