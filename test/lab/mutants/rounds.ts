/** In which order tests meet a mutant. A run ends at its first failure, so the order decides what a mutant costs. */
import type { Judged, Mutant } from "./mutants.ts"

/** A test, with its time and how often it passes the mutant's place. */
export interface Candidate {
  readonly id: string
  readonly millis: number
  readonly hits: number
  /** Tests with the same path reach the same mutants around this one, so they probably notice the same. */
  readonly path: string
}

export const fileOf = ({ id }: Candidate): string => id.slice(0, id.indexOf("#"))

/** Vitest takes about so long to collect the tests of a file. */
const millisOfFile = 40

/** The rounds end after these times. In a round, vitest runs the tests of a file in their own order. */
const ends = [150, 800, 4000, Infinity]

/**
 * The tests in rounds, of `millis` in all. Those that have killed the nearest mutants come first, and then
 * those that pass the mutant most often for their time. Each further test with the same path counts for less.
 */
export const roundsFor = (
  mutant: Mutant,
  tests: ReadonlyArray<Candidate>,
  record: ReadonlyArray<Judged>,
  millis: number
): ReadonlyArray<ReadonlyArray<Candidate>> => {
  const nearness = new Map<string | undefined, number>()
  for (const { file, first, key, killer } of record) {
    const distance = key === mutant.key ? 0 : file === mutant.file ? 1 + Math.abs(first - mutant.first) : 500
    nearness.set(killer, (nearness.get(killer) ?? 0) + 200 / (0.1 + distance))
  }
  const promise = ({ hits, id, millis }: Candidate) =>
    (Math.log2(2 + hits) * (1 + (nearness.get(id) ?? 0))) / (millis + 20)
  const onPath = new Map<string, number>()
  const ranked = tests
    .toSorted((one, other) => promise(other) - promise(one))
    .map((test) => {
      const place = (onPath.get(test.path) ?? 0) + 1
      onPath.set(test.path, place)
      return { test, rank: promise(test) / place }
    })
    .sort((one, other) => other.rank - one.rank)
  const rounds = ends.map((): Array<Candidate> => [])
  const files = new Set<string>()
  let spent = 0
  for (const { test } of ranked) {
    if (spent > 0 && spent + test.millis > millis) continue
    const isFirstOfFile = !files.has(fileOf(test))
    files.add(fileOf(test))
    rounds[ends.findIndex((end) => spent < end)]?.push(test)
    spent += test.millis + (isFirstOfFile ? millisOfFile : 0)
  }
  return rounds.filter((round) => round.length > 0)
}
