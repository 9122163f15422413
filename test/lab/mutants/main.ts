/**
 * Mutation testing with StrykerJS: `npm run lab -- mutate --help` explains the arguments. The first run installs Stryker
 * into `build/mutants`. The verdicts of all runs are in `judged.jsonl` there.
 */
import { spawn, spawnSync } from "node:child_process"
import { once } from "node:events"
import { chmodSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import process from "node:process"
import { fileURLToPath } from "node:url"
import { buildSync } from "esbuild"
import * as Job from "./job.ts"
import { BadRequest, type Request, requestOf, usage } from "./request.ts"

const root = fileURLToPath(new URL("../../..", import.meta.url))
const home = join(root, "build", "mutants")

const version = "10.3.0"

const packages = ["core", "instrumenter", "vitest-runner"].map((name) => `@stryker-mutator/${name}@~${version}`)

/** Installs the tools unless they are there. The runner takes its peer vitest from the project, in a folder above. */
const install = (): boolean => {
  const stamp = join(home, `installed-${version}`)
  if (existsSync(stamp)) return true
  console.log("Installing StrykerJS into build/mutants.")
  mkdirSync(home, { recursive: true })
  const flags = ["--ignore-scripts", "--legacy-peer-deps", "--no-audit", "--no-fund", "--loglevel=error"]
  const { status } = spawnSync("npm", ["install", "--prefix", home, ...flags, ...packages], { stdio: "inherit" })
  if (status === 0) writeFileSync(stamp, "")
  return status === 0
}

const run = async (request: Request): Promise<number> => {
  const job = mkdtempSync(join(home, "run-"))
  // Stryker kills the tests of a mutant that loops, and their temporary files stay. PostgreSQL may run as another user.
  const temporary = mkdtempSync(join(tmpdir(), "mutants-"))
  chmodSync(temporary, 0o711)
  try {
    process.env.MUTANTS_JOB = job
    Job.write("request", request)
    Job.write("record", join(home, "judged.jsonl"))
    // From the job's folder, these programs find Stryker.
    buildSync({
      entryPoints: ["run.ts", "plugins.ts"].map((file) => fileURLToPath(new URL(file, import.meta.url))),
      outdir: job,
      outExtension: { ".js": ".mjs" },
      bundle: true,
      format: "esm",
      platform: "node",
      packages: "external"
    })
    const child = spawn(process.execPath, [join(job, "run.mjs")], {
      cwd: root,
      stdio: "inherit",
      env: { ...process.env, TMPDIR: temporary, NODE_COMPILE_CACHE: join(temporary, "compiled") }
    })
    for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => child.kill(signal))
    const [status] = await once(child, "exit")
    return status ?? 1
  } finally {
    for (const folder of [job, temporary]) rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
  }
}

const args = process.argv.slice(2)
try {
  const request = args.includes("--help") ? undefined : requestOf(root, args)
  if (request === undefined) console.log(usage)
  else if (request.places.length === 0) console.log("No line of these sources has changed.")
  else process.exitCode = install() ? await run(request) : 1
} catch (error) {
  if (!(error instanceof BadRequest)) throw error
  console.error(`${error.message}\n\n${usage}`)
  process.exitCode = 2
}
