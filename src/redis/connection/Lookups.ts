/** Looks up the names of servers. A lookup may take longer than an attempt to connect, so the next attempt takes it over. */
import dns from "node:dns"
import type { LookupFunction } from "node:net"

interface Lookup {
  answer: Promise<Parameters<Parameters<LookupFunction>[2]>>
  /** From this time on, an attempt starts a second lookup beside the first, whose packet may be lost. */
  repeatAt: number
  /** Until this time, an attempt takes this answer. */
  until: number
  isAnswered?: boolean
}

/** After this many milliseconds without an answer, a lookup is repeated once. */
const repeatAfter = 900

/** After this many milliseconds without an answer, a lookup is given up. */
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
    const ask = (): Lookup["answer"] =>
      new Promise((resolve) => dns.lookup(name, options, (...answer) => resolve(answer)))
    const lookup: Lookup = shared ?? { answer: ask(), repeatAt: now + repeatAfter, until: now + maxWait }
    if (!lookup.isAnswered && now >= lookup.repeatAt) {
      lookup.answer = Promise.race([lookup.answer, ask()])
      lookup.repeatAt = Infinity
    }
    lookups.set(key, lookup)
    lookup.answer.then(
      (answer) => {
        if (shared === undefined && !hasGivenUp()) lookup.until = now
        else if (!lookup.isAnswered) lookup.until = performance.now() + keptFor
        lookup.isAnswered = true
        // A kept answer must not arrive before the socket has its listeners.
        setImmediate(() => onAnswer(...answer))
      },
      (error) => onAnswer(error, [])
    )
  }
