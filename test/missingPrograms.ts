/** Says after a run which programs the skipped tests need. */
import { isInstalled } from "./redis/programs.ts"
import * as PgBouncer from "./support/pgBouncer.ts"
import * as Postgres from "./support/postgres.ts"
import { hasBash, hasGit, hasMkfifo, hasPrlimit, hasTerminal, isLinux } from "./support/tools.ts"

const missing = Object.entries({
  "Redis 7 or newer (redis-server, redis-cli)": isInstalled,
  PostgreSQL: Postgres.isInstalled,
  PgBouncer: PgBouncer.isInstalled,
  bash: hasBash,
  git: hasGit,
  mkfifo: hasMkfifo,
  // No program makes up for another system.
  prlimit: hasPrlimit || !isLinux,
  "script, stty and tty": hasTerminal || !isLinux
}).flatMap(([name, isThere]) => (isThere ? [] : [name]))

export const teardown = (): void => {
  // The line comes last, so that it stands beside the runner's count of skipped tests.
  if (missing.length > 0) console.log(`To run the tests that this machine skips, install: ${missing.join("; ")}.`)
}
