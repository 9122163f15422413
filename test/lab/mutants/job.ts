/** What the processes of a run share. They find it in the run's folder, which the environment names. */
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import process from "node:process"
import type { Mutant } from "./mutants.ts"
import type { Request } from "./request.ts"

/** A test that passes without a mutant. */
export interface Test {
  /** Its file and its name. */
  readonly id: string
  readonly millis: number
  /** How often it passes the place of each mutant, by Stryker's numbers. */
  readonly hits: Readonly<Record<string, number>>
}

interface Job {
  readonly request: Request
  /** The file with the verdicts of all runs. */
  readonly record: string
  readonly chosen: ReadonlyArray<Mutant>
  readonly tests: ReadonlyArray<Test>
  /** The tests that fail without a mutant. */
  readonly red: ReadonlyArray<string>
  /** Stryker's numbers of the mutants that have silenced a worker. */
  readonly looping: ReadonlyArray<string>
}

const fileOf = (part: keyof Job) => join(process.env.MUTANTS_JOB ?? "", `${part}.json`)

export const read = <Part extends keyof Job>(part: Part): Job[Part] => JSON.parse(readFileSync(fileOf(part), "utf8"))

export const write = <Part extends keyof Job>(part: Part, value: Job[Part]): void =>
  writeFileSync(fileOf(part), JSON.stringify(value))
