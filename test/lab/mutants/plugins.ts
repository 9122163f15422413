/** Plugins for Stryker: its runner for vitest, with a choice of mutants and an order of tests, and the reporter. */
import process from "node:process"
import {
  type MutantRun,
  type MutantRunOptions,
  strykerPlugins as ofVitest,
  type Runner
} from "@stryker-mutator/vitest-runner"
import type { TestSpecification } from "vitest/node"
import * as Job from "./job.ts"
import { addToRecord, type Change, idOf, isAlive, type Position, readRecord, show, type Verdict } from "./mutants.ts"
import { needsServers } from "./request.ts"
import { type Candidate, fileOf, roundsFor } from "./rounds.ts"
import * as Worker from "./worker.ts"

const [{ factory: vitestRunner, kind: runnerKind }] = ofVitest

/** Stryker's numbers for the results of a test. */
const passed = 0
const failed = 1

/** Stryker has no result for a mutant that only some of its tests have met, so that is an error with this message. */
const spared = "spared"

/** No mutant has this number. */
const none = "none"

/** Stryker numbers the mutants in the order of the source, and so many on each side count as a mutant's neighbours. */
const neighbours = 30

const pathAround = (number: number, hits: Job.Test["hits"]) =>
  Array.from({ length: 2 * neighbours + 1 }, (_, at) => Math.sign(hits[number - neighbours + at] ?? 0)).join("")

const runner = (injector: unknown): Omit<Runner, "ctx"> => {
  const inner = vitestRunner(injector)
  const worker = Worker.keep()
  const chosen = new Map(Job.read("chosen").map((mutant) => [mutant.id, mutant]))
  const request = Job.read("request")
  const millis = 1000 * (request.seconds ?? Infinity)
  /** The time for a new worker on a busy machine, and for hooks, which may start a database. */
  const slack = 60_000
  let known: ReadonlyArray<Job.Test> | undefined
  /** Fires if the worker has not ended a test or a file for too long. */
  let silence: NodeJS.Timeout | undefined
  let running: ReadonlyArray<Candidate> = []

  const configure = (settings: {
    readonly bail: number
    readonly testTimeout?: number
    readonly hookTimeout?: number
  }) => {
    for (const { config } of [inner.ctx, ...inner.ctx.projects]) Object.assign(config, settings)
  }

  class InOrderOfRound {
    shard = async (files: Array<TestSpecification>) => files
    async sort(files: Array<TestSpecification>) {
      const rank = ({ moduleId }: TestSpecification) => running.findIndex((test) => moduleId.endsWith(fileOf(test)))
      return files.toSorted((one, other) => rank(one) - rank(other))
    }
  }

  /** Ends this process. Stryker starts another and gives it the same mutant, whose verdict it finds in the job. */
  const giveUp = async ({ activeMutant }: MutantRunOptions) => {
    // The loop of an earlier mutant may go on in the worker, while a killer is tried without a mutant.
    if (activeMutant.id !== none) Job.write("looping", [...Job.read("looping"), activeMutant.id])
    await worker.end()
    process.exit(1)
  }

  const run = async (options: MutantRunOptions, tests: ReadonlyArray<Candidate>): Promise<MutantRun> => {
    running = tests
    // Many mutants make a test wait for ever, or loop.
    const limit = 2000 + 4 * Math.max(...tests.map(({ millis }) => millis))
    configure({ bail: 1, testTimeout: limit, hookTimeout: needsServers(request) ? slack : limit })
    silence = setTimeout(() => giveUp(options), slack + limit)
    const result = await inner.mutantRun({ ...options, testFilter: tests.map(({ id }) => id) })
    clearTimeout(silence)
    silence = undefined
    return result
  }

  /**
   * A test that has timed out may have met a busy machine, or a worker that an earlier mutant has spoilt. So it must pass
   * without a mutant, or fail again in a new worker.
   */
  const runAndConfirm = async (options: MutantRunOptions, tests: ReadonlyArray<Candidate>) => {
    const result = await run(options, tests)
    if (result.status === "survived" || !(result.failureMessage ?? "timed out").includes("timed out")) return result
    const killers = tests.filter(({ id }) => result.killedBy?.includes(id))
    const without = { ...options, activeMutant: { ...options.activeMutant, id: none } }
    if (killers.length > 0 && (await run(without, killers)).status === "survived") return result
    await worker.end()
    return killers.length > 0 ? run(options, tests) : result
  }

  return {
    capabilities: () => inner.capabilities(),
    dispose: () => inner.dispose().finally(worker.end),
    async init() {
      await inner.init()
      for (const { config } of inner.ctx.projects) Object.assign(config, { pool: worker.name, poolRunner: worker })
      inner.ctx.config.sequence.sequencer = InOrderOfRound
      const onProgress = () => void silence?.refresh()
      inner.ctx.reporters.push({ onTestCaseResult: onProgress, onTestModuleEnd: onProgress })
    },

    async dryRun(options) {
      configure({ bail: 0 })
      const result = await inner.dryRun(options)
      const { mutantCoverage, tests = [] } = result
      // Tests of one name cannot be told apart.
      const red = new Set(tests.filter(({ status }) => status === failed).map(({ id }) => id))
      const green = tests.filter(({ id, status }) => status === passed && !red.has(id))
      Job.write("red", [...red])
      Job.write(
        "tests",
        green.map(({ id, timeSpentMs }) => ({ id, millis: timeSpentMs, hits: mutantCoverage?.perTest[id] ?? {} }))
      )
      return { ...result, tests: green }
    },

    async mutantRun(options: MutantRunOptions): Promise<MutantRun> {
      const mutant = chosen.get(idOf(options.activeMutant.fileName, options.activeMutant))
      if (mutant === undefined) return { status: "survived", nrOfTests: 0 }
      if (Job.read("looping").includes(options.activeMutant.id)) return { status: "timeout" }
      // A process that takes the place of another has made no dry run.
      known ??= Job.read("tests")
      const number = Number(options.activeMutant.id)
      const reaching = options.testFilter && new Set(options.testFilter)
      const tests = known
        .filter(({ id }) => reaching?.has(id) ?? true)
        .map(({ hits, id, millis }) => ({ id, millis, hits: hits[number] ?? 0, path: pathAround(number, hits) }))
      const rounds = roundsFor(mutant, tests, readRecord(Job.read("record")), millis)
      // A mutant that acts while its module loads needs a worker that has not loaded it, and spoils that worker.
      const isStatic = options.testFilter === undefined
      if (isStatic) await worker.end()
      try {
        for (const round of rounds) {
          const result = await (isStatic ? run(options, round) : runAndConfirm(options, round))
          if (result.status !== "survived") return result
        }
      } finally {
        if (isStatic) await worker.end()
      }
      return rounds.flat().length < tests.length
        ? { status: "error", errorMessage: spared }
        : { status: "survived", nrOfTests: tests.length }
    }
  }
}

/** Here lines and columns count from 1. */
interface Result extends Change {
  readonly fileName: string
  readonly status: string
  readonly statusReason?: string
  readonly killedBy?: ReadonlyArray<string>
}

const fromZero = ({ column, line }: Position) => ({ line: line - 1, column: column - 1 })

const verdictOf = ({ status, statusReason = "" }: Result): Verdict => {
  if (status === "Survived") return "survived"
  if (status === "NoCoverage") return "unreached"
  if (statusReason === spared) return "spared"
  // The runner's process has ended in each attempt.
  if (statusReason.startsWith("Test runner crashed")) return "hung"
  return status === "Timeout" || statusReason.startsWith("Test timed out") ? "hung" : "killed"
}

/** Records and prints each verdict at once, so that a run that is stopped has not been in vain. */
const reporter = () => {
  const chosen = new Map(Job.read("chosen").map((mutant) => [mutant.id, mutant]))
  let done = 0
  return {
    onDryRunCompleted() {
      for (const id of Job.read("red")) console.log(`This test fails without a mutant, and is left out: ${id}`)
      console.log(`${Job.read("tests").length} tests pass without a mutant.\n`)
    },
    onMutantTested(result: Result) {
      const { end, start } = result.location
      const location = { start: fromZero(start), end: fromZero(end) }
      const mutant = chosen.get(idOf(result.fileName, { ...result, location }))
      if (mutant === undefined) return
      const verdict = verdictOf(result)
      addToRecord(Job.read("record"), { ...mutant, verdict, killer: result.killedBy?.[0] })
      done++
      if (isAlive(verdict)) console.log(`${show(mutant, `${verdict} (${done} of ${chosen.size})`)}\n`)
    }
  }
}

export const strykerPlugins = [
  { kind: runnerKind, name: "rounds", factory: Object.assign(runner, { inject: ["$injector"] }) },
  { kind: "Reporter", name: "record", factory: reporter }
]

export { strykerValidationSchema } from "@stryker-mutator/vitest-runner"
