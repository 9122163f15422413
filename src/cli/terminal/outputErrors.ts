/** What happens when standard output or standard error cannot be written, as with a closed pipe or a full disk. */
import { writeSync } from "node:fs"
import { exitCodes } from "./exit.ts"

/** A reader such as `head` may stop early. That is no error, so the process exits as if SIGPIPE had ended it. */
const brokenPipe = 141

const end = (error: NodeJS.ErrnoException) => {
  if (error.code === "EPIPE") process.exit(brokenPipe)
  try {
    writeSync(2, `ghostdb: the output cannot be written: ${error.code ?? error.message}\n`)
  } catch {
    // There is nowhere left to report it.
  }
  process.exit(exitCodes.notWritten)
}

const goOn = () => {}

const replace = (before: (error: Error) => void, after: (error: Error) => void): void => {
  for (const stream of [process.stdout, process.stderr])
    stream.off("error", before).off("error", after).on("error", after)
}

/** Makes a failed write end the process, since its output would be incomplete. */
export const endProcess = (): void => replace(goOn, end)

/** Makes the process ignore failed writes. Servers use this, since their clients matter more than their log. */
export const ignore = (): void => replace(end, goOn)
