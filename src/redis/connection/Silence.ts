/**
 * Closes a connection whose server is silent. The timeouts of `ioredis` also run while this process is blocked, and
 * then close a healthy connection before its replies are read.
 */
import type { Redis } from "ioredis"
import type { Settings } from "../../model/GhostDBConfig.js"
import * as AsyncContext from "../../runtime/AsyncContext.js"
import { SilenceError } from "./Faults.js"

/** A timeout is counted in this many slices. A blocked process uses up only one, however long it is blocked. */
const slices = 16

/** The longest delay of a timer of Node.js, in milliseconds. */
const maxDelay = 2 ** 31 - 1

/**
 * A countdown that calls `onTimeout` once `progress` has stayed the same for `millis`. It rests while `progress` is
 * undefined. The returned function starts it, unless it runs.
 */
const countdown = (millis: number, progress: () => unknown, onTimeout: () => void): (() => void) => {
  let isRunning = false
  let last: unknown
  let left = slices
  // The check follows the timer by a turn of the event loop, in which waiting replies are read.
  const wait = () => setTimeout(() => setImmediate(check), Math.min(millis / slices, maxDelay)).unref()
  const check = () => {
    const current = progress()
    left = current === last ? left - 1 : slices
    last = current
    isRunning = current !== undefined && left > 0
    if (isRunning) wait()
    else if (current !== undefined) onTimeout()
  }
  return () => {
    if (isRunning) return
    isRunning = true
    last = undefined
    AsyncContext.outside(wait)
  }
}

/** Closes the connection if it is not made within `attemptTimeout`, or owes a reply and is silent for `deadline`. */
export const watch = (node: Redis, { attemptTimeout, deadline }: Settings): void => {
  /** The client has no socket while it asks Sentinels, whose connections have their own timeouts. */
  const isOpen = () => node.stream?.destroyed === false
  const connecting = countdown(
    attemptTimeout,
    () => (node.status !== "connecting" ? undefined : isOpen() ? node.stream : {}),
    () => node.stream.destroy(Object.assign(new Error("connect ETIMEDOUT"), { code: "ETIMEDOUT", syscall: "connect" }))
  )
  const owing = countdown(
    deadline,
    () => (isOpen() && node.commandQueue.length > 0 ? `${node.stream.localPort} ${node.stream.bytesRead}` : undefined),
    () => node.stream.destroy(new SilenceError())
  )
  node.on("connecting", connecting)
  const { sendCommand } = node
  node.sendCommand = (command, stream) => {
    owing()
    return sendCommand.call(node, command, stream)
  }
}
