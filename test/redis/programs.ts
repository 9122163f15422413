/** The programs that the tests run. `REDIS_SERVER` chooses another server: `valkey-server`, or a path. */
import { spawnSync } from "node:child_process"

const chosen = process.env.REDIS_SERVER

export const serverProgram = chosen || "redis-server"

/** The command line client that comes with the server. */
export const cliProgram = serverProgram.replace(/server$/, "cli")

/** Whether the machine has the server. */
export const isInstalled = spawnSync(serverProgram, ["--version"]).status === 0

// Otherwise a misspelt name would pass, with no test run.
if (chosen && !isInstalled) throw new Error(`REDIS_SERVER names a program that does not run: ${chosen}`)
