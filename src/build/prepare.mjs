/**
 * Builds the package where it is installed from a git URL, which has no `dist`. npm and Yarn 1 run it there, and pnpm
 * runs `prepack`. In a clone, `npm ci` stays quick.
 */
import { spawnSync } from "node:child_process"
import process from "node:process"

const { npm_command: command, npm_config_user_agent: agent = "", npm_package_resolved: resolved } = process.env
// Only a dependency has been resolved. What is packed by hand has been built by `prepack`.
const isDependency = resolved !== undefined && command !== "pack" && command !== "publish"
if (isDependency || agent.startsWith("yarn/1.")) {
  const { status } = spawnSync("npm", ["run", "build"], { stdio: "inherit", shell: true })
  process.exitCode = status ?? 1
}
