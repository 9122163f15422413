/** Plants bugs in a copy of the package, one at a time, and runs the simulation on it. */
import { spawnSync } from "node:child_process"
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { fileURLToPath } from "node:url"
import { type Bug, bugs, planted } from "./bugs.js"

const root = fileURLToPath(new URL("../../..", import.meta.url))

/** Runs the simulation on a copy with the bug. Returns its output about the first seed that breaks a promise. */
const find = (
  { isFresh = false, name }: Bug,
  sources: ReadonlyMap<string, string>,
  seeds: number
): string | undefined => {
  const folder = mkdtempSync(join(tmpdir(), "ghostdb-planted-"))
  try {
    for (const part of [
      "src",
      "test/lab/simulation",
      "test/lab/fresh",
      "test/support",
      "package.json",
      "tsconfig.json"
    ]) {
      cpSync(join(root, part), join(folder, part), { recursive: true })
    }
    symlinkSync(join(root, "node_modules"), join(folder, "node_modules"))
    for (const [file, source] of sources) writeFileSync(join(folder, file), source)
    const { stderr, stdout } = spawnSync(
      process.execPath,
      [
        ...["--import", "tsx", "test/lab/simulation/main.ts", "--brief", "--seeds", String(seeds)],
        ...(isFresh ? ["--fresh"] : [])
      ],
      { cwd: folder, encoding: "utf8" }
    )
    if (stderr !== "") throw new Error(`${name}: ${stderr}`)
    return /^seed [^:]*/m.exec(stdout)?.[0]
  } finally {
    rmSync(folder, { recursive: true })
  }
}

/** The package's sources with a bug. Throws if the bug does not fit them. */
export const sourcesWith = (bug: Bug): ReadonlyMap<string, string> =>
  planted(bug, (file) => readFileSync(join(root, file), "utf8"))

/** Plants each bug and prints which seed finds it. Returns true if all were found. */
export const plant = (seeds: number, onlyFresh: boolean): boolean => {
  // Prepare all copies first, so that a bug that does not fit fails at once.
  const copies = bugs
    .filter(({ isFresh }) => isFresh === true || !onlyFresh)
    .map((bug) => ({ bug, sources: sourcesWith(bug) }))
  let missed = 0
  for (const { bug, sources } of copies) {
    const found = find(bug, sources, seeds)
    if (found === undefined) missed++
    console.log(`| ${bug.name} | ${found ?? `not found in ${seeds} seeds`} |`)
  }
  return missed === 0
}
