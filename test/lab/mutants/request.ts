/** What the arguments of `npm run lab -- mutate` ask for: which lines are mutated, and which tests judge them. */
import { execFileSync } from "node:child_process"
import { existsSync, readdirSync, statSync } from "node:fs"
import { join, relative, resolve } from "node:path"
import { parseArgs } from "node:util"
import { filesOf } from "../../stages.ts"

export const usage = `npm run lab -- mutate [PLACE...] [OPTION...]

A place is a folder or a file in src, or FILE:LINE or FILE:FIRST-LAST.

--since REVISION  only the lines that differ from a git revision, with uncommitted work. Needs no place
--empty           empties each function, instead of the ordinary mutants
--sample N        only N mutants, drawn at random from those that no earlier run has judged
--seed N          the seed of the sample, by default 1
--again           only the mutants whose last verdict was survived, spared or unreached
--tests WORD      the test files whose paths contain the word, instead of the fitting ones. May be repeated
--seconds N       gives up on a mutant after tests that take about N seconds, the likeliest killers first
--workers N       judges N mutants at a time, by default 1. If many mutants hang, use more workers than cores
--strict          fails unless the tests notice each mutant
--list            prints the mutants and the test files, and runs nothing`

/** A mistake in the arguments. */
export class BadRequest extends Error {}

/** Lines of a source file, counted from 1. */
export interface Place {
  readonly file: string
  readonly first: number
  readonly last: number
}

export interface Request {
  readonly places: ReadonlyArray<Place>
  /** These sources are left out, because no tests are known for them. */
  readonly untested: ReadonlyArray<string>
  readonly tests: ReadonlyArray<string>
  readonly empty: boolean
  readonly sample: number | undefined
  readonly seed: number
  readonly again: boolean
  readonly seconds: number | undefined
  readonly workers: number
  readonly strict: boolean
  readonly list: boolean
}

/** The tests load no declaration. */
const isSource = (file: string) => /^src\/.*(?<!\.d)\.ts$/.test(file)

const whole = (file: string): Place => ({ file, first: 1, last: Number.MAX_SAFE_INTEGER })

const placesOf = (root: string, argument: string): ReadonlyArray<Place> => {
  const [, name = "", first, last = first] = /^(.*?)(?::(\d+)(?:-(\d+))?)?$/s.exec(argument) ?? []
  const path = resolve(root, name)
  if (!existsSync(path)) throw new BadRequest(`There is no file or folder ${JSON.stringify(name)}.`)
  const isFolder = statSync(path).isDirectory()
  const files = (isFolder ? readdirSync(path, { recursive: true, encoding: "utf8" }).sort() : [""])
    .map((file) => relative(root, join(path, file)))
    .filter(isSource)
  if (files.length === 0) throw new BadRequest(`${name} has no source in src.`)
  if (first === undefined) return files.map(whole)
  if (isFolder) throw new BadRequest(`${name} is a folder, and has no lines.`)
  if (Number(first) < 1 || Number(last) < Number(first)) throw new BadRequest(`${argument} names no line.`)
  return files.map((file) => ({ file, first: Number(first), last: Number(last) }))
}

/** The lines of sources that differ from a revision. Where lines were only removed, their two neighbours count. */
export const changedSince = (root: string, revision: string): ReadonlyArray<Place> => {
  const git = (...args: ReadonlyArray<string>) =>
    execFileSync("git", args, { cwd: root, encoding: "utf8", stdio: "pipe", maxBuffer: 2 ** 30 })
  let commit: string
  try {
    commit = git("rev-parse", "--verify", "--end-of-options", `${revision}^{commit}`).trim()
  } catch {
    throw new BadRequest(`git knows no revision ${JSON.stringify(revision)}.`)
  }
  const diff = git("diff", "--unified=0", "--no-prefix", "--no-color", "--no-ext-diff", "-M", commit, "--", "src")
  const changed = diff.split(/^diff --git /m).flatMap((part) => {
    const file = /^\+\+\+ ([^\t\n]+)/m.exec(part)?.[1] ?? ""
    return Array.from(part.matchAll(/^@@ \S+ \+(\d+)(?:,(\d+))? @@/gm), ([, first, count = "1"]) => ({
      file,
      first: Number(first),
      last: Number(first) + (count === "0" ? 1 : Number(count) - 1)
    }))
  })
  const added = git("ls-files", "--others", "--exclude-standard", "-z", "--", "src").split("\0").map(whole)
  return [...changed, ...added].filter(({ file }) => isSource(file))
}

const overlaps = (some: ReadonlyArray<Place>, others: ReadonlyArray<Place>): ReadonlyArray<Place> =>
  some.flatMap(({ file, first, last }) =>
    others
      .filter((other) => other.file === file && other.first <= last && first <= other.last)
      .map((other) => ({ file, first: Math.max(first, other.first), last: Math.min(last, other.last) }))
  )

/** The tests of sources for which the folder of the same name in `test` is not enough. The first match counts. */
const fitting: ReadonlyArray<readonly [source: RegExp, tests: RegExp]> = [
  [/^src\/cache\/audit\//, /^test\/(cache\/audit|outbox\/(audit\/audits|check\/sharing)\.)/],
  [
    /^src\/(outbox|tables)\/\w+\/(ColumnKinds|DeclaredTable|TableTags|TrustedTables)\.ts/,
    /^test\/outbox\/(\w+\/)*(audits|history|sharing|table-costs|tables)\./
  ],
  [/^src\/tables\/driver\//, /^test\/tables\/driver\//],
  [/^src\/server\/handoff\//, /^test\/(server\/handoff|client\/cluster)\//],
  [/^src\/cache\/tags\/TableTagPrefix\.ts/, /^test\/(cache\/tags\/tags|outbox\/tables)\./]
]

/** These files judge costs, which the switches of the mutants change, or repeat others, or run other processes. */
const unfit =
  /\.more\.test\.ts$|^test\/cache\/(doc-examples|codec\/fast-parser|first-program|growth|flight\/stampede|two-copies)\./

/** The folder of a source or a test beneath `src` or `test`. Some folders inside a part have tests of their own. */
const areaOf = (file: string) =>
  /^\w+\/(cache\/database|(?:client|core)\/(?!commands)\w+|\w+)\//.exec(file)?.[1] ?? file

const testsFor = (source: string, all: ReadonlyArray<string>) => {
  const pattern = fitting.find(([sources]) => sources.test(source))?.[1]
  const fits = (file: string) => pattern?.test(file) ?? areaOf(file) === areaOf(source)
  return all.filter((file) => fits(file) && !unfit.test(file))
}

const testsWith = (word: string, all: ReadonlyArray<string>) => {
  const tests = all.filter((file) => file.includes(word))
  if (tests.length === 0) throw new BadRequest(`No test file has ${JSON.stringify(word)} in its path.`)
  return tests
}

const positive = (option: string, text: string | undefined) => {
  if (text === undefined) return undefined
  if (!/^[1-9]\d*$/.test(text)) throw new BadRequest(`--${option} takes a whole number from 1 on, not "${text}".`)
  return Number(text)
}

const parse = (args: ReadonlyArray<string>) => {
  const text = { type: "string" } as const
  const flag = { type: "boolean", default: false } as const
  const tests = { type: "string", multiple: true } as const
  try {
    const options = {
      since: text,
      sample: text,
      seed: text,
      seconds: text,
      workers: text,
      tests,
      empty: flag,
      again: flag,
      strict: flag,
      list: flag
    }
    return parseArgs({ args: [...args], allowPositionals: true, options })
  } catch (error) {
    throw new BadRequest(error instanceof Error ? error.message : String(error))
  }
}

/** Reads the arguments, or throws a `BadRequest`. The request has no place if no line has changed. */
export const requestOf = (root: string, args: ReadonlyArray<string>): Request => {
  const { positionals, values } = parse(args)
  const { again, empty, list, since, strict } = values
  const sample = positive("sample", values.sample)
  const seed = positive("seed", values.seed) ?? 1
  const seconds = positive("seconds", values.seconds)
  const workers = positive("workers", values.workers) ?? 1
  if (positionals.length === 0 && since === undefined) throw new BadRequest("Name a place, or a revision with --since.")
  if (sample === undefined && values.seed !== undefined) throw new BadRequest("--seed needs --sample.")
  if (sample !== undefined && again) throw new BadRequest("--sample takes new mutants, and --again judged ones.")

  const named = positionals.flatMap((argument) => placesOf(root, argument))
  const changed = since === undefined ? undefined : changedSince(root, since)
  const wanted = changed === undefined ? named : named.length === 0 ? changed : overlaps(changed, named)
  const stages = values.tests === undefined ? ["quick", "servers"] : ["quick", "servers", "long"]
  const all = [...new Set(stages.flatMap(filesOf))]
  const given = values.tests?.flatMap((word) => testsWith(word, all))
  const testsOf = ({ file }: Place) => given ?? testsFor(file, all)
  const places = wanted.filter((place) => testsOf(place).length > 0)
  const untested = [...new Set(wanted.filter((place) => !places.includes(place)).map(({ file }) => file))]
  if (places.length === 0 && untested.length > 0)
    throw new BadRequest(`No folder of tests belongs to ${untested.join(", ")}. Name its tests with --tests.`)
  const tests = [...new Set(places.flatMap(testsOf))].sort()
  return { places, untested, tests, empty, sample, seed, again, seconds, workers, strict, list }
}

/** Without these folders, the cases that need a server are skipped: they repeat others, and take longer. */
export const needsServers = ({ tests }: Request): boolean =>
  tests.some((file) => /^test\/(cache\/database|outbox|redis|tables)\//.test(file))
