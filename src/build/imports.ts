/** Switches a program's imports between `effect-ghostdb`, for Effect 3, and `effect-ghostdb/v4`, for Effect 4. */

/** Rewrites the imports of `effect-ghostdb` in a program's code to `effect-ghostdb/v4`. */
export const importingV4 = (code: string): string => code.replace(/(?<= from "effect-ghostdb)(?=["/])/g, "/v4")

/**
 * Removes `/v4` from the imports in a program's code, as the README tells users of Effect 3 to do. A comment after such
 * an import is removed too.
 */
export const importingRoot = (code: string): string =>
  code.replace(/(?<= from "effect-ghostdb)\/v4(.*?")(?: \/\/.*)?/g, "$1")
