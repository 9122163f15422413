#!/usr/bin/env node
// Bun installs a git URL without building it. This file is in git, so that the command exists and names the remedy.
import { existsSync } from "node:fs"
import process from "node:process"

const main = new URL("../../dist/cli/main.js", import.meta.url)

if (existsSync(main)) await import(main.href)
else {
  console.error(
    "effect-ghostdb is not built: install the file that `npm pack --allow-git=all git+URL` makes. In a clone, run: npm run build"
  )
  process.exitCode = 1
}
