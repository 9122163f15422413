/** Runs the requests of a command on one key or on many as an Effect, with the command's metrics and its span. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { refuse } from "../../client/commands/Command.ts"
import type { KeyResult, Results } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import * as Guesses from "../../core/backend/Guesses.ts"
import type { KeyError, NoMoreServers } from "../../core/model/GhostDBError.ts"
import { keyError } from "../../core/model/keyError.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as CommandSpan from "../../core/telemetry/CommandSpan.ts"
import * as Telemetry from "../../core/telemetry/Telemetry.ts"
import { type CallEnvironment, now, type RedisRequest, type Start, start } from "./RedisCall.ts"

export const spanAttributesOf = ({ servers }: CallEnvironment) => ({
  "db.system.name": "redis",
  "server.address": servers.name
})

export const runOnKey = <A>(
  env: CallEnvironment,
  recorder: Telemetry.Recorder,
  key: string,
  request: RedisRequest<A>
): Effect.Effect<A, NoMoreServers | KeyError> =>
  Fibers.withCaller<A, NoMoreServers | KeyError>((fiber, caller) => {
    const error = keyError(key)
    const startedAt = env.startedAt ?? now(env)
    const command: Effect.Effect<A, NoMoreServers | KeyError> =
      error === undefined
        ? Fibers.wait<A, NoMoreServers>(caller, (resume) => {
            start(env, key, request, startedAt, caller, (result) => {
              const seconds = (now(env) - startedAt) / 1000
              if (Result.isSuccess(result)) recorder.succeeded(result.success, seconds)
              else recorder.failed(result.failure._tag, seconds)
              resume(Effect.fromResult(result))
            })
          })
        : Effect.fail(refuse(recorder, error))
    if (!env.isTraced(fiber)) return command
    return CommandSpan.one(
      spanAttributesOf(env),
      recorder.operation,
      env.settings.keysInSpans ? { "ghostdb.key": key } : {},
      () => command
    )
  })

interface ManyOptions<A> {
  /** Called with each result but the last. */
  readonly onResult?: ((index: number, result: KeyResult<A>) => void) | undefined
  /** The keys that are only prefetched. A read of a Cluster does not wait long for them. */
  readonly guesses?: Guesses.Guesses<A> | undefined
  /** Sends the request for one key, in place of `start`. */
  readonly startKey?: Start<A> | undefined
}

/** Runs a command on many keys as one operation, which never fails. */
export const runOnKeys = <A>(
  env: CallEnvironment,
  recorder: Telemetry.Recorder,
  keys: ReadonlyArray<string>,
  requestOf: (index: number) => RedisRequest<A>,
  { guesses, onResult, startKey = start }: ManyOptions<A> = {}
): Results<A> => {
  if (keys.length === 0) return Effect.succeed([])
  if (keys.length === 1) {
    // The key may be anything from untyped code, and is checked later.
    return Batch.ofOne(runOnKey(env, recorder, keys[0] as string, requestOf(0)))
  }
  const { operation } = recorder
  return Fibers.withCaller((fiber, caller) => {
    const startedAt = env.startedAt ?? now(env)
    const batch = Fibers.wait<Array<KeyResult<A>>, never>(caller, (resume) => {
      const results: Array<KeyResult<A>> = new Array(keys.length)
      let pending = keys.length
      const answer = (all: Array<KeyResult<A>>) => {
        pending = 0
        Telemetry.recordBatch(operation, env.registry, all, (now(env) - startedAt) / 1000)
        resume(Effect.succeed(all))
      }
      // If only prefetched keys are left after a short time, `grace` answers without waiting for their replies.
      const grace =
        guesses && env.servers.isCluster ? new Guesses.Grace(env.deadlines, guesses, keys, results, answer) : undefined
      const end = (index: number, result: KeyResult<A>) => {
        if (pending === 0) return
        results[index] = result
        if (--pending === 0) {
          grace?.end()
          return answer(results)
        }
        grace?.start(now(env))
        onResult?.(index, result)
      }
      keys.forEach((key, index) => {
        const error = keyError(key)
        if (error !== undefined) return end(index, Result.fail(error))
        startKey(env, key, requestOf(index), startedAt, caller, (result) => end(index, result), keys)
      })
    })
    return env.isTraced(fiber)
      ? CommandSpan.many(spanAttributesOf(env), Telemetry.batchOf(operation), keys, () => batch)
      : batch
  })
}
