/**
 * The client's side of fences on nodes. A **fence** is a token that is taken before a load. A write of the key
 * **voids** it, and the node then refuses the loaded value.
 *
 * | server                                              | gives                                                |
 * | --------------------------------------------------- | ---------------------------------------------------- |
 * | one of this package's nodes                         | one fence for all its keys, in the answer to a ping  |
 * | a **gateway** to a store like Redis (`fencesByKey`) | one for each key, which is kept until it is released |
 * | one of GhostDB's Go servers (`fences: false`)       | none                                                 |
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import type { Entry, Fenced, FenceOptions, KeyResult, Located, Read, WriteOptions } from "../../core/backend/Backend.ts"
import * as Fence from "../../core/model/Fence.ts"
import type { ForkWrite } from "../../core/runtime/BackgroundWrites.ts"
import * as ClusterState from "../cluster/ClusterState.ts"
import { request } from "../cluster/ownRequest.ts"
import * as Routing from "../cluster/Routing.ts"
import * as Dialects from "../protocol/Dialects.ts"
import { type OwnRequest, send, takeFences } from "../protocol/HandoffRequests.ts"
import { type Environment, now } from "./Command.ts"
import { nodeForWrite, routeKey } from "./Execute.ts"

/**
 * An entry's fence, with the flags that tell the node what kind of write carries it:
 *
 * - `keepingVersion`: the cached values that were computed from the key stay valid.
 * - `forWrite`: the write is explicit, as in a `refresh`. Unlike a load after a miss, it voids other loads' fences.
 * - A `purpose`: such a write stores a user's value, or is a put with a TTL of 0 that removes only a loaded one. After
 *   an outage, nodes need that to decide which of two writes stays. A gateway takes none, so it is left out unless the
 *   server is known to be no gateway.
 */
export const flagged = (
  env: Environment,
  { fence, key }: Entry,
  options: WriteOptions | undefined
): Fence.Fence | undefined => {
  if (fence === undefined) return undefined
  const own = options?.keepsVersions === true ? Fence.keepingVersion(fence) : fence
  if (options?.fill !== "replace") return own
  const { purpose } = options
  const takesPurpose = purpose !== undefined && nodeForWrite(env, key)?.fencesByKey === false
  return Fence.forWrite(takesPurpose ? Fence.withPurpose(own, purpose) : own)
}

/** Reads the answer to a `get` that has carried a fence, to ask whether the key is still unwritten. */
export const stillHolds = (result: KeyResult<Read>): boolean =>
  Result.isSuccess(result) && result.success._tag === "Miss" && result.success.fence?.text === Fence.stillHolds

const ask = <A>(env: Environment, node: string, own: OwnRequest<A>) =>
  env.unlessSilent(node, request(env, node, own, now(env) + env.settings.attemptTimeout), Effect.fail)

/** Asks one node for the texts of its keys' fences. */
const textsOn = Effect.fnUntraced(function* (
  env: Environment,
  to: ClusterState.NodeState,
  keys: ReadonlyArray<string>,
  isExact: boolean,
  isWatch: boolean
) {
  if (to.fences === false) return []
  if (to.fencesByKey !== true) {
    const greeting = yield* ask(env, to.node, Dialects.greet)
    // The answer is recorded, because with a configured `dialect` no first ping may have told the client whether the
    // node has fences.
    yield* env.cluster.state.update((self) => ClusterState.capabilitiesKnown(self, to.node, greeting))
    // The answer `byKey` shows that the node is a gateway.
    if (greeting.fence !== Fence.byKey)
      return keys.map(() => (isWatch && greeting.fence ? Fence.asWatch(greeting.fence) : greeting.fence))
  }
  return yield* ask(env, to.node, takeFences(keys, isExact, isWatch))
})

const byNode = (env: Environment, keys: ReadonlyArray<string>): Map<ClusterState.NodeState, Array<string>> => {
  const [state, time] = [env.cluster.state.current, now(env)]
  const groups = new Map<ClusterState.NodeState, Array<string>>()
  for (const key of keys) {
    // The members of a raft cluster share their fences.
    const leader = routeKey(env, state, key, "write", time)
    const to = leader === "no leader" ? Routing.firstLiveOwner(state, key) : leader
    if (typeof to !== "string" && groups.get(to)?.push(key) === undefined) groups.set(to, [key])
  }
  return groups
}

/**
 * Gets the fences of keys, asking each node for all its keys together. A key whose node does not answer gets
 * `Fence.broken`, which no write passes.
 *
 * With `isWatch`, only an unconditional `put` or `add` voids the fence, so a removal that carries it spares a value
 * that was put. `isExact` is only passed on to a gateway's store.
 */
export const take = (
  env: Environment,
  forkWrite: ForkWrite,
  located: ReadonlyArray<Located>,
  isExact: boolean,
  options: FenceOptions | undefined
): Effect.Effect<ReadonlyArray<Fence.Fence | undefined>> =>
  Effect.suspend(() => {
    const keys = located.map(({ key }) => key)
    const groups = byNode(env, keys)
    const found = new Map<string, Fence.Fence | undefined>()
    const askNode = ([to, keys]: [ClusterState.NodeState, Array<string>]) =>
      Effect.ignore(
        Effect.map(textsOn(env, to, keys, isExact, options?.isWatch === true), (texts: ReadonlyArray<unknown>) => {
          for (const [at, key] of keys.entries()) {
            const text = texts[at]
            found.set(key, typeof text === "string" ? { text } : undefined)
          }
        })
      )
    const asked = Effect.forEach(groups, askNode, { concurrency: "unbounded", discard: true })
    const releaseAll = Effect.suspend(() => {
      const taken = [...found].flatMap(([key, fence]) => (fence === undefined ? [] : { key, fence }))
      return release(env, forkWrite, taken)
    })
    // A gateway's fences must be released even if the caller is interrupted.
    const hasGateway = [...groups.keys()].some(({ fencesByKey }) => fencesByKey === true)
    return Effect.map(hasGateway ? outlivingCaller(asked, releaseAll, forkWrite) : asked, () =>
      keys.map((key) => (found.has(key) ? found.get(key) : Fence.broken))
    )
  })

/** Runs a request to its end even if the caller is interrupted, and then runs `undo` in the background. */
const outlivingCaller = (request: Effect.Effect<void>, undo: Effect.Effect<void>, forkWrite: ForkWrite) =>
  Effect.uninterruptibleMask((restore) =>
    Effect.flatMap(Effect.forkDetach(Effect.interruptible(request)), (fiber) =>
      Effect.onInterrupt(restore(Fiber.join(fiber)), () => forkWrite(Effect.andThen(Fiber.await(fiber), undo)))
    )
  )

/** Releases a gateway's unused fences, in the background. */
export const release = (env: Environment, forkWrite: ForkWrite, unused: ReadonlyArray<Fenced>): Effect.Effect<void> =>
  Effect.suspend(() => {
    const groups = new Map<string, Array<readonly [key: string, fence: string]>>()
    for (const { fence, key } of unused) {
      const to = Routing.firstLiveOwner(env.cluster.state.current, key)
      if (typeof to === "string" || to.fencesByKey !== true) continue
      const one = [key, fence.text] as const
      if (groups.get(to.node)?.push(one) === undefined) groups.set(to.node, [one])
    }
    const deadline = now(env) + env.settings.attemptTimeout
    return Effect.forEach(
      groups,
      ([node, unused]) =>
        forkWrite(Effect.ignore(request(env, node, send({ _tag: "ReleaseFences", unused }), deadline))),
      { discard: true }
    )
  }).pipe(Effect.uninterruptible)
