/** Nodes in processes of their own, started as users do. */
import { type ChildProcess, spawn } from "node:child_process"
import { once } from "node:events"
import { connect } from "node:net"
import { Effect } from "effect"
import { freePort } from "../../support/ports.ts"
import { poll } from "../../support/until.ts"

export const host = "127.0.0.1"

export const isListening = (port: number) =>
  Effect.promise(async () => {
    const socket = connect(port, host)
    const isThere = await once(socket, "connect").then(
      () => true,
      () => false
    )
    socket.destroy()
    return isThere
  })

export const ended = (child: ChildProcess) =>
  child.exitCode === null && child.signalCode === null ? Effect.promise(() => once(child, "exit")) : Effect.void

/** Runs three nodes until the scope closes. `command` is the main file of the built `ghostdb` command. */
export const threeNodes = (command: string, optionsOf: (port: number) => ReadonlyArray<string>) =>
  Effect.gen(function* () {
    const ports = yield* Effect.all([freePort, freePort, freePort])
    const running = new Map<number, ChildProcess>()
    const start = (port: number, ...options: ReadonlyArray<string>) =>
      Effect.gen(function* () {
        const args = [command, "serve", "--nodes", "1", "--port", `${port}`, ...optionsOf(port), ...options]
        running.set(port, spawn(process.execPath, args, { stdio: "ignore" }))
        yield* poll(isListening(port), Boolean, `a node listens on port ${port}`)
      })
    const end = (port: number, signal: "SIGTERM" | "SIGKILL") =>
      Effect.suspend(() => {
        const child = running.get(port)
        return child?.kill(signal) ? ended(child) : Effect.void
      })
    yield* Effect.addFinalizer(() => Effect.forEach([...running.keys()], (port) => end(port, "SIGKILL")))
    yield* Effect.forEach(ports, (port) => start(port), { concurrency: "unbounded" })
    const addresses = ports.map((port) => `${host}:${port}`)
    return { ports, addresses, start, end, childOf: (port: number) => running.get(port)! }
  })
