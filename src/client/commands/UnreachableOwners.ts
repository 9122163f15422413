/**
 * With `failover: "whenDown"`, a write fails if its key's node (the owner) times out, since other clients may still
 * read from that node. The owner's value is outdated all the same. So the key is deleted on the next node of the ring,
 * which records that as a **hint**. Any client that reaches both nodes delivers the hint, and the owner drops the
 * value.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Results } from "../../core/backend/Backend.ts"
import { type Environment, now } from "./Command.ts"
import { routeKey } from "./Execute.ts"
import { runMany } from "./MultiKeyCommand.ts"

/** Runs `write`, and then leaves a hint for each key that has failed in that way, within the same deadline. */
export const leavingHints = <A>(
  env: Environment,
  keys: ReadonlyArray<string>,
  write: (env: Environment) => Results<A>
): Results<A> => {
  if (env.settings.failover !== "whenDown") return write(env)
  return Effect.suspend(() => {
    const startedAt = env.startedAt ?? now(env)
    return Effect.tap(write(env), (results) => {
      const unwritten = keys.filter((key, at) => {
        const result = results[at]
        const hasFailed = result !== undefined && Result.isFailure(result) && result.failure._tag === "NoMoreServers"
        // The route is "gone" if the key's owner is dead, but may still be serving other clients.
        return hasFailed && routeKey(env, env.cluster.state.current, key, "write", now(env)) === "gone"
      })
      if (unwritten.length === 0) return Effect.void
      // A `delete` is sent instead of the write. It leaves the hint but stores no value, which the fallback node might
      // serve in a later outage.
      return runMany(
        { ...env, startedAt, registry: undefined, settings: { ...env.settings, failover: "standIn" } },
        {
          operation: "delete",
          access: "write",
          keys: unwritten,
          toRequest: (protocol, at) => protocol.delete(unwritten[at] ?? "")
        }
      )
    })
  })
}
