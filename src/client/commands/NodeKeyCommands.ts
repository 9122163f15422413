/**
 * `get`, `put`, `add` and `delete` on GhostDB's nodes. Each makes its request, and `runKeyed` or `runMany` sends it.
 *
 * A **fence** is a token that is taken before a load. A write of the key **voids** it, and the node then refuses the
 * loaded value. GhostDB's Go servers have none, and a **gateway** (`fencesByKey`) passes on those of the server behind
 * it. A fence's text also carries flags for the write. A **fill** stores a loaded value: after a miss (`"load"`), or at
 * a user's request (`"replace"`). A write on a node with fences also removes the **key's version**: a small entry
 * beside the key, whose removal ends the cached values that were computed from it.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import type { Backend, Commands, Entry, Read, ReadOptions, Results, WriteOptions } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import * as Guesses from "../../core/backend/Guesses.ts"
import type { Written } from "../../core/model/Answer.ts"
import * as Fence from "../../core/model/Fence.ts"
import { stringify } from "../../core/model/JsonCodec.ts"
import { Ttl } from "../../core/model/Ttl.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import type { ForkWrite } from "../../core/runtime/BackgroundWrites.ts"
import * as Telemetry from "../../core/telemetry/Telemetry.ts"
import * as ClusterState from "../cluster/ClusterState.ts"
import { request } from "../cluster/ownRequest.ts"
import * as Routing from "../cluster/Routing.ts"
import * as Dialects from "../protocol/Dialects.ts"
import { type OwnRequest, send, takeFences } from "../protocol/HandoffRequests.ts"
import { type Environment, now } from "./Command.ts"
import { routeKey, runKeyed } from "./Execute.ts"
import { withIdempotencyKeys } from "./IdempotentRequest.ts"
import { type ManyCommand, runMany } from "./MultiKeyCommand.ts"
import { leavingHints } from "./UnreachableOwners.ts"

/** Makes the function that gives an entry's value for each attempt. From the second on, `valueForRetry` maps it. */
const valuesOfAttempts = ({ valueForRetry }: WriteOptions = {}): ((entry: Entry) => unknown) => {
  if (valueForRetry === undefined) return ({ value }) => value
  const sent = new Set<Entry>()
  return (entry) => {
    if (sent.has(entry)) return valueForRetry(entry.value)
    sent.add(entry)
    return entry.value
  }
}

/** The commands on keys. `withReadTimeout` gives the environment for a command with the option `readTimeout`. */
export const commands = (
  env: Environment,
  withReadTimeout: (millis: number) => Environment,
  forkWrite: ForkWrite
): Omit<Commands, "count"> & Pick<Backend, "leavesVersion" | "mayLackFences"> => {
  const recorders = {
    get: Telemetry.recorder("get", env.registry),
    put: Telemetry.recorder("put", env.registry),
    add: Telemetry.recorder("add", env.registry),
    delete: Telemetry.recorder("delete", env.registry)
  }
  const envOf = (options: WriteOptions | undefined) => {
    const own = options?.readTimeout === undefined ? env : withReadTimeout(options.readTimeout)
    return options?.startedAt === undefined ? own : { ...own, startedAt: options.startedAt }
  }
  // A raft follower may lag behind and lack a new entry, such as a lock, so a fresh read goes to the leader even if
  // `readFrom` is "any".
  const onLeader = (env: Environment): Environment =>
    env.settings.readFrom === "any" ? { ...env, settings: { ...env.settings, readFrom: "leader" } } : env
  const readEnvOf = (options: ReadOptions | undefined) =>
    options?.fresh === true ? onLeader(envOf(options)) : envOf(options)

  /** Runs a command on any number of keys. With one key, it is a single command, in metrics and spans too. */
  const run = <A>(env: Environment, command: ManyCommand<A>): Results<A> => {
    const { access, keys, operation, toRequest } = command
    if (keys.length > 1) return runMany(env, command)
    if (keys.length === 0) return Effect.succeed([])
    // The key may be anything from untyped code, and is checked later.
    const key = keys[0] as string
    return Batch.ofOne(runKeyed(env, recorders[operation], key, access, (protocol) => toRequest(protocol, 0)))
  }

  const write = <A>(env: Environment, command: ManyCommand<A>, options: WriteOptions | undefined): Results<A> => {
    const isLoaded = command.operation === "put" && options?.fill === "load"
    // An idempotency key keeps a retried or late write from being applied twice. A loaded value needs none, since its
    // fence refuses it after any other write. Nor does a write to memory, which is never repeated or late. But a
    // gateway passes on the idempotency key of its client.
    if ((isLoaded || env.isMemory) && options?.idempotencyKey === undefined) return run(env, command)
    const idempotent = (env: Environment) =>
      withIdempotencyKeys(env, command, options?.idempotencyKey, (own) => run(env, own))
    // If the key's node is unreachable, `leavingHints` has the next node record that the key's value there is outdated.
    // An `add`, or the storing of a loaded value, outdates nothing, and so needs no such hint.
    return isLoaded || command.operation === "add" ? idempotent(env) : leavingHints(env, command.keys, idempotent)
  }

  /**
   * Flags the fence of an explicit write, such as a `refresh`, which voids other loads' fences, unlike a load after a
   * miss. A `purpose` says whether the write stores a user's value or removes a loaded one. A node needs that to
   * compare the write with those that another node took in an outage. It is left out for a gateway, which takes none,
   * and for a server of which the client does not know yet whether it is a gateway.
   */
  const flaggedAsWrite = (key: string, fence: Fence.Fence, purpose: Fence.Purpose | undefined) => {
    if (purpose === undefined) return Fence.forWrite(fence)
    const to = routeKey(env, env.cluster.state.current, key, "write", now(env))
    const isNode = typeof to !== "string" && to.fencesByKey === false
    return Fence.forWrite(isNode ? Fence.withPurpose(fence, purpose) : fence)
  }

  const send = (operation: "put" | "add", entries: ReadonlyArray<Entry>, options: WriteOptions | undefined) =>
    Effect.suspend(() => {
      const lifetimes = entries.map((entry) => Batch.secondsOf(operation, entry))
      const valueToSend = valuesOfAttempts(options)
      // Another caller may write the request, but a user's `toJSON` has to run in the context of this call.
      const text = AsyncContext.bind((entry: Entry) => stringify(entry.key, valueToSend(entry)))
      const command: ManyCommand<Written> = {
        operation,
        access: "write",
        keys: entries.map(({ key }) => key),
        toRequest: (protocol, index) => {
          // Every index belongs to an entry.
          const entry = entries[index] as Entry
          const own = options?.keepsVersions === true ? entry.fence && Fence.keepingVersion(entry.fence) : entry.fence
          const fence = options?.fill === "replace" ? own && flaggedAsWrite(entry.key, own, options.purpose) : own
          return protocol[operation](entry.key, () => text(entry), lifetimes[index] ?? Ttl.forever, fence)
        }
      }
      return write(envOf(options), command, options)
    })

  /**
   * {@link send}, for all puts and adds. `keepsVersions` asks the node not to remove the keys' versions. That flag
   * travels in a fence, so entries without a fence get one that carries nothing else.
   */
  const store = (operation: "put" | "add", entries: ReadonlyArray<Entry>, options: WriteOptions | undefined) => {
    if (options?.keepsVersions !== true || entries.some(({ fence }) => fence !== undefined))
      return send(operation, entries, options)
    const plain = { ...options, keepsVersions: false }
    const keeping = entries.map((entry) => ({ ...entry, fence: Fence.onlyKeepingVersion }))
    return Effect.flatMap(send(operation, keeping, plain), (answers) => {
      // COMPAT(0.13.0, programs): Its nodes refuse that fence. Ending the version instead only costs loads.
      const isRefused = (at: number) => answers[at]?._tag === "Success" && answers[at].success === "REFUSED"
      const refused = entries.filter((_, at) => isRefused(at))
      if (refused.length === 0) return Effect.succeed(answers)
      return Effect.map(send(operation, refused, plain), (again) => {
        let next = 0
        return answers.map((answer, at) => (isRefused(at) ? (again[next++] ?? answer) : answer))
      })
    })
  }

  /**
   * An `add` with a TTL of 0 stores nothing. Removals use it to keep the running loads of keys without an entry from
   * storing, since it voids their fences, and to learn which keys have an entry. A server without fences would keep the
   * expired entry for minutes, so there the keys are only read. If the client does not know that the node has fences,
   * it finds out by taking some.
   */
  const addNothing: Commands["add"] = Effect.fnUntraced(function* (entries, options) {
    const [state, keys] = [env.cluster.state.current, entries.map(({ key }) => key)]
    const isFenced = keys.some((key) => {
      const to = routeKey(env, state, key, "write", now(env))
      return typeof to !== "string" && to.fences === true
    })
    const taken = isFenced ? [] : yield* all.fences(entries, /* isExact */ true, options)
    yield* all.release(taken.flatMap((fence, at) => (fence === undefined ? [] : { key: keys[at] ?? "", fence })))
    if (isFenced || taken.some((fence) => fence !== undefined)) return yield* store("add", entries, options)
    const reads = yield* all.getMany(keys, { ...options, fresh: true })
    return reads.map((read) => Result.map(read, ({ _tag }) => (_tag === "Hit" ? "NOT_STORED" : "STORED")))
  })

  const all: Omit<Commands, "count"> = {
    get: (key, options) =>
      runKeyed(readEnvOf(options), recorders.get, key, "read", (protocol) => protocol.get(key, options)),
    getMany: (keys, options) =>
      run<Read>(readEnvOf(options), {
        operation: "get",
        access: "read",
        keys,
        onResult: options?.onResult,
        // Guesses are prefetched keys, for which the read does not wait long once the needed keys are answered.
        guesses: Guesses.of(options),
        toRequest: (protocol, index) => protocol.get(keys[index] ?? "", options)
      }),
    put: (entries, options) => store("put", entries, options),
    add: (entries, options) => (entries[0]?.ttl === 0 ? addNothing(entries, options) : store("add", entries, options)),
    delete: (keys, options) =>
      write(
        envOf(options),
        {
          operation: "delete",
          access: "write",
          keys,
          toRequest: (protocol, index) =>
            protocol.delete(keys[index] ?? "", options?.keepsVersions === true ? Fence.onlyKeepingVersion : undefined)
        },
        options
      ),
    fences: (keys, isExact, options) => fences(envOf(options), forkWrite)(keys, isExact, options),
    release: release(env, forkWrite),
    // Whether each key is still unwritten since its fence was taken. A `get` that carries the fence asks only that.
    holds: (fenced, options) =>
      Effect.map(
        run<Read>(onLeader(envOf(options)), {
          operation: "get",
          access: "read",
          keys: fenced.map(({ key }) => key),
          toRequest: (protocol, index) => protocol.get(fenced[index]?.key ?? "", fenced[index])
        }),
        (results) =>
          results.map(
            (result) =>
              Result.isSuccess(result) &&
              result.success._tag === "Miss" &&
              result.success.fence?.text === Fence.stillHolds
          )
      )
  }
  const mayLackFences = (key: string) => {
    const to = routeKey(env, env.cluster.state.current, key, "write", now(env))
    return typeof to === "string" || to.fences !== true
  }
  // A node without fences also leaves a written key's version in place, so one test answers both questions.
  return { ...all, leavesVersion: mayLackFences, mayLackFences }
}

/**
 * Gets the fences of keys, asking each node for all its keys together. A key whose node does not answer gets
 * `Fence.broken`, which no write passes. With `isWatch`, only a `put` or an `add` without a fence voids a fence. With
 * `isExact`, entries carry their own expiry, so the server may keep an old entry until the load is over.
 */
const fences = (env: Environment, forkWrite: ForkWrite): Commands["fences"] => {
  const { cluster, settings } = env
  const ask = <A>(node: string, own: OwnRequest<A>) =>
    env.unlessSilent(node, request(env, node, own, now(env) + settings.attemptTimeout), Effect.fail)
  const fenceTextsOn = Effect.fnUntraced(function* (
    to: ClusterState.NodeState,
    keys: ReadonlyArray<string>,
    isExact: boolean,
    isWatch: boolean
  ) {
    if (to.fences === false) return []
    if (to.fencesByKey !== true) {
      const greeting = yield* ask(to.node, Dialects.greet)
      // The answer is recorded, because with a configured `dialect` no first ping may have told the client whether the
      // node has fences.
      yield* cluster.state.update((self) => ClusterState.capabilitiesKnown(self, to.node, greeting))
      // A node's fence serves all its keys. A gateway answers `byKey` instead, and is asked for a fence for each key.
      if (greeting.fence !== Fence.byKey)
        return keys.map(() => (isWatch && greeting.fence ? Fence.asWatch(greeting.fence) : greeting.fence))
    }
    return yield* ask(to.node, takeFences(keys, isExact, isWatch))
  })
  return (located, isExact, options) =>
    Effect.suspend(() => {
      const keys = located.map(({ key }) => key)
      const [state, time] = [cluster.state.current, now(env)]
      const groups = new Map<ClusterState.NodeState, Array<string>>()
      for (const key of keys) {
        // The members of a raft cluster share their fences.
        const leader = routeKey(env, state, key, "write", time)
        const to = leader === "no leader" ? Routing.firstLiveOwner(state, key) : leader
        if (typeof to !== "string" && groups.get(to)?.push(key) === undefined) groups.set(to, [key])
      }
      const found = new Map<string, Fence.Fence | undefined>()
      const asked = Effect.forEach(
        groups,
        ([to, keys]) =>
          Effect.ignore(
            Effect.map(fenceTextsOn(to, keys, isExact, options?.isWatch === true), (texts: ReadonlyArray<unknown>) => {
              for (const [at, key] of keys.entries()) {
                const text = texts[at]
                found.set(key, typeof text === "string" ? { text } : undefined)
              }
            })
          ),
        { concurrency: "unbounded", discard: true }
      )
      const releaseAll = Effect.suspend(() =>
        release(env, forkWrite)([...found].flatMap(([key, fence]) => (fence === undefined ? [] : { key, fence })))
      )
      // The server behind a gateway stores something for each fence, which an interrupted caller must still release.
      const hasGateway = [...groups.keys()].some(({ fencesByKey }) => fencesByKey === true)
      return Effect.map(hasGateway ? outlivingCaller(asked, releaseAll, forkWrite) : asked, () =>
        keys.map((key) => (found.has(key) ? found.get(key) : Fence.broken))
      )
    })
}

/** Runs a request to its end even if the caller is interrupted, and then runs `undo` in the background. */
const outlivingCaller = (request: Effect.Effect<void>, undo: Effect.Effect<void>, forkWrite: ForkWrite) =>
  Effect.uninterruptibleMask((restore) =>
    Effect.flatMap(Effect.forkDetach(Effect.interruptible(request)), (fiber) =>
      Effect.onInterrupt(restore(Fiber.join(fiber)), () => forkWrite(Effect.andThen(Fiber.await(fiber), undo)))
    )
  )

/** Releases unused fences in the background. Only the server behind a gateway stores something for each fence. */
const release =
  (env: Environment, forkWrite: ForkWrite): Commands["release"] =>
  (unused) =>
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
