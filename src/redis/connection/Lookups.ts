/** Looks up the names of servers. A lookup may take longer than an attempt to connect, so the next attempt takes it over. */
import dns from "node:dns"
import type { LookupFunction } from "node:net"

interface Lookup {
  readonly answer: Promise<Parameters<Parameters<LookupFunction>[2]>>
  /** Until this time, an attempt takes this answer. */
  until: number
}

/** After this many milliseconds without an answer, a name is looked up again. */
const maxWait = 10_000

/** An answer that has come too late for an attempt is kept for this many milliseconds, which outlast the pause. */
const keptFor = 2000

const lookups = new Map<string, Lookup>()

/** The option `lookup` of a socket. */
export const lookupFor =
  (hasGivenUp: () => boolean): LookupFunction =>
  (name, options, onAnswer) => {
    const now = performance.now()
    for (const [key, { until }] of lookups) if (until <= now) lookups.delete(key)
    const key = JSON.stringify([name, options])
    const shared = lookups.get(key)
    const lookup: Lookup = shared ?? {
      answer: new Promise((resolve) => dns.lookup(name, options, (...answer) => resolve(answer))),
      until: now + maxWait
    }
    lookups.set(key, lookup)
    lookup.answer.then(
      (answer) => {
        if (shared === undefined) lookup.until = hasGivenUp() ? performance.now() + keptFor : now
        // A kept answer must not arrive before the socket has its listeners.
        setImmediate(() => onAnswer(...answer))
      },
      (error) => onAnswer(error, [])
    )
  }
