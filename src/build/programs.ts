/** Finds the programs in a page of the manual. The generator translates them, and the tests run them. */

/** The line of a position in a text, from 1. */
export const lineOf = (text: string, index: number): number => text.slice(0, index).split("\n").length

/** A TypeScript block of a document; its group is the code. */
export const block = /^```ts\n(.*?)^```$/gms

/** The programs of a document, as their blocks. One that imports nothing from the package continues the one before. */
export const programsOf = (
  text: string
): ReadonlyArray<{ readonly line: number; readonly blocks: ReadonlyArray<string> }> => {
  const programs: Array<{ readonly line: number; readonly blocks: Array<string> }> = []
  for (const { 1: code = "", index } of text.matchAll(block)) {
    const last = programs.at(-1)
    if (last !== undefined && !code.includes('from "effect-ghostdb')) last.blocks.push(code)
    else programs.push({ line: lineOf(text, index) + 1, blocks: [code] })
  }
  return programs
}

/** A program that imports the package's edition for Effect 4. */
export const importingV4 = (code: string): string => code.replace(/(?<= from "effect-ghostdb)(?=["/])/g, "/v4")

/** A program that imports the package's root, as README's comment tells those who have Effect 3. */
export const importingRoot = (code: string): string =>
  code.replace(/(?<= from "effect-ghostdb)\/v4(.*?")(?: \/\/.*)?/g, "$1")
