/** Builds the `ghostdb` command, by which a drill starts its nodes. */
import { execFile } from "node:child_process"
import { dirname, join } from "node:path"
import { promisify } from "node:util"
import { root } from "../docs/snippets.ts"

export const commandIn = (folder: string): string => join(folder, "cli", "main.js")

export const buildCommand = (folder: string): Promise<unknown> =>
  promisify(execFile)(process.execPath, [join(root, "src/build/command.ts"), dirname(commandIn(folder))])
