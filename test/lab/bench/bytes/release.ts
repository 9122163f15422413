/** The sources of the previous release, from git's history. */
import { execFile } from "node:child_process"
import { mkdtemp, rm } from "node:fs/promises"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { promisify } from "node:util"
import { Effect } from "effect"
import { previous } from "../../../support/releasedCode.ts"
import { root } from "../compile.ts"
import { ProcessError } from "../processes.ts"

/** A folder with the files of the previous release's commit. It is removed with the scope. */
export const checkOut = Effect.gen(function* () {
  const folder = yield* Effect.acquireRelease(
    Effect.promise(() => mkdtemp(join(tmpdir(), "effect-ghostdb-release-"))),
    (folder) => Effect.promise(() => rm(folder, { recursive: true, force: true }))
  )
  const commit = previous.slice(previous.lastIndexOf("-") + 1)
  const archive = join(folder, "release.tar")
  yield* Effect.tryPromise({
    try: () => promisify(execFile)("git", ["archive", "--output", archive, commit], { cwd: root }),
    catch: (cause) =>
      new ProcessError({
        message: `${previous} cannot be read from git's history. In a shallow clone, run \`git fetch --unshallow\`. ${cause}`
      })
  })
  yield* Effect.promise(() => promisify(execFile)("tar", ["-xf", archive], { cwd: folder }))
  return folder
})
