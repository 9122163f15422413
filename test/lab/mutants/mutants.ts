/** Mutants, the record of their verdicts, and which of them a request takes. */
import { createHash } from "node:crypto"
import { appendFileSync, existsSync, readFileSync } from "node:fs"
import type { Request } from "./request.ts"

export interface Position {
  readonly line: number
  readonly column: number
}

/** A change to a source, as Stryker's instrumenter gives it: lines and columns count from 0. */
export interface Change {
  readonly location: { readonly start: Position; readonly end: Position }
  readonly replacement: string
}

export interface Mutant {
  /** Names the mutant in one run: see `idOf`. */
  readonly id: string
  /** Names the mutant in all runs, as long as its line keeps its text. */
  readonly key: string
  readonly file: string
  readonly first: number
  readonly last: number
  /** The mutant's lines as they are, and as it has them. */
  readonly before: string
  readonly after: string
}

/** `spared` is for a mutant that has passed the tests that `--seconds` allowed, while others reach it too. */
export type Verdict = "killed" | "hung" | "survived" | "spared" | "unreached"

export interface Judged extends Mutant {
  readonly verdict: Verdict
  /** The test that failed. */
  readonly killer?: string | undefined
}

const hash = (...parts: ReadonlyArray<unknown>) =>
  createHash("sha256").update(JSON.stringify(parts)).digest("hex").slice(0, 16)

/** The name of a change to a file, from what Stryker tells its plugins. Its own numbers depend on the order of the files. */
export const idOf = (file: string, { location: { end, start }, replacement }: Change): string =>
  hash(file.slice(file.lastIndexOf("src/")), start.line, start.column, end.line, end.column, replacement)

export const mutantsOf = (file: string, source: string, changes: ReadonlyArray<Change>): ReadonlyArray<Mutant> => {
  const lines = source.split("\n").map((line) => line.trimEnd())
  const twins = new Map<string, number>()
  return changes.map((change) => {
    const { end, start } = change.location
    const before = lines.slice(start.line, end.line + 1).join("\n")
    const after = `${lines[start.line]?.slice(0, start.column)}${change.replacement}${lines[end.line]?.slice(end.column)}`
    const text = hash(file, before.trim(), after.trim())
    twins.set(text, (twins.get(text) ?? 0) + 1)
    const key = hash(text, twins.get(text))
    return { id: idOf(file, change), key, file, first: start.line + 1, last: end.line + 1, before, after }
  })
}

/** The mutants that a request takes. A mutant belongs to the line on which it starts. */
export const choose = (
  all: ReadonlyArray<Mutant>,
  { again, places, sample, seed }: Pick<Request, "again" | "places" | "sample" | "seed">,
  record: ReadonlyArray<Judged>
): ReadonlyArray<Mutant> => {
  const verdicts = new Map(record.map(({ key, verdict }) => [key, verdict]))
  const placed = all.filter(({ file, first }) =>
    places.some((place) => place.file === file && place.first <= first && first <= place.last)
  )
  if (again) return placed.filter(({ key }) => isAlive(verdicts.get(key)))
  if (sample === undefined) return placed
  const lots = placed.filter(({ key }) => !verdicts.has(key)).map((mutant) => [hash(seed, mutant.key), mutant] as const)
  lots.sort(([one], [other]) => (one < other ? -1 : 1))
  const drawn = new Set(lots.slice(0, sample).map(([, mutant]) => mutant))
  return placed.filter((mutant) => drawn.has(mutant))
}

export const isAlive = (verdict: Verdict | undefined): boolean =>
  verdict === "survived" || verdict === "spared" || verdict === "unreached"

/** The verdict of `--strict`. A broken runner makes errors of all mutants, so it also asks that some test has failed. */
export const areAllNoticed = (judged: ReadonlyArray<Judged>): boolean =>
  judged.some(({ killer }) => killer !== undefined) && !judged.some(({ verdict }) => isAlive(verdict))

/** The verdicts of all runs, the latest last. */
export const readRecord = (file: string): ReadonlyArray<Judged> =>
  (existsSync(file) ? readFileSync(file, "utf8").split("\n") : []).filter(Boolean).map((line) => JSON.parse(line))

export const addToRecord = (file: string, judged: Judged): void => appendFileSync(file, `${JSON.stringify(judged)}\n`)

/** A mutant as a small diff under its place. */
export const show = ({ after, before, file, first }: Mutant, note: string): string => {
  const side = (sign: string, text: string) => {
    const lines = text.split("\n")
    const shown = lines.length > 4 ? [...lines.slice(0, 3), `… ${lines.length - 3} more lines`] : lines
    return shown.map((line) => `  ${sign} ${line.trim()}`)
  }
  return [`${file}:${first} ${note}`.trim(), ...side("-", before), ...side("+", after)].join("\n")
}

/** A table of how many mutants of each file got each verdict. */
export const summary = (judged: ReadonlyArray<Judged>): string => {
  const verdicts: ReadonlyArray<Verdict> = ["killed", "hung", "survived", "spared", "unreached"]
  const row = (name: string, cells: ReadonlyArray<string | number>) =>
    `${cells.map((cell) => String(cell).padStart(10)).join("")}  ${name}`.trimEnd()
  const counts = (some: ReadonlyArray<Judged>) => [
    some.length,
    ...verdicts.map((verdict) => some.filter((one) => one.verdict === verdict).length)
  ]
  const files = [...new Set(judged.map(({ file }) => file))].sort()
  return [
    row("", ["mutants", ...verdicts]),
    ...files.map((file) => row(file, counts(judged.filter((one) => one.file === file)))),
    row("all", counts(judged))
  ].join("\n")
}
