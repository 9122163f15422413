/**
 * Reads the JSON reports of vitest for `.ci/run`.
 *
 * `reports.mjs left REPORT...` reads the names of test files, and prints those that no report has without a skipped test.
 * `reports.mjs count REPORT...` prints `N passed, M failed`, and exits with 1 if a test has failed or none has passed.
 */
import { readFileSync } from "node:fs"
import { relative } from "node:path"
import process from "node:process"

/** The tests of a report. Each has an id that is the same in every run, also where two tests share a name. */
const testsOf = (report) =>
  JSON.parse(readFileSync(report, "utf8")).testResults.flatMap(({ assertionResults, name, status }) => {
    const file = relative(".", name)
    const times = new Map()
    const tests = assertionResults.map(({ fullName, status }) => {
      times.set(fullName, (times.get(fullName) ?? 0) + 1)
      return { file, id: `${file}: ${fullName} (${times.get(fullName)})`, status }
    })
    // A file that cannot be loaded, or whose hook fails, has no failed test to show for it.
    const isBroken = status === "failed" && tests.every((test) => test.status !== "failed")
    return isBroken ? [...tests, { file, id: file, status }] : tests
  })

const hasRun = ({ status }) => status === "passed" || status === "failed"

const [command, ...reports] = process.argv.slice(2)
const [first = [], ...later] = reports.map(testsOf)

if (command === "left") {
  const isWhole = (file, tests) => {
    const own = tests.filter((test) => test.file === file)
    return own.length > 0 && own.every(hasRun)
  }
  for (const file of readFileSync(0, "utf8").split("\n")) {
    if (file !== "" && ![first, ...later].some((tests) => isWhole(file, tests))) console.log(file)
  }
} else {
  const all = [first, ...later].flat()
  const ran = new Set(all.filter(hasRun).map(({ id }) => id))
  // Only the first run lacks programs, so only it may skip a test, and then a later run must make up for it.
  const skipped = new Set(
    [...first.filter(({ id }) => !ran.has(id)), ...later.flat().filter((test) => !hasRun(test))].map(({ id }) => id)
  )
  const failed = new Set([...all.filter(({ status }) => status === "failed").map(({ id }) => id), ...skipped])
  const passed = [...ran].filter((id) => !failed.has(id)).length
  for (const id of [...skipped].slice(0, 20)) console.log(`not run: ${id}`)
  if (skipped.size > 0) console.log(`tests that were not run count as failed: ${skipped.size}`)
  console.log(`${passed} passed, ${failed.size} failed`)
  process.exitCode = passed > 0 && failed.size === 0 ? 0 : 1
}
