/**
 * The commands of a near cache that stands on a **wrapper**: a user's own service around a client. Only the wrapper
 * knows which entry a key stands for, and it may decide that for each caller. So the near cache calls the wrapper for
 * every command, and steps in beneath it, where the keys are those that the servers see:
 *
 *     as the layers are built:   store -> near cache -> wrapper -> client
 *     as a command runs:         store -> wrapper -> near cache -> client
 *
 * For example, `get("a")` goes to the wrapper with the option `beneathWrapper`. The wrapper calls `client.get("t1:a")`.
 * The client finds the option, which gives it `withNearCache(client)` to run the command on. That looks up `t1:a`.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Backend, Read, WriteOptions } from "../core/backend/Backend.ts"
import { withMiddleware } from "../core/backend/Middleware.ts"
import * as WarningLog from "../core/backend/WarningLog.ts"
import * as NearCommands from "./NearCommands.ts"
import * as NearReads from "./NearReads.ts"
import type { Tier } from "./Tier.ts"

const holdsNothing =
  "GhostDB: a near cache holds nothing, because the service of your own beneath it reads without reaching a client " +
  "of this package in the same fiber, and may answer each caller differently. Put that service above the near cache."

export const make = (wrapper: Backend, tier: Tier, publish: NearCommands.Publish): NearCommands.NearCommands => {
  /**
   * The context of the only client whose entries are held, since entries are held by key alone. If the wrapper was made
   * as `{ ...client, get }`, it is that client, and otherwise the first client that the wrapper calls.
   */
  let heldClient = wrapper.wrapper?.spreads?.context
  const commandsOn = (client: Backend) => {
    const reads = client.context === heldClient ? NearReads.make(client, tier) : client
    return NearCommands.of(client, reads, NearCommands.dropping(tier, publish))
  }
  const nearBackends = new WeakMap<Backend, Backend>()
  const withNearCache = (client: Backend): Backend => {
    // A further wrapper passes the option on to its own client.
    if (client.wrapper !== undefined) return client
    heldClient ??= client.context
    const near = nearBackends.get(client) ?? withMiddleware(client, { ...commandsOn(client), isNear: true })
    nearBackends.set(client, near)
    return near
  }
  /**
   * Adds the option `beneathWrapper`, and chains it to one that a near cache above this one may have set. `onClient`
   * runs when the command arrives at a real client, rather than at a further wrapper.
   */
  const steppingIn = <O extends WriteOptions>(options: O | undefined, onClient: () => void) => ({
    ...options,
    beneathWrapper: (client: Backend) => {
      if (client.wrapper === undefined) onClient()
      return options?.beneathWrapper?.(withNearCache(client)) ?? withNearCache(client)
    }
  })

  let hasReadFromClient = false
  const onClientRead = () => {
    hasReadFromClient = true
  }
  const warnIfBypassed = (read: Read | undefined) =>
    hasReadFromClient || read?._tag !== "Hit" ? Effect.void : WarningLog.warnOnce(wrapper.context, holdsNothing)
  const reads: NearReads.Reads = {
    get: (key, options) => Effect.tap(wrapper.get(key, steppingIn(options, onClientRead)), warnIfBypassed),
    getMany: (keys, options) =>
      Effect.tap(wrapper.getMany(keys, steppingIn(options, onClientRead)), ([first]) =>
        warnIfBypassed(first && Result.getOrUndefined(first))
      )
  }
  return NearCommands.of(wrapper, reads, (targets, options, write) =>
    Effect.suspend(() => {
      let hasReachedClient = false
      const sent = write(
        steppingIn(options, () => {
          hasReachedClient = true
        })
      )
      // A wrapper may write in another fiber, which the option does not reach. The keys are then dropped here.
      return Effect.onExit(sent, (exit) =>
        hasReachedClient ? Effect.void : NearCommands.dropWritten(tier, publish, targets, options, exit)
      )
    })
  )
}
