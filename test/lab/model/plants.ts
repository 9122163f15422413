/**
 * `npm run lab -- plants FILE.diff…`: measures the model by planted faults. Each diff is applied to a copy of the
 * sources, on which the model then makes its short run. With `--outbox`, that is the model of the outbox.
 */
import { execFileSync, spawnSync } from "node:child_process"
import { cpSync, mkdtempSync, rmSync, symlinkSync } from "node:fs"
import { tmpdir } from "node:os"
import { basename, join, resolve } from "node:path"
import process from "node:process"
import { parseArgs } from "node:util"
import { buildSync } from "esbuild"
import { outboxSeeds, shortRun } from "./shortRun.js"

const { positionals: diffs, values: flags } = parseArgs({
  allowPositionals: true,
  options: { outbox: { type: "boolean" } }
})
if (diffs.length === 0) {
  console.error("name the diffs, as in: npm run lab -- plants faults/*.diff")
  process.exit(2)
}

const runs = flags.outbox
  ? [
      ["--outbox", "--seeds", `${outboxSeeds}`],
      ["--outbox", "--programs", "test/lab/model/outbox/found.jsonl"]
    ]
  : [
      ...shortRun.map(({ seeds, servers }) => ["--seeds", `${seeds}`, "--servers", servers]),
      ["--programs", "test/lab/model/found.jsonl"]
    ]

/** The first finding of the model on the sources with this diff. */
const findingOf = (diff: string, copy: string): string | undefined => {
  for (const path of ["src", "test/lab", "test/redis", "test/support", "package.json", "tsconfig.json"])
    cpSync(path, join(copy, path), { recursive: true })
  symlinkSync(resolve("node_modules"), join(copy, "node_modules"))
  execFileSync("git", ["apply", resolve(diff)], { cwd: copy, stdio: "inherit" })
  const outfile = join(copy, "model.mjs")
  const entryPoints = ["test/lab/model/main.ts"]
  buildSync({
    absWorkingDir: copy,
    entryPoints,
    outfile,
    bundle: true,
    format: "esm",
    platform: "node",
    packages: "external",
    logLevel: "error"
  })
  for (const args of runs) {
    const { status, stderr, stdout } = spawnSync(process.execPath, [outfile, ...args, "--stories", "0"], {
      encoding: "utf8"
    })
    if (status === 0) continue
    const line = stdout.split("\n").find((line) => /: R\d+, /.test(line))
    if (line === undefined) throw new Error(`the model has failed without a finding:\n${stderr}`)
    return `${args.at(-1)}, ${line.split(": ", 2).join(": ")}`
  }
  return undefined
}

let found = 0
for (const diff of diffs) {
  const copy = mkdtempSync(join(tmpdir(), "ghostdb-plant-"))
  try {
    const finding = findingOf(diff, copy)
    if (finding !== undefined) found++
    console.log(`${basename(diff)}: ${finding ?? "missed"}`)
  } finally {
    rmSync(copy, { recursive: true })
  }
}
console.log(`The model has found ${found} of ${diffs.length}.`)
