/**
 * Provides the user name and password when the options give a function or an Effect for them. It is run for each new
 * connection, since a cloud's access tokens expire. While it fails or is slow, the last token is used, since a token
 * outlasts most outages of the service that issues it.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Predicate from "effect/Predicate"
import * as Redacted from "effect/Redacted"
import type { Fault } from "../../core/model/GhostDBError.ts"
import type { Credentials, Timeouts } from "../connection/Connection.ts"
import { faultOf, LoginError } from "../connection/Faults.ts"
import { later, laterIf } from "../connection/Timers.ts"
import type { Renewed, Text } from "../RedisOptions.ts"

/** Runs an Effect, such as one that the user has given as `username` or `password`. */
export type Run = <A>(effect: Effect.Effect<A, unknown>, options?: { readonly signal: AbortSignal }) => Promise<A>

type Source = Text | Renewed | undefined

export interface Login {
  /** Gives the credentials for a new connection, or is rejected with a `LoginError`. */
  readonly credentials: () => Promise<Credentials>
  /** The reason why there are no credentials that the servers accept; undefined while there are some. */
  readonly fault: () => Fault | undefined
  /** Interrupts the Effects that still run, since one that retries would keep the process alive. */
  readonly interrupt: () => void
}

/** A new connection waits at most this many milliseconds for fresh credentials, and then uses the last ones. */
const maxWait = 250

/**
 * The outcome of a call for credentials is reused for at most this many milliseconds, which is less than the longest
 * pause between two attempts to connect.
 */
const maxCooldown = 900

/** An Effect that has missed its deadline is interrupted after this many more milliseconds. */
const interruptGrace = 60_000

const unanswered = "the function or Effect that provides it has not returned"

const failing = "GhostDB: the password for Redis cannot be renewed, so new connections try the last one"

const isProvider = (source: Source): source is Renewed => Effect.isEffect(source) || Predicate.isFunction(source)

const textOf = (text: Text | undefined) => (Redacted.isRedacted(text) ? Redacted.value(text) : text)

const readSource = (source: Source): Effect.Effect<string | undefined, unknown> =>
  isProvider(source)
    ? Effect.map(
        Effect.isEffect(source) ? source : Effect.tryPromise({ try: async () => source(), catch: (error) => error }),
        textOf
      )
    : Effect.succeed(textOf(source))

/** Names an error and its cause. Other members are left out, because they may hold a secret. */
const describe = (error: unknown, depth = 0): string => {
  if (typeof error === "string") return error
  if (!(error instanceof Error)) return Predicate.hasProperty(error, "_tag") ? String(error._tag) : "an unknown error"
  // `JSON.parse` quotes its input.
  const own = error instanceof SyntaxError ? error.name : error.message || error.name
  return error.cause instanceof Error && depth < 2 ? `${own}: ${describe(error.cause, depth + 1)}` : own
}

/**
 * One call of the user's function for credentials, which all connections that open meanwhile share. If it is slow:
 *
 * - After `maxWait` at most, connections go on with the last credentials, if there are any.
 * - After `attemptTimeout`, the function is run a second time if a connection needs new ones. Commands are failing by
 *   then, and often only one request to the token service is stuck.
 * - After `deadline`, the call fails. Credentials that come later still count, or a slow function would never succeed.
 */
interface Call {
  readonly result: PromiseWithResolvers<Credentials>
  /** Gives the result, or undefined as soon as the call has failed or is slow. */
  readonly resultIfQuick: Promise<Credentials | undefined>
}

class RenewedLogin implements Login {
  private readonly source: Effect.Effect<Credentials, unknown>
  private readonly timeouts: Timeouts
  private readonly run: Run
  /** The credentials of the latest call that has returned, and when that call began. */
  private last: { readonly credentials: Credentials; readonly askedAt: number } | undefined
  private call: Call | undefined
  /** The failure of the latest call that has ended. */
  private error: LoginError | undefined
  private failures = 0
  private readonly running = new Set<AbortController>()
  /** Until this time, a new connection reuses the outcome of the latest call for credentials, and makes no new call. */
  private cooldownUntil = -Infinity
  /** Whether a connection has had to wait for credentials since the function last returned. */
  private isAwaited = false

  constructor(source: Effect.Effect<Credentials, unknown>, timeouts: Timeouts, run: Run) {
    this.source = source
    this.timeouts = timeouts
    this.run = run
  }

  readonly credentials = async (): Promise<Credentials> => {
    const { last } = this
    if (last === undefined) return this.awaitNew()
    const fresh = this.isCoolingDown ? undefined : await this.joinCall().resultIfQuick
    // If a server refuses the old credentials, the connection calls `renew` for newer ones.
    const renew = async () => (this.last !== undefined && this.last !== last ? this.last.credentials : this.awaitNew())
    return fresh ?? { ...last.credentials, renew }
  }

  readonly fault = (): Fault | undefined =>
    this.isAwaited ? faultOf(this.error ?? new LoginError(unanswered)) : undefined

  readonly interrupt = (): void => {
    // The last credentials are dropped first, so that the interrupted call's failure is not logged.
    this.last = undefined
    for (const interruption of this.running) interruption.abort()
  }

  private get isCoolingDown(): boolean {
    return performance.now() < this.cooldownUntil
  }

  /** Waits for new credentials, since there are none yet or a server has refused the last ones. */
  private awaitNew(): Promise<Credentials> {
    this.isAwaited = true
    return this.error !== undefined && this.isCoolingDown ? Promise.reject(this.error) : this.joinCall().result.promise
  }

  private joinCall(): Call {
    if (this.call !== undefined) return this.call
    const { attemptTimeout, deadline } = this.timeouts
    const result = Promise.withResolvers<Credentials>()
    const quick = Promise.withResolvers<Credentials | undefined>()
    const call: Call = { result, resultIfQuick: quick.promise }
    const isUnderWay = () => this.call === call
    const fail = (detail: string) => isUnderWay() && result.reject(this.onFailure(detail))
    this.runSource(fail)
    laterIf(attemptTimeout, isUnderWay, () => this.isAwaited && this.runSource(() => {}))
    laterIf(deadline, isUnderWay, () => fail(unanswered))
    result.promise.then(quick.resolve, () => quick.resolve(undefined))
    laterIf(Math.min(attemptTimeout / 4, maxWait), isUnderWay, () => quick.resolve(undefined))
    this.call = call
    return call
  }

  private runSource(fail: (detail: string) => void): void {
    const [askedAt, interruption] = [performance.now(), new AbortController()]
    const cancel = later(this.timeouts.deadline + interruptGrace, () => interruption.abort())
    this.running.add(interruption)
    this.run(Effect.exit(this.source), { signal: interruption.signal })
      .then(
        (exit) =>
          Exit.isSuccess(exit) ? this.onSuccess(exit.value, askedAt) : fail(describe(Cause.squash(exit.cause))),
        () => fail(unanswered)
      )
      .finally(() => {
        cancel()
        this.running.delete(interruption)
      })
  }

  /** Records credentials, which also end the call that is under way, even if they come from an earlier one. */
  private onSuccess(credentials: Credentials, askedAt: number): void {
    if (this.last !== undefined && askedAt < this.last.askedAt) return
    if (this.last !== undefined && this.error !== undefined) {
      void this.run(Effect.logInfo("GhostDB: the password for Redis is renewed again"))
    }
    const now = performance.now()
    // They are reused for as long as the call took. The connection that asks a Cluster or the Sentinels for the masters
    // is followed by those to the masters, which should not wait again.
    this.cooldownUntil = now + Math.min(now - askedAt, maxCooldown)
    this.last = { credentials, askedAt }
    this.call?.result.resolve(credentials)
    this.call = undefined
    this.error = undefined
    this.failures = 0
    this.isAwaited = false
  }

  private onFailure(detail: string): LoginError {
    // Without earlier credentials there is no connection, and the log of that outage already has the cause.
    if (this.last !== undefined && this.error === undefined) {
      void this.run(Effect.annotateLogs(Effect.logWarning(failing), { detail }))
    }
    // After the first failure the next call may start at once, so that a single failure does not fail the commands that
    // wait for a connection.
    this.cooldownUntil = performance.now() + (this.failures++ === 0 ? 0 : maxCooldown)
    this.call = undefined
    this.error = new LoginError(detail)
    return this.error
  }
}

export const make = (username: Source, password: Source, timeouts: Timeouts, run: Run): Login =>
  isProvider(username) || isProvider(password)
    ? new RenewedLogin(Effect.all({ username: readSource(username), password: readSource(password) }), timeouts, run)
    : {
        credentials: async () => ({ username: textOf(username), password: textOf(password) }),
        fault: () => undefined,
        interrupt: () => {}
      }
