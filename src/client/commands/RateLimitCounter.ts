/**
 * Counts rate limits on the nodes that have the command `count`, which raft members and Go servers (no `fences`) lack.
 * The result is undefined if a key's node cannot count. Nodes that turn out to lack the command are remembered.
 */
import * as Effect from "effect/Effect"
import type { Counter } from "../../core/model/RateLimitProtocol.ts"
import * as Telemetry from "../../core/telemetry/Telemetry.ts"
import { count } from "../protocol/RateLimitRequest.ts"
import { type Environment, now } from "./Command.ts"
import { nodeForWrite, runKeyed } from "./Execute.ts"

/** After how many milliseconds a node that did not know the command is asked again: it may have been upgraded. */
const askAgainAfter = 10_000

const cannotCount = Effect.succeed(undefined)

export const counter = (env: Environment): Counter => {
  const recorder = Telemetry.recorder("count", env.registry)
  /** The nodes that did not know the command, and when each is asked again. */
  const unable = new Map<string, number>()

  const isUnable = (key: string): boolean => {
    const to = nodeForWrite(env, key)
    if (to === undefined) return env.cluster.state.current.counts.raft > 0
    if (to.dialect === "raft" || to.fences === false) return true
    for (const [node, until] of unable) if (until <= now(env)) unable.delete(node)
    return unable.has(to.node)
  }

  return (key, request) =>
    Effect.suspend(() => {
      if (isUnable(key)) return cannotCount
      const sent = runKeyed(env, recorder, key, "write", (protocol) => count(protocol, key, request))
      return Effect.map(sent, (result) => {
        if (typeof result !== "string") return result
        const to = result === "UNKNOWN" ? nodeForWrite(env, key) : undefined
        if (to !== undefined) unable.set(to.node, now(env) + askAgainAfter)
        return undefined
      })
    })
}
