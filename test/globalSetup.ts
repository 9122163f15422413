/** Runs once before all tests: puts their temporary files into one folder, which is removed after the run. */
import { chmodSync, mkdtempSync } from "node:fs"
import { rm } from "node:fs/promises"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { share } from "./redis/shared.ts"

export default (): (() => Promise<void>) => {
  const before = process.env.TMPDIR
  const folder = mkdtempSync(join(tmpdir(), "ghostdb-tests-"))
  // When root runs the tests, PostgreSQL runs as another user, who must be able to reach its own folder in this one.
  chmodSync(folder, 0o711)
  process.env.TMPDIR = folder
  // From Node.js 22 on, the processes of a run then compile a module only once.
  process.env.NODE_COMPILE_CACHE = join(folder, "compiled")
  const endServers = share()
  return async () => {
    await endServers()
    if (before === undefined) delete process.env.TMPDIR
    else process.env.TMPDIR = before
    // A process writes its compiled modules as it exits, which the last ones may still be doing.
    await rm(folder, { recursive: true, force: true, maxRetries: 10 })
  }
}
