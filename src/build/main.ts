/**
 * `npm run build`: builds the library and the `ghostdb` command into `dist`. It checks no types, because npm runs it
 * for everybody who installs from the git URL.
 */
import { rmSync } from "node:fs"
import { join } from "node:path"
import { buildCommand } from "./command.ts"
import { buildModules, bundleModules } from "./library.ts"
import { root } from "./options.ts"

const dist = join(root, "dist")

rmSync(dist, { recursive: true, force: true })
await Promise.all([buildModules("dist/lib", { declarations: true }), buildCommand(join(dist, "cli"))])
await bundleModules("dist/lib", "dist/node")
