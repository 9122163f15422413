/** The package's version. */
import { createRequire } from "node:module"

/** `package.json` is found by the package's name, so that this works wherever the command is built. */
export const version = (): string => createRequire(import.meta.url)("effect-ghostdb/package.json").version
