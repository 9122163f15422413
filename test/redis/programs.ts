/** The programs that the tests run. `REDIS_SERVER` chooses another server: `valkey-server`, or a path. */
import { spawnSync } from "node:child_process"

const chosen = process.env.REDIS_SERVER

export const serverProgram = chosen || "redis-server"

/** The command line client that comes with the server. */
export const cliProgram = serverProgram.replace(/server$/, "cli")

/** The major version of a program, or 0 if it does not run. */
const versionOf = (program: string) => {
  const { status, stdout } = spawnSync(program, ["--version"], { encoding: "utf8" })
  return status === 0 ? Number(/(\d+)\.\d+\.\d+/.exec(stdout)?.[1] ?? 0) : 0
}

/** Many tests start servers with options of Redis 7, so an older server is only taken if it was chosen. */
const oldest = chosen ? 1 : 7

/** Whether the machine has the server and its client. Tests that need them are skipped otherwise. */
export const isInstalled = versionOf(serverProgram) >= oldest && versionOf(cliProgram) > 0

/** Whether the server is Valkey 9 or newer, whose Clusters may have several databases. */
export const isValkey9 = isInstalled && serverProgram.endsWith("valkey-server") && versionOf(serverProgram) >= 9

// Otherwise a misspelt name would pass, with no test run.
if (chosen && !isInstalled) throw new Error(`REDIS_SERVER needs two programs that run: ${chosen} and ${cliProgram}`)
