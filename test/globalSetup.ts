/** Runs once before all tests: puts their temporary files into one folder, which is removed after the run. */
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { isInstalled } from "./redis/programs.js"
import { share } from "./redis/shared.js"

export default (): (() => Promise<void>) => {
  if (!isInstalled)
    console.log("passed over: what needs a Redis server, since there is no redis-server on this machine")
  const before = process.env.TMPDIR
  const folder = mkdtempSync(join(tmpdir(), "ghostdb-tests-"))
  process.env.TMPDIR = folder
  const endServers = share()
  return async () => {
    await endServers()
    if (before === undefined) delete process.env.TMPDIR
    else process.env.TMPDIR = before
    rmSync(folder, { recursive: true, force: true })
  }
}
