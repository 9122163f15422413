/**
 * The user and the password, where a function or an Effect gives them. Each new connection asks, since the tokens of
 * clouds expire. But a token outlasts most troubles of the service that issues it, so the last one stands in meanwhile.
 */
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Redacted from "effect/Redacted"
import type { Fault } from "../../model/GhostDBError.js"
import type { Credentials, Timeouts } from "../connection/Connection.js"
import { faultOf, LoginError } from "../connection/Faults.js"
import { countdown } from "../connection/Timers.js"
import type { Renewed, Text } from "../RedisOptions.js"

/** Runs an Effect of the options. */
export type Run = <A>(effect: Effect.Effect<A, unknown>, options?: { readonly signal: AbortSignal }) => Promise<A>

type Given = Text | Renewed | undefined

export interface Login {
  /** Gives the credentials for a new connection, or is rejected with a `LoginError`. */
  readonly credentials: () => Promise<Credentials>
  /** Why there are no credentials that the servers take, while that is so. */
  readonly fault: () => Fault | undefined
}

/** The last answer stands in after this many milliseconds at most. */
const maxPatience = 250

/** The most milliseconds for which a call's outcome is reused. They are over when a server tries again after a second. */
const maxRest = 900

/** An Effect that has missed its deadline is interrupted after this many more milliseconds. */
const overtime = 60_000

const unanswered = "the function that gives it has not returned"

const failing = "GhostDB: the password for Redis cannot be renewed, so new connections try the last one"

const isRenewed = (given: Given): given is Renewed => Effect.isEffect(given) || Predicate.isFunction(given)

const textOf = (text: Text | undefined) => (Redacted.isRedacted(text) ? Redacted.value(text) : text)

const current = (given: Given): Effect.Effect<string | undefined, unknown> =>
  isRenewed(given)
    ? Effect.map(
        Effect.isEffect(given) ? given : Effect.tryPromise({ try: async () => given(), catch: (error) => error }),
        textOf
      )
    : Effect.succeed(textOf(given))

/** One call of the function, which all connections of that time share. */
interface Call {
  readonly answer: Promise<Credentials>
  /** Gives the answer, or undefined as soon as the call has failed or is slow. */
  readonly promptAnswer: Promise<Credentials | undefined>
}

class RenewedLogin implements Login {
  /** The answer of the latest call that has returned, and when that call began. */
  private last: { readonly credentials: Credentials; readonly askedAt: number } | undefined
  private call: Call | undefined
  /** The failure of the latest call that has ended. */
  private error: LoginError | undefined
  /** Until this time, a new connection takes the outcome of the latest call. */
  private restsUntil = -Infinity
  /** Whether a connection has had to wait since the last answer. */
  private isNeeded = false
  /** Ends the call that is under way. */
  private answer: (credentials: Credentials) => void = () => {}

  constructor(
    private readonly given: Effect.Effect<Credentials, unknown>,
    private readonly timeouts: Timeouts,
    private readonly run: Run
  ) {}

  readonly credentials = async (): Promise<Credentials> => {
    const { last } = this
    if (last === undefined) return this.renewed()
    const prompt = this.isResting ? undefined : await this.ask().promptAnswer
    const renew = async () => (this.last !== undefined && this.last !== last ? this.last.credentials : this.renewed())
    return prompt ?? { ...last.credentials, renew }
  }

  readonly fault = (): Fault | undefined =>
    this.isNeeded ? faultOf(this.error ?? new LoginError(unanswered)) : undefined

  private get isResting(): boolean {
    return performance.now() < this.restsUntil
  }

  /** Waits for a new answer, since there is no last one or a server has refused it. */
  private renewed(): Promise<Credentials> {
    this.isNeeded = true
    return this.error !== undefined && this.isResting ? Promise.reject(this.error) : this.ask().answer
  }

  /** Calls the function, unless a call is under way. */
  private ask(): Call {
    if (this.call !== undefined) return this.call
    const askedAt = performance.now()
    const after = (millis: number, f: () => void) => countdown(millis, () => this.call === call || undefined, f)()
    const answer = new Promise<Credentials>((resolve, reject) => {
      const fail = (message: string) => this.call === call && reject(this.failed(message))
      const interruption = new AbortController()
      this.answer = resolve
      this.run(this.given, { signal: interruption.signal }).then(
        (credentials) => this.answered(credentials, askedAt),
        (error) => fail(error instanceof Error ? error.message : String(error))
      )
      after(this.timeouts.deadline, () => {
        fail(unanswered)
        setTimeout(() => interruption.abort(), overtime).unref()
      })
    })
    const promptAnswer = new Promise<Credentials | undefined>((resolve) => {
      answer.then(resolve, () => resolve(undefined))
      after(Math.min(this.timeouts.attemptTimeout / 4, maxPatience), () => resolve(undefined))
    })
    const call: Call = { answer, promptAnswer }
    this.call = call
    return call
  }

  /** An answer also counts after its deadline, or a function that always takes longer would never be heard. */
  private answered(credentials: Credentials, askedAt: number): void {
    if (this.last !== undefined && askedAt < this.last.askedAt) return
    if (this.last !== undefined && this.error !== undefined) {
      void this.run(Effect.logInfo("GhostDB: the password for Redis is renewed again"))
    }
    const now = performance.now()
    // The answer serves for as long as it took, so that a master's connection does not wait again after discovery.
    this.restsUntil = now + Math.min(now - askedAt, maxRest)
    this.last = { credentials, askedAt }
    this.call = undefined
    this.error = undefined
    this.isNeeded = false
    this.answer(credentials)
  }

  private failed(detail: string): LoginError {
    // Without a last answer there is no connection, and the log of that outage has the cause.
    if (this.last !== undefined && this.error === undefined) {
      void this.run(Effect.annotateLogs(Effect.logWarning(failing), { detail }))
    }
    this.restsUntil = performance.now() + maxRest
    this.call = undefined
    this.error = new LoginError(detail)
    return this.error
  }
}

export const make = (username: Given, password: Given, timeouts: Timeouts, run: Run): Login =>
  isRenewed(username) || isRenewed(password)
    ? new RenewedLogin(Effect.all({ username: current(username), password: current(password) }), timeouts, run)
    : { credentials: async () => ({ username: textOf(username), password: textOf(password) }), fault: () => undefined }
