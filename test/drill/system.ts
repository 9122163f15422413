/** What the operating system does to the servers that a drill has started. */
import { execFile } from "node:child_process"
import { readFileSync } from "node:fs"
import { promisify } from "node:util"
import { Effect, Fiber } from "effect"
import { expect } from "vitest"
import { until } from "../support/until.ts"

/** The letter of a process's state. One that is gone has `Z`, as it has until its parent has noticed its end. */
const stateOf = (pid: number) => {
  try {
    return /^State:\s+(\w)/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]
  } catch {
    return "Z"
  }
}

/** Sends a signal, unless the process has just ended. */
const send = (pid: number, signal: NodeJS.Signals) => Effect.ignore(Effect.try(() => process.kill(pid, signal)))

export const childrenOf = (pid: number): ReadonlyArray<number> =>
  (readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").match(/\d+/g) ?? []).map(Number)

const suspend = (pid: number) =>
  Effect.andThen(
    send(pid, "SIGSTOP"),
    until(() => stateOf(pid) === "T" || stateOf(pid) === "Z")
  )

/** Suspends a server and its children, and gives their ids. The server comes first, so that it starts no more. */
const suspendAll = (pid: number) =>
  Effect.gen(function* () {
    yield* suspend(pid)
    const children = childrenOf(pid)
    yield* Effect.forEach(children, suspend)
    return [...children, pid]
  })

/** Kills a server and its children at one stroke. */
export const killAll = (pid: number) =>
  Effect.gen(function* () {
    const all = yield* suspendAll(pid)
    yield* Effect.forEach(all, (one) => send(one, "SIGKILL"))
    yield* until(() => all.every((one) => stateOf(one) === "Z"))
  })

/** Freezes a server while `meanwhile` runs. `probe` asks it something, and must get its answer only afterwards. */
export const frozen = <E, R>(
  pid: number,
  probe: Effect.Effect<unknown, unknown>,
  meanwhile: Effect.Effect<unknown, E, R>
) =>
  Effect.gen(function* () {
    let isAnswered = false
    const asked = Effect.map(probe, () => {
      isAnswered = true
    })
    const whileFrozen = Effect.gen(function* () {
      const probing = yield* Effect.forkChild(asked)
      yield* meanwhile
      expect(isAnswered, "whether the frozen server has answered").toBe(false)
      return probing
    })
    const thaw = (all: ReadonlyArray<number>) => Effect.forEach(all, (one) => send(one, "SIGCONT"))
    yield* Fiber.join(yield* Effect.acquireUseRelease(suspendAll(pid), () => whileFrozen, thaw))
  })

/** Limits a running process's memory (`data`) or the size of its files (`fsize`), as the user that owns it. */
export const limit = (
  pid: number,
  resource: "data" | "fsize",
  bytes: number | "unlimited",
  owner?: { readonly uid: number; readonly gid: number }
) => Effect.tryPromise(() => promisify(execFile)("prlimit", [`--pid=${pid}`, `--${resource}=${bytes}:`], { ...owner }))
