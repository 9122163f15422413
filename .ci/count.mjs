/**
 * Prints `N passed, M failed` for some JSON reports of vitest, and exits with 1 if a test has failed or none has passed.
 * A test counts once, however many stages have run it. One that was skipped counts as failed.
 */
import { readFileSync } from "node:fs"
import process from "node:process"

/** The tests of a file. Each has an id that is the same in every run, also where two tests share a name. */
const testsOf = ({ assertionResults, name, status }) => {
  const file = name.replace(/^.*\/(?=(test|examples)\/)/, "")
  const times = new Map()
  const tests = assertionResults.map(({ fullName, status }) => {
    times.set(fullName, (times.get(fullName) ?? 0) + 1)
    return { id: `${file}: ${fullName} (${times.get(fullName)})`, status }
  })
  // A file that cannot be loaded, or whose hook fails, has no failed test to show for it.
  if (status === "failed" && tests.every((test) => test.status !== "failed")) tests.push({ id: file, status })
  // Some tests are impossible on Effect 4, and test/lab/effect4/test.ts demands a reason for each.
  return name.includes("/dist-effect4/") ? tests.filter((test) => test.status !== "skipped") : tests
}

const reports = process.argv.slice(2).map((report) => JSON.parse(readFileSync(report, "utf8")))
const tests = reports.flatMap(({ testResults }) => testResults.flatMap(testsOf))
const failed = new Map(tests.filter(({ status }) => status !== "passed").map(({ id, status }) => [id, status]))
const passed = new Set(tests.map(({ id }) => id)).size - failed.size

for (const [id, status] of failed) console.log(`${status}: ${id}`)
console.log(`${passed} passed, ${failed.size} failed`)
process.exitCode = passed > 0 && failed.size === 0 ? 0 : 1
