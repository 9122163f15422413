/** Runs once before all tests: puts their temporary files into one folder, which is removed after the run. */
import { chmodSync, mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { share } from "./redis/shared.js"

export default (): (() => Promise<void>) => {
  const before = process.env.TMPDIR
  const folder = mkdtempSync(join(tmpdir(), "ghostdb-tests-"))
  // When root runs the tests, PostgreSQL runs as another user, who must be able to reach its own folder in this one.
  chmodSync(folder, 0o711)
  process.env.TMPDIR = folder
  const endServers = share()
  return async () => {
    await endServers()
    if (before === undefined) delete process.env.TMPDIR
    else process.env.TMPDIR = before
    rmSync(folder, { recursive: true, force: true })
  }
}
