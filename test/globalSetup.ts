/** Runs once before all tests: puts their temporary files into one folder, which is removed after the run. */
import { chmodSync, mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { isInstalled } from "./redis/programs.js"
import { share } from "./redis/shared.js"
import * as Postgres from "./support/postgres.js"
import { hasBash, hasMkfifo, hasTerminal, isLinux } from "./support/tools.js"

const missing = Object.entries({
  "Redis 7 or newer (redis-server, redis-cli)": isInstalled,
  PostgreSQL: Postgres.isInstalled,
  bash: hasBash,
  mkfifo: hasMkfifo,
  // No program makes up for another system.
  "script, stty and tty": hasTerminal || !isLinux
}).flatMap(([name, isThere]) => (isThere ? [] : [name]))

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
    // The line comes last, so that it stands beside the runner's count of skipped tests.
    if (missing.length > 0) console.log(`To run the tests that this machine skips, install: ${missing.join("; ")}.`)
  }
}
