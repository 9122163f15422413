/**
 * `npm run build`: builds the library and the `ghostdb` command into `dist`. It checks no types, because npm runs it
 * for everybody who installs from the git URL.
 */
import { rmSync } from "node:fs"
import { buildModules, bundleModules } from "./library.ts"

rmSync(new URL("../../dist", import.meta.url), { recursive: true, force: true })
await Promise.all([buildModules("dist/lib", { declarations: true }), import("./command.mjs")])
await bundleModules("dist/lib", "dist/node")
