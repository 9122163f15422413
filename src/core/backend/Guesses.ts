/**
 * A read of many keys may include **guesses**: keys that it prefetches because its caller will probably need them. A
 * wrong guess must not make the read wait for a slow server. So once the needed keys are answered, the guesses get only
 * a short grace period, and then count as unread.
 */
import * as Result from "effect/Result"
import { Miss } from "../model/Answer.ts"
import type { Deadlines } from "../runtime/DeadlineTimers.ts"
import type { KeyResult, Read, ReadManyOptions } from "./Backend.ts"

/** How many milliseconds a read waits for its guesses, once another server has answered. */
const grace = 50

export const unread: KeyResult<Read> = Result.succeed(Object.assign(new Miss(), { isUnread: true }))

/** `unread` is the result for a guess that the read has not waited for. */
export interface Guesses<A> {
  readonly has: (key: string) => boolean
  readonly unread: KeyResult<A>
}

export const of = (options: ReadManyOptions | undefined): Guesses<Read> | undefined =>
  options?.isGuess && { has: options.isGuess, unread }

/** A timer that starts at a read's first result. If only guesses are missing when it fires, the read ends. */
export class Grace<A> {
  private readonly deadlines: Deadlines
  private readonly guesses: Guesses<A>
  private readonly keys: ReadonlyArray<string>
  private readonly results: ReadonlyArray<KeyResult<A> | undefined>
  private readonly giveUp: (results: Array<KeyResult<A>>) => void
  #cancel: (() => void) | undefined = undefined

  /** `results` is the array that the command fills, and `giveUp` gets a copy in which each key has a result. */
  constructor(
    deadlines: Deadlines,
    guesses: Guesses<A>,
    keys: ReadonlyArray<string>,
    results: ReadonlyArray<KeyResult<A> | undefined>,
    giveUp: (results: Array<KeyResult<A>>) => void
  ) {
    this.deadlines = deadlines
    this.guesses = guesses
    this.keys = keys
    this.results = results
    this.giveUp = giveUp
  }

  /** Starts the grace period. A result has arrived at this time of the monotonic clock, and others have not. */
  start(now: number): void {
    this.#cancel ??= this.deadlines.add(now + grace, () => {
      this.#cancel = undefined
      const { guesses, keys, results } = this
      if (keys.every((key, at) => results[at] !== undefined || guesses.has(key)))
        this.giveUp(keys.map((_, at) => results[at] ?? guesses.unread))
    })
  }

  end(): void {
    this.#cancel?.()
  }
}
