/** Chooses the mutants of the job, and has Stryker judge them. */
import { cpSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs"
import { join, resolve } from "node:path"
import process from "node:process"
import { fileURLToPath } from "node:url"
import { Stryker } from "@stryker-mutator/core"
import { Instrumenter } from "@stryker-mutator/instrumenter"
import { emptiable } from "./emptying.ts"
import * as Job from "./job.ts"
import { areAllNoticed, choose, type Judged, mutantsOf, readRecord, show, summary } from "./mutants.ts"

const request = Job.read("request")
const record = Job.read("record")

const mutantsIn = async (files: ReadonlyArray<string>) => {
  const sources = files.map((name) => ({ name, content: readFileSync(name, "utf8"), mutate: true as const }))
  const silent = { debug() {}, info() {}, isDebugEnabled: () => false }
  const options = { plugins: null, excludedMutations: [], ignorers: [] }
  const { mutants } = await new Instrumenter(silent).instrument(sources, options)
  return sources.flatMap(({ content, name }) =>
    mutantsOf(
      name,
      content,
      mutants.filter(({ fileName }) => fileName === name)
    )
  )
}

/** Moves into a copy of the project, so that its files can be edited meanwhile. */
const enterCopy = () => {
  const copy = join(process.env.MUTANTS_JOB ?? "", "copy")
  const parts = readdirSync(".").filter((name) => !/^(\.git|build|dist|node_modules)$/.test(name))
  for (const part of parts) cpSync(part, join(copy, part), { recursive: true })
  symlinkSync(resolve("node_modules"), join(copy, "node_modules"))
  process.chdir(copy)
}

enterCopy()
for (const file of request.untested) console.log(`${file} is left out: no folder of tests belongs to it.`)
const files = [...new Set(request.places.map(({ file }) => file))]
const prepared = request.empty ? emptiable(files) : undefined
for (const { file, text } of prepared ?? []) writeFileSync(file, text)
const all = prepared?.flatMap(({ mutants }) => mutants) ?? (await mutantsIn(files))
const chosen = choose(all, request, readRecord(record))
console.log(`${chosen.length} of the ${all.length} mutants in these files, against ${request.tests.length} test files.`)

let judged: ReadonlyArray<Judged> = []
if (request.list) console.log([...chosen.map((mutant) => show(mutant, "")), request.tests.join("\n")].join("\n\n"))
else if (chosen.length > 0) {
  Job.write("chosen", chosen)
  Job.write("looping", [])
  await new Stryker({
    mutate: [...new Set(chosen.map(({ file }) => file))],
    plugins: [fileURLToPath(new URL("plugins.mjs", import.meta.url))],
    testRunner: "rounds",
    reporters: ["record"],
    vitest: { configFile: "test/lab/mutants/vitest.config.ts", related: false, pool: "forks" },
    inPlace: true,
    disableTypeChecks: false,
    concurrency: request.workers,
    // The runner has shorter limits of its own.
    timeoutMS: 300_000,
    dryRunTimeoutMinutes: 60,
    logLevel: "error"
  }).runMutationTest()
  const latest = new Map(readRecord(record).map((judged) => [judged.key, judged]))
  judged = chosen.flatMap(({ key }) => latest.get(key) ?? [])
  console.log(summary(judged))
}
if (request.strict && !request.list && !areAllNoticed(judged)) {
  console.error("--strict: a mutant is alive, or no test has killed one.")
  process.exitCode = 1
}
