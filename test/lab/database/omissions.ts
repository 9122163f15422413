/**
 * Removes each `Outbox.reads` from a copy of `examples/web-service` in turn, runs its tests,
 * and prints what `auditAll` reports: `npm run lab -- omissions`. Exits with 1 unless the whole service passes, and an
 * audit fails a test for each omission.
 */
import { spawnSync } from "node:child_process"
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { fileURLToPath } from "node:url"

const root = fileURLToPath(new URL("../../..", import.meta.url))
const service = join("examples", "web-service")
const whole = readFileSync(join(root, service, "Database.ts"), "utf8")

const omissions = (whole.match(/yield\* Outbox\.reads\(.*/g) ?? []).map((code) => ({
  code,
  source: whole.replace(code, "")
}))
if (omissions.length === 0) throw new Error("the service has no Outbox.reads")

/** Runs the service's tests with this source of `Database.ts`. */
const testWith = (source: string) => {
  mkdirSync(join(root, "build"), { recursive: true })
  const folder = mkdtempSync(join(root, "build", "omissions-"))
  try {
    cpSync(join(root, service), join(folder, service), { recursive: true })
    writeFileSync(join(folder, service, "Database.ts"), source)
    return spawnSync("npx", ["vitest", "run", "--dir", folder], { cwd: root, encoding: "utf8" })
  } finally {
    rmSync(folder, { recursive: true })
  }
}

const control = testWith(whole)
if (control.status !== 0) throw new Error(`the whole service fails its tests:\n${control.stderr}`)

for (const { code, source } of omissions) {
  const { status, stderr } = testWith(source)
  const report = status === 0 ? undefined : /GhostDB audit: .*/.exec(stderr)?.[0]
  console.log(`without ${code}\n  ${report ?? "NO AUDIT HAS FAILED A TEST"}`)
  if (report === undefined) process.exitCode = 1
}
