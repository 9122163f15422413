/**
 * Prints `N passed, M failed` for some JSON reports of vitest, and exits with 1 if a test has failed or none has passed.
 * A test counts once, however many stages have run it. One that was skipped counts as failed.
 * Each failed test is named with the first line of its error, since the end of a log may be all that is kept of it.
 */
import { readFileSync } from "node:fs"
import process from "node:process"

/** The tests of a file. Each has an id that is the same in every run, also where two tests share a name. */
const testsOf = ({ assertionResults, message, name, status }) => {
  const file = name.replace(/^.*\/(?=(test|examples)\/)/, "")
  const times = new Map()
  const tests = assertionResults.map(({ failureMessages, fullName, status }) => {
    times.set(fullName, (times.get(fullName) ?? 0) + 1)
    return { id: `${file}: ${fullName} (${times.get(fullName)})`, status, error: failureMessages?.[0] }
  })
  // A file that cannot be loaded, or whose hook fails, has no failed test to show for it.
  if (status === "failed" && tests.every((test) => test.status !== "failed"))
    tests.push({ id: file, status, error: message })
  return tests
}

const reports = process.argv.slice(2).map((report) => JSON.parse(readFileSync(report, "utf8")))
const tests = reports.flatMap(({ testResults }) => testResults.flatMap(testsOf))
const failed = new Map(tests.filter(({ status }) => status !== "passed").map((test) => [test.id, test]))
const passed = new Set(tests.map(({ id }) => id)).size - failed.size

/** The first line of an error. For a timeout, vitest reports only a placeholder that holds the test's stack. */
const summaryOf = (error) => error.trim().split("\n")[0].slice(0, 300).replace("Error: STACK_TRACE_ERROR", "timed out")

for (const { error, id, status } of failed.values()) {
  console.log(`${status}: ${id}`)
  if (error) console.log(`  ${summaryOf(error)}`)
}
console.log(`${passed} passed, ${failed.size} failed`)
process.exitCode = passed > 0 && failed.size === 0 ? 0 : 1
