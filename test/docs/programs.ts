/** Finds the programs in a page of the manual, for the tests that run them. */

/** The line of a position in a text, from 1. */
export const lineOf = (text: string, index: number): number => text.slice(0, index).split("\n").length

/** A TypeScript block. */
const block = /^```ts\n(.*?)^```$/gms

/** A file that a reader pastes together. */
interface Pasted {
  readonly line: number
  readonly blocks: Array<string>
}

/** The files of a page. A block that imports nothing from the package continues the one before it. */
const filesOf = (text: string): ReadonlyArray<Pasted> => {
  const files: Array<Pasted> = []
  for (const { 1: code = "", index } of text.matchAll(block)) {
    const last = files.at(-1)
    if (last !== undefined && !code.includes('from "effect-ghostdb')) last.blocks.push(code)
    else files.push({ line: lineOf(text, index) + 1, blocks: [code] })
  }
  return files
}

const isSuite = ({ blocks }: Pasted) => blocks.some((code) => code.includes('from "@effect/vitest"'))

/** The files of a page that run by themselves. */
export const programsOf = (text: string): ReadonlyArray<Pasted> => filesOf(text).filter((file) => !isSuite(file))

/** The files of a page that vitest runs. */
export const suitesOf = (text: string): ReadonlyArray<Pasted> => filesOf(text).filter(isSuite)

/** Whether a program connects to PostgreSQL as soon as it starts. `postgresql.test.ts` runs those. */
export const needsDatabase = (code: string): boolean => code.includes("DATABASE_URL") && /^await /m.test(code)

/** What a program says that it prints: the comments after its calls of `console.log`. */
export const promisedBy = (code: string): ReadonlyArray<string> =>
  [...code.matchAll(/console\.log\(.*\) \/\/ (.*)/g)].map(([, line = ""]) => line)
