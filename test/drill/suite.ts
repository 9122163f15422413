/** Makes tests of the drill's cases. */

import { mkdtempSync } from "node:fs"
import { join } from "node:path"
import { monitorEventLoopDelay } from "node:perf_hooks"
import { Cause, Effect, Exit } from "effect"
import { beforeAll, describe, inject, it } from "vitest"
import * as Redis from "../redis/programs.ts"
import * as Postgres from "../support/postgres.ts"
import { hasPrlimit } from "../support/tools.ts"
import { type Case, run } from "./run.ts"
import { buildInto } from "./setUps.ts"
import { nameOf } from "./table.ts"

/** The shortest timeout of the set-ups. A machine that stalls for so long adds an incident of its own. */
const stallMillis = 500

/** The limit on a case only catches hangs. */
const timeout = 600_000

/** Runs a case, and prints its log if it fails. A failure on a machine that has stalled is tried again. */
const attempt = async (one: Case, built: string, signal: AbortSignal, retries: number): Promise<void> => {
  const lines: Array<string> = []
  const log = (text: string) => void lines.push(`${performance.now().toFixed(1)} ${text.trim().slice(0, 1000)}`)
  const delays = monitorEventLoopDelay()
  delays.enable()
  const exit = await Effect.runPromiseExit(run(one, built, log), { signal })
  delays.disable()
  if (Exit.isSuccess(exit)) return
  const error = Cause.squash(exit.cause)
  console.log([...lines, error].join("\n"))
  if (delays.max / 1e6 < stallMillis || retries === 0 || signal.aborted) throw error
  return attempt(one, built, signal, retries - 1)
}

export const suite = (cases: ReadonlyArray<Case>): void => {
  describe.skipIf(!Postgres.isInstalled || !Redis.isInstalled || !hasPrlimit)("the taught service survives", () => {
    let built = ""
    beforeAll(() => {
      built = mkdtempSync(join(inject("programs"), "drill-"))
      return buildInto(built)
    })
    for (const one of cases) it(nameOf(one), ({ signal }) => attempt(one, built, signal, 2), timeout)
  })
}
