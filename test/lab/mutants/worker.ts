/**
 * A pool for vitest that keeps its worker from one run to the next. A new one loads Effect and the package and runs them
 * unoptimized, which takes many times as long as the tests that kill most mutants.
 */
import { EventEmitter } from "node:events"
import { ForksPoolWorker, type PoolOptions, type PoolRunnerInitializer, type PoolWorker } from "vitest/node"

export interface Worker extends PoolRunnerInitializer {
  /** Ends the worker's process, even in an endless loop. The next run starts another. */
  end(): Promise<void>
}

const name = "kept"

export const keep = (): Worker => {
  let kept: ForksPoolWorker | undefined
  /** The listeners of the current run. */
  const events = new EventEmitter()

  const end = async () => {
    const ending = kept
    kept = undefined
    events.removeAllListeners()
    await ending?.stop()
  }

  const start = async (options: PoolOptions) => {
    const fork = new ForksPoolWorker(options)
    await fork.start()
    for (const event of ["message", "error", "exit"]) {
      fork.on(event, (...args) => {
        if (kept !== fork) return
        if (event === "exit") kept = undefined
        if (events.listenerCount(event) > 0) events.emit(event, ...args)
      })
    }
    kept = fork
  }

  const answer = (type: "started" | "stopped") =>
    void events.emit("message", { type, __vitest_worker_response__: true })

  const createPoolWorker = (options: PoolOptions): PoolWorker => {
    const isNew = kept === undefined
    /** Vitest sends no `stop` to a worker that it has given up. */
    let hasFinished = false
    return {
      name,
      cacheFs: true,
      on: (event, listener) => void events.on(event, listener),
      off: (event, listener) => void events.off(event, listener),
      deserialize: (data) => data,
      start: async () => (isNew ? start(options) : undefined),
      stop: async () => (hasFinished ? void events.removeAllListeners() : end()),
      send(message) {
        if (message.type === "start" && !isNew) answer("started")
        else if (message.type === "stop") {
          hasFinished = true
          answer("stopped")
        } else if (message.type === "run") {
          // A worker gets the configuration at its start, but each run has its own filter and time limits.
          const context = { ...message.context, config: options.project.serializedConfig }
          kept?.send({ ...message, context })
        } else kept?.send(message)
      }
    }
  }
  return { name, createPoolWorker, end }
}
