/** Runs the steps of a build, each in a process of its own. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import process from "node:process"
import { root } from "./effect4/paths.js"

/** Runs a program of Node.js in the project's folder. Rejects unless it succeeds. */
export const node = async (...args: ReadonlyArray<string>): Promise<void> => {
  const [status] = await once(spawn(process.execPath, args, { cwd: root, stdio: "inherit" }), "exit")
  if (status !== 0) throw new Error(`node ${args.join(" ")} ended with ${status}`)
}

/**
 * Writes the JavaScript and the declarations of the tsconfig `project` to `folder`, without checking types. It uses the
 * native compiler, which is faster than `tsc`.
 */
export const compile = (project: string, folder: string): Promise<void> =>
  node("node_modules/@typescript/native-preview/bin/tsgo", "--project", project, "--outDir", folder, "--noCheck")
