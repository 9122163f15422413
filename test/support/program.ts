/** Runs programs in their own processes: those of test/fixtures, `simulation`, and those of the documents. */
import { execFile } from "node:child_process"
import { join } from "node:path"
import { promisify } from "node:util"
import { inject } from "vitest"

/** The file of a program, bundled with all its imports: it starts in a fraction of the time that its sources take. */
export const program = (name: string): string => join(inject("programs"), `${name}.js`)

interface Options {
  /** The arguments of the program. */
  readonly args?: ReadonlyArray<string>
  /** The flags of Node.js. */
  readonly flags?: ReadonlyArray<string>
  /** The program is ended after so many milliseconds. */
  readonly timeout?: number
}

/** Runs a program until it ends by itself, and returns its output. */
export const run = async (
  name: string,
  { args = [], flags = [], timeout = 110_000 }: Options = {}
): Promise<string> => {
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, program(name), ...args], { timeout })
  return stdout
}
