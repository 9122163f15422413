/** Runs a command line as a terminal does, in a process group of its own. */
import { spawn } from "node:child_process"
import { once } from "node:events"
import process from "node:process"

/** Starts a job. `interrupt` ends it as Ctrl-C does, and `closed` resolves when its last process has ended. */
export const start = (command: string, cwd: string, env: NodeJS.ProcessEnv) => {
  const shell = spawn("sh", ["-c", command], { cwd, env, detached: true, stdio: ["ignore", "pipe", "pipe"] })
  const closed = once(shell, "close")

  // A signal to the laboratory's group misses the job, whose server would keep its port and fail the next run.
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
    const forward = () => {
      process.kill(-shell.pid!, signal)
      process.kill(process.pid, signal)
    }
    process.once(signal, forward)
    shell.once("close", () => process.off(signal, forward))
  }

  const interrupt = async () => {
    process.kill(-shell.pid!, "SIGINT")
    await closed
  }
  return { closed, interrupt, stderr: shell.stderr, stdout: shell.stdout }
}
