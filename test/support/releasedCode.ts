/**
 * The releases on record, and the bundles of their code. Only the previous release's are in the tree, and older ones
 * come from git's history. This file is outside `test/released`, because the laboratories also import it on Effect 4.
 */
import { execFileSync } from "node:child_process"
import { randomUUID } from "node:crypto"
import { existsSync, mkdirSync, renameSync, writeFileSync } from "node:fs"
import { dirname, resolve } from "node:path"

/** The folders of the releases on record, the oldest first: a version and the commit from which it was built. */
export const releases = [
  "0.1.0-61ab8d7",
  "0.1.0-450521b",
  "0.1.0-7e3bb5f",
  "0.2.0-8f2ed6e",
  "0.3.0-7b125c3",
  "0.4.0-65f182a",
  "0.5.0-1e3acdd",
  "0.6.0-f53ebfb",
  "0.7.0-78c141e",
  "0.8.0-c0bb0de",
  "0.9.0-793bfd2",
  "0.10.0-e14565d",
  "0.11.0-68d9281"
] as const

/** The folder of a release on record. */
export type ReleaseName = (typeof releases)[number]

/** The last release on record. Only this one must run beside the sources under the guarantee. */
export const previous: ReleaseName = releases[releases.length - 1]!

/** Whether a text is the folder of a release on record. */
export const isRelease = (name: string): name is ReleaseName => releases.some((release) => release === name)

/** The last content of a file that was deleted. */
const fromHistory = (project: string, path: string): Buffer => {
  const git = (...args: ReadonlyArray<string>) =>
    execFileSync("git", args, { cwd: project, stdio: "pipe", maxBuffer: Number.POSITIVE_INFINITY })
  try {
    const deletion = git("rev-list", "--max-count=1", "HEAD", "--", path).toString().trim()
    if (deletion === "") throw new Error("no commit has the file")
    return git("cat-file", "blob", `${deletion}^:./${path}`)
  } catch (cause) {
    throw new Error(
      `${path} is only in git's history, and cannot be read from it here. ` +
        "In a shallow clone, run `git fetch --unshallow`, or give actions/checkout `fetch-depth: 0`. " +
        "In an export without .git, or without git, install git and work in a clone. " +
        "`npm test` and the default stages of .ci/run need no history.",
      { cause }
    )
  }
}

/**
 * The path of a release's bundle. An older one is first copied into `build/released`, which is inside the project, so
 * that it imports the same Effect as the sources.
 */
export const bundleOf = (
  release: string,
  file: "package.mjs" | "package-v4.mjs" = "package.mjs",
  project = "."
): string => {
  if (!isRelease(release)) throw new Error(`"${release}" is none of the releases on record: ${releases.join(", ")}`)
  const path = `test/released/${release}/${file}`
  if (release === previous) return resolve(project, path)
  const copy = resolve(project, "build/released", release, file)
  if (!existsSync(copy)) {
    const code = fromHistory(project, path)
    // Another worker may import the copy at any moment, so it gets its name only when it is whole.
    const unfinished = `${copy}.${randomUUID()}`
    mkdirSync(dirname(copy), { recursive: true })
    writeFileSync(unfinished, code)
    renameSync(unfinished, copy)
  }
  return copy
}
