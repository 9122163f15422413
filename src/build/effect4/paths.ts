/** The paths from which the second package is built, and where it is written. */
import { fileURLToPath } from "node:url"

/** The project's folder, with a slash at its end. */
export const root = fileURLToPath(new URL("../../../", import.meta.url))

/** The folder of the second package. */
export const target = fileURLToPath(new URL("../../../dist-effect4", import.meta.url))

/** The oldest Effect 4 that is supported, which package.json installs under an alias. */
export const effect4 = fileURLToPath(new URL("../../../node_modules/effect4", import.meta.url))
