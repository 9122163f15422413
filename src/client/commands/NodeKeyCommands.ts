/**
 * The commands on keys, on GhostDB's nodes. Each makes its request, and `runKeyed` or `runMany` sends it.
 *
 * A **fence** is a token that is taken before a load. A write of the key **voids** it, and the node then refuses the
 * loaded value. `NodeFences` takes and releases them. GhostDB's Go servers have none.
 *
 * A write on a node with fences also removes the **key's version**: a small entry beside the key, whose removal ends
 * the cached values that were computed from it. The option `keepsVersions` prevents that.
 */

import * as Effect from "effect/Effect"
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
import type { Environment } from "./Command.ts"
import { nodeForWrite, runKeyed } from "./Execute.ts"
import { withIdempotencyKeys } from "./IdempotentRequest.ts"
import { type ManyCommand, runMany } from "./MultiKeyCommand.ts"
import * as NodeFences from "./NodeFences.ts"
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

  const mayLackFences = (key: string) => nodeForWrite(env, key)?.fences !== true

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
    // If the key's node cannot be reached, `leavingHints` has another node record that the value there is outdated. An
    // `add`, or the storing of a loaded value, outdates nothing.
    return isLoaded || command.operation === "add" ? idempotent(env) : leavingHints(env, command.keys, idempotent)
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
          const fence = NodeFences.flagged(env, entry, options)
          return protocol[operation](entry.key, () => text(entry), lifetimes[index] ?? Ttl.forever, fence)
        }
      }
      return write(envOf(options), command, options)
    })

  const store = (operation: "put" | "add", entries: ReadonlyArray<Entry>, options: WriteOptions | undefined) =>
    options?.keepsVersions === true && entries.every(({ fence }) => fence === undefined)
      ? sendKeepingVersions(operation, entries, options)
      : send(operation, entries, options)

  /** The request to keep a key's version travels in a fence, so these entries get one that carries nothing else. */
  const sendKeepingVersions = (operation: "put" | "add", entries: ReadonlyArray<Entry>, options: WriteOptions) => {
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
   * An `add` with a TTL of 0 stores nothing, but voids the fences of a key without an entry, and tells which keys have
   * one. A removal that is repeated, and must spare values that were put since, uses it to stop the running loads.
   *
   * A server without fences would keep the expired entry for minutes, so there the keys are only read. If the client
   * does not know that the node has fences, it finds out by taking some.
   */
  const addNothing: Commands["add"] = Effect.fnUntraced(function* (entries, options) {
    const keys = entries.map(({ key }) => key)
    const isFenced = keys.some((key) => !mayLackFences(key))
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
    fences: (keys, isExact, options) => NodeFences.take(envOf(options), forkWrite, keys, isExact, options),
    release: (unused) => NodeFences.release(env, forkWrite, unused),
    // Whether each key is still unwritten since its fence was taken. A `get` that carries the fence asks only that.
    holds: (fenced, options) =>
      Effect.map(
        run<Read>(onLeader(envOf(options)), {
          operation: "get",
          access: "read",
          keys: fenced.map(({ key }) => key),
          toRequest: (protocol, index) => protocol.get(fenced[index]?.key ?? "", fenced[index])
        }),
        (results) => results.map(NodeFences.stillHolds)
      )
  }
  // A node without fences also leaves a written key's version in place, so one test answers both questions.
  return { ...all, leavesVersion: mayLackFences, mayLackFences }
}
