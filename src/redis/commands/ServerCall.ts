/** Sends raw Redis commands to one master or to all. Like a cache's commands, they wait for a connection and retry. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import { noMoreServers } from "../../client/commands/Command.ts"
import type { Fault, NoMoreServers } from "../../core/model/GhostDBError.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import type { OnReply } from "../connection/Connection.ts"
import type { Route, Server } from "../servers/Server.ts"
import { type CallEnvironment, deadlineExceeded, makeRetries, now } from "./RedisCall.ts"

type RawCommand = readonly [name: string, ...args: ReadonlyArray<string>]

/**
 * Calls `onTimeout` at the deadline, but only after the replies that arrived while the process was busy have been read.
 * Returns a function that cancels it.
 */
export const timeoutAt = (env: CallEnvironment, deadline: number, onTimeout: () => void): (() => void) => {
  let turn: NodeJS.Immediate | undefined
  const cancel = env.deadlines.add(deadline, () => {
    turn = setImmediate(onTimeout)
  })
  return () => {
    cancel()
    clearImmediate(turn)
  }
}

/**
 * Sends the commands together to `server`. Without a server, each command goes to the master of its first key. A
 * command is retried while its server may answer soon. Fails with the first failure.
 */
export const ask = (
  env: CallEnvironment,
  server: Server | undefined,
  deadline: number,
  commands: ReadonlyArray<RawCommand>
): Effect.Effect<ReadonlyArray<unknown>, NoMoreServers> =>
  Fibers.withCaller((_, caller) =>
    Fibers.wait(caller, (resume) => {
      const startedAt = now(env)
      const replies: Array<unknown> = []
      let pending = commands.length
      const fail = (fault: Fault, from = server) => {
        if (pending === 0) return
        pending = 0
        cancel()
        resume(Effect.fail(noMoreServers([{ node: from?.name ?? env.servers.name, ...fault }])))
      }
      const cancel = timeoutAt(env, deadline, () => fail(deadlineExceeded))
      commands.forEach(([name, ...args], at) => {
        const retries = makeRetries(env, startedAt)
        let route: Route
        const send = () => {
          if (pending === 0) return
          if (!caller.isWaiting) return fail(deadlineExceeded)
          route = server ?? env.servers.route(args[0] ?? "")
          route.send(name, args, onReply)
        }
        const onReply: OnReply = (fault, reply) => {
          if (pending === 0) return
          if (fault !== undefined) {
            retries.after(fault, route.server, send, (fault) => fail(fault, route.server))
            return
          }
          replies[at] = reply
          if (--pending > 0) return
          cancel()
          resume(Effect.succeed(replies))
        }
        send()
      })
    })
  )

export const askWithDeadline = (
  env: CallEnvironment,
  server: Server | undefined,
  commands: ReadonlyArray<RawCommand>
): Effect.Effect<ReadonlyArray<unknown>, NoMoreServers> =>
  Effect.suspend(() => ask(env, server, now(env) + env.settings.deadline, commands))

/** Waits until a master has a connection, as commands on keys do, and gives all masters. */
export const mastersOf = (env: CallEnvironment): Effect.Effect<ReadonlyArray<Server>, NoMoreServers> =>
  Fibers.withCaller((_, caller) =>
    Fibers.wait(caller, (resume) => {
      const retries = makeRetries(env, now(env))
      const check = () => {
        const { masters } = env.servers
        if (masters.some(({ connection }) => connection !== undefined)) return resume(Effect.succeed(masters))
        const server = masters.find(({ isUnreachable }) => !isUnreachable) ?? masters[0]
        const fail = (fault: Fault) => resume(Effect.fail(noMoreServers([{ node: server.name, ...fault }])))
        // The failure comes in a later turn, so that a caller who retries at once cannot starve the reconnection.
        retries.after(server.fault, server, check, (fault) => setImmediate(fail, fault))
      }
      check()
    })
  )

/** Runs `f` on all masters at once. Fails if it fails on all. */
export const onAll = Effect.fnUntraced(function* <A>(
  env: CallEnvironment,
  f: (master: Server) => Effect.Effect<A, NoMoreServers>
): Effect.fn.Return<ReadonlyArray<{ readonly master: Server; readonly answer: Option.Option<A> }>, NoMoreServers> {
  const masters = yield* mastersOf(env)
  const results = yield* Effect.forEach(
    masters,
    (master) => Effect.map(Effect.result(f(master)), (result) => ({ master, result })),
    { concurrency: "unbounded" }
  )
  const failures = results.flatMap(({ result }) => (Result.isFailure(result) ? result.failure.failures : []))
  if (results.every(({ result }) => Result.isFailure(result))) return yield* noMoreServers(failures)
  return results.map(({ master, result }) => ({ master, answer: Option.getSuccess(result) }))
})

/** Finds the server of an entry, and its remaining TTL in milliseconds if the user's ACL allows `PTTL`. */
export const locate = (env: CallEnvironment, key: string) =>
  askWithDeadline(env, undefined, [["pttl", key]]).pipe(
    Effect.orElseSucceed(() => []),
    Effect.map(([reply]) => {
      const left = Number(reply)
      const keptFor = left === -1 ? Infinity : left >= 0 ? left : undefined
      return { server: env.servers.of(key).name, keptFor }
    })
  )
