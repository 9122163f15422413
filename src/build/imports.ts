/** Changes the edition that a program imports. */

/** A program that imports the package's edition for Effect 4. */
export const importingV4 = (code: string): string => code.replace(/(?<= from "effect-ghostdb)(?=["/])/g, "/v4")

/** A program that imports the package's root, as README's comment tells those who have Effect 3. */
export const importingRoot = (code: string): string =>
  code.replace(/(?<= from "effect-ghostdb)\/v4(.*?")(?: \/\/.*)?/g, "$1")
