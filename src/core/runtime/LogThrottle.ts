/** Lets each message through at most once a minute, so that a fault that repeats does not flood the log. */
import { Lru } from "./Lru.js"

const interval = 60_000

/** How many messages are remembered. Some messages name a store, and a program may make a store for each user. */
export const keptMessages = 2000

export class LogThrottle {
  readonly #messages = new Lru<string, { readonly loggedAt: number; suppressed: number }>(keptMessages)

  /**
   * If a message may be logged at this time of the monotonic clock, gives how often it has been suppressed since it was
   * last logged. Otherwise it gives undefined.
   */
  admit(message: string, now: number): { readonly suppressed: number } | undefined {
    const last = this.#messages.use(message)
    if (last !== undefined && now - last.loggedAt < interval) {
      last.suppressed++
      return undefined
    }
    this.#messages.set(message, { loggedAt: now, suppressed: 0 })
    return { suppressed: last?.suppressed ?? 0 }
  }
}
