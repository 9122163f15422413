/** Chooses the mutants of the job, and has Stryker judge them. `main.ts` starts this on a Node.js that Stryker accepts. */
import { readFileSync } from "node:fs"
import { join } from "node:path"
import process from "node:process"
import { fileURLToPath } from "node:url"
import { Stryker } from "@stryker-mutator/core"
import { Instrumenter } from "@stryker-mutator/instrumenter"
import * as Job from "./job.js"
import { choose, mutantsOf, readRecord, show, summary } from "./mutants.js"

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

for (const file of request.untested) console.log(`${file} is left out: no folder of tests belongs to it.`)
const all = await mutantsIn([...new Set(request.places.map(({ file }) => file))])
const chosen = choose(all, request, readRecord(record))
console.log(`${chosen.length} of the ${all.length} mutants in these files, against ${request.tests.length} test files.`)

if (request.list) console.log([...chosen.map((mutant) => show(mutant, "")), request.tests.join("\n")].join("\n\n"))
else if (chosen.length > 0) {
  Job.write("chosen", chosen)
  Job.write("looping", "")
  await new Stryker({
    mutate: [...new Set(chosen.map(({ file }) => file))],
    plugins: [fileURLToPath(new URL("plugins.mjs", import.meta.url))],
    testRunner: "rounds",
    reporters: ["record"],
    vitest: { configFile: "test/lab/mutants/vitest.config.ts", related: false, pool: "forks" },
    // Stryker works on a copy of the project, so its files can be edited meanwhile.
    tempDirName: join(process.env.MUTANTS_JOB ?? "", "copy"),
    ignorePatterns: ["/build", "/dist", "/dist-effect4"],
    disableTypeChecks: false,
    concurrency: 1,
    // The runner has shorter limits of its own.
    timeoutMS: 300_000,
    dryRunTimeoutMinutes: 60,
    logLevel: "error"
  }).runMutationTest()
  const latest = new Map(readRecord(record).map((judged) => [judged.key, judged]))
  console.log(summary(chosen.flatMap(({ key }) => latest.get(key) ?? [])))
}
