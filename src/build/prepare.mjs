/**
 * Builds the package where it is installed or packed from a git URL, which has no `dist`. npm and Yarn 1 run it there,
 * and pnpm runs `prepack`. In a clone, `npm ci` stays quick.
 */
import { spawnSync } from "node:child_process"
import { existsSync } from "node:fs"
import process from "node:process"

const { npm_command: command, npm_config_user_agent: agent = "", npm_package_resolved: resolved } = process.env
// `prepack` has built a folder that npm packs, but npm does not run that script for a git URL.
const isBuilt = (command === "pack" || command === "publish") && existsSync("dist")
// npm has resolved only what it installs as a dependency, or packs.
if ((resolved !== undefined && !isBuilt) || agent.startsWith("yarn/1.")) {
  const { status } = spawnSync("npm run build", { stdio: "inherit", shell: true })
  process.exitCode = status ?? 1
}
