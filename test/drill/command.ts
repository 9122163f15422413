/** Builds the `ghostdb` command, by which a drill starts its nodes. */
import { execFile } from "node:child_process"
import { existsSync } from "node:fs"
import { dirname, join } from "node:path"
import { promisify } from "node:util"
import { root } from "../docs/snippets.ts"

/** The edition for Effect 4 has no sources of the command, and lies in a folder of the project that has them. */
const mainLine = existsSync(join(root, "src/cli/main.ts")) ? root : dirname(root)

export const commandIn = (folder: string): string => join(folder, "cli", "main.js")

export const buildCommand = (folder: string): Promise<unknown> =>
  promisify(execFile)(process.execPath, [join(mainLine, "src/build/command.mjs"), dirname(commandIn(folder))])
