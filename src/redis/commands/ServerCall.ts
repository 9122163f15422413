/** How the commands on servers run: like those on keys, they wait for a connection, and are sent again. */
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Option from "effect/Option"
import { noMoreServers } from "../../client/Command.js"
import type { Fault, NoMoreServers } from "../../model/GhostDBError.js"
import * as Fibers from "../../runtime/Fibers.js"
import type { OnReply } from "../connection/Sender.js"
import { type CallEnvironment, late, now, retriesOf } from "./Call.js"

/** A command and its arguments. */
type Wire = readonly [name: string, ...args: ReadonlyArray<string>]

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
 * Sends commands together to one server, or to those of their keys; again while it may answer soon. Fails with the
 * first failure.
 */
export const ask = (
  env: CallEnvironment,
  node: string | undefined,
  deadline: number,
  commands: ReadonlyArray<Wire>
): Effect.Effect<ReadonlyArray<unknown>, NoMoreServers> =>
  Fibers.withCaller((_, caller) =>
    Fibers.wait(caller, (resume) => {
      const startedAt = now(env)
      const replies: Array<unknown> = []
      let open = commands.length
      const fail = (fault: Fault) => {
        if (open === 0) return
        open = 0
        cancel()
        resume(Effect.fail(noMoreServers([{ node: node ?? env.connection.name(), ...fault }])))
      }
      const cancel = timeoutAt(env, deadline, () => fail(late))
      commands.forEach(([name, ...args], at) => {
        const retries = retriesOf(env, startedAt)
        const send = () => {
          if (open === 0) return
          if (!Fibers.isWaiting(caller)) return fail(late)
          env.connection.send(name, args, onReply, node)
        }
        const onReply: OnReply = (fault, reply) => {
          if (open === 0) return
          if (fault !== undefined) {
            retries.after(fault, send, fail)
            return
          }
          replies[at] = reply
          if (--open > 0) return
          cancel()
          resume(Effect.succeed(replies))
        }
        send()
      })
    })
  )

/** Waits for a connection, as commands on keys do, and gives the servers that take writes. */
export const mastersOf = (env: CallEnvironment): Effect.Effect<ReadonlyArray<string>, NoMoreServers> =>
  Fibers.withCaller((_, caller) =>
    Fibers.wait(caller, (resume) => {
      const { connection } = env
      const retries = retriesOf(env, now(env))
      const look = () => {
        const lost = connection.lost()
        if (lost === undefined) resume(Effect.succeed(connection.masters()))
        else retries.after(lost.fault, look, fail)
      }
      const fail = (fault: Fault) => resume(Effect.fail(noMoreServers([{ node: connection.name(), ...fault }])))
      look()
    })
  )

/** Runs `f` on all servers at once. Fails if it fails on all. */
export const onAll = <A>(
  env: CallEnvironment,
  f: (master: string) => Effect.Effect<A, NoMoreServers>
): Effect.Effect<ReadonlyArray<{ readonly node: string; readonly answer: Option.Option<A> }>, NoMoreServers> =>
  Effect.gen(function* () {
    const masters = yield* mastersOf(env)
    const answers = yield* Effect.forEach(masters, (master) => Effect.either(f(master)), { concurrency: "unbounded" })
    const failures = answers.flatMap((answer) => (Either.isLeft(answer) ? answer.left.failures : []))
    if (answers.every(Either.isLeft)) return yield* noMoreServers(failures)
    return answers.map((answer, at) => ({ node: masters[at] ?? "", answer: Option.getRight(answer) }))
  })

/** Where an entry is, and for how many milliseconds. A user may not be allowed to ask for the latter. */
export const locate = (env: CallEnvironment, key: string) =>
  Effect.suspend(() => ask(env, undefined, now(env) + env.settings.deadline, [["pttl", key]])).pipe(
    Effect.orElseSucceed(() => []),
    Effect.map(([reply]) => {
      const left = Number(reply)
      const keptFor = left === -1 ? Infinity : left >= 0 ? left : undefined
      return { server: env.connection.nodeOf(key), keptFor }
    })
  )
