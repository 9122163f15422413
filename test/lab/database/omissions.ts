/**
 * Spoils each query's `reads` in a copy of `examples/web-service` in turn, runs its tests, and prints what the audit
 * reports: `npm run lab -- omissions`. Exits with 1 unless the whole service passes, and an audit fails a test for each
 * declaration that names other rows.
 */
import { spawnSync } from "node:child_process"
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { fileURLToPath } from "node:url"

const root = fileURLToPath(new URL("../../..", import.meta.url))
const service = join("examples", "web-service")
const whole = readFileSync(join(root, service, "Products.ts"), "utf8")

const omissions = (whole.match(/reads: .*/g) ?? []).map((code) => ({
  title: `with other rows in ${code}`,
  source: whole.replace(code, code.replace(/\{.*\}/, "{ id: 0 }"))
}))
if (omissions.length === 0) throw new Error("the service has no option reads")

/** Runs the service's tests with this source of `Products.ts`. */
const testWith = (source: string) => {
  mkdirSync(join(root, "build"), { recursive: true })
  const folder = mkdtempSync(join(root, "build", "omissions-"))
  try {
    cpSync(join(root, service), join(folder, service), { recursive: true })
    writeFileSync(join(folder, service, "Products.ts"), source)
    return spawnSync("npx", ["vitest", "run", "--dir", folder], { cwd: root, encoding: "utf8" })
  } finally {
    rmSync(folder, { recursive: true })
  }
}

const control = testWith(whole)
if (control.status !== 0) throw new Error(`the whole service fails its tests:\n${control.stderr}`)

for (const { source, title } of omissions) {
  const { status, stderr } = testWith(source)
  const report = status === 0 ? undefined : /GhostDB audit: .* that its where .*/.exec(stderr)?.[0]
  console.log(`${title}\n  ${report ?? "NO AUDIT HAS FAILED A TEST"}`)
  if (report === undefined) process.exitCode = 1
}
