/** The folders that the builds for Effect 4 read from and write to. */
import { fileURLToPath } from "node:url"

/** The project's folder, with a slash at its end. */
export const root = fileURLToPath(new URL("../../../", import.meta.url))

/** The folder of the project translated to Effect 4, which `npm run build:effect4` writes. */
export const target = fileURLToPath(new URL("../../../dist-effect4", import.meta.url))

/** The folder of the oldest supported Effect 4, which package.json installs under the alias `effect4`. */
export const effect4 = fileURLToPath(new URL("../../../node_modules/effect4", import.meta.url))
