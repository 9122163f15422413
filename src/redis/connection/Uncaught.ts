/**
 * Keeps the failures of a connection from ending the process. `ioredis` drops some promises and listens to some errors
 * only once, and Node.js ends a process at an unhandled rejection or at an `error` event without a listener.
 *
 * Only connections that this package makes are changed, never the program's own client or a prototype.
 */
import * as Predicate from "effect/Predicate"
import type { Redis } from "ioredis"
import type { Settings } from "../../model/GhostDBConfig.js"
import * as Silence from "./Silence.js"

const ignore = () => {}

/**
 * `ioredis` sends commands of its own and drops their promises: `ASKING` before a redirected command and, in version 5,
 * `SELECT` and `SUBSCRIBE` on a new connection. A caller that awaits a command still gets its rejection.
 */
const handleRejections = (node: Redis) => {
  const { sendCommand } = node
  node.sendCommand = (command, stream) => {
    // A callback handles the rejection already, so the cache's commands need not pay for another promise.
    if (Reflect.get(command, "callback") === undefined) command.promise.catch(ignore)
    return sendCommand.call(node, command, stream)
  }
}

/**
 * `ioredis` listens to the first error of a socket only. A TLS socket stays open after a damaged record or an alert,
 * and fails again when it is reset or times out.
 */
const handleErrors = (node: Redis) => {
  node.on("error", ignore)
  node.on("connect", () => {
    const { stream } = node
    stream.on("error", () => stream.destroy())
  })
}

/** The private part of a client under Sentinel that makes its connections to the Sentinels. */
interface SentinelConnector {
  connectToSentinel: (...args: ReadonlyArray<unknown>) => Redis
}

const isSentinelConnector = (connector: unknown): connector is SentinelConnector =>
  Predicate.hasProperty(connector, "connectToSentinel") && Predicate.isFunction(connector.connectToSentinel)

/**
 * Guards a connection that is not open yet against these failures and against a silent server. The same goes for those
 * that are made from it: its duplicates, by which a Cluster asks for its slots, and its connections to Sentinels.
 */
export const guard = (node: Redis, settings: Settings): Redis => {
  handleRejections(node)
  handleErrors(node)
  Silence.watch(node, settings)
  const { duplicate } = node
  Object.assign(node, { duplicate: (options?: object) => guard(Reflect.apply(duplicate, node, [options]), settings) })
  const connector: unknown = Reflect.get(node, "connector")
  if (isSentinelConnector(connector)) {
    const { connectToSentinel } = connector
    connector.connectToSentinel = (...args) => guard(connectToSentinel.call(connector, ...args), settings)
  }
  return node
}
