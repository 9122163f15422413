/**
 * Keeps a flush under one prefix away from the keys of a prefix that begins with it.
 *
 * A flush needs a prefix that ends with a separator, so `shop` never empties `shopping:`. That leaves nested prefixes,
 * such as `shop:staging:` within `shop:`, whose keys look like those of a store named `staging`. So a client whose
 * prefix has a separator inside keeps a marker on each master, and a scan reads the markers before the other keys.
 */
import type { Servers } from "../servers/Servers.ts"

const separator = /[:/|.,;#@=~_} -]/

/** The key of a marker is its prefix, this text, and a number that puts it on its master. */
export const markerInfix = "\u0001layer:"

/** The value of a marker. It is not JSON, so no entry passes for a marker, whatever its key. */
export const markerValue = "in use"

/** Markers never expire, but they can be evicted. So they are written again after this many milliseconds. */
const renewalInterval = 10_000

const maxSamples = 1000

/** The prefix that a key marks if it has {@link markerValue}; undefined if it does not look like a marker. */
export const prefixMarkedBy = (key: string): string | undefined => {
  const at = key.lastIndexOf(markerInfix)
  return at >= 0 && /^\d+$/.test(key.slice(at + markerInfix.length)) ? key.slice(0, at) : undefined
}

/** Whether a prefix ends without a separator, so that any other program's keys may begin with it. */
export const isOpenEnded = (prefix: string): boolean => prefix !== "" && !separator.test(prefix.slice(-1))

/** The markers of one client. Only a client that stores something has any, so a look at a prefix leaves no trace. */
export class Markers {
  readonly #prefix: string
  readonly #servers: Servers
  readonly #now: () => number
  readonly #isNested: boolean
  /** When the markers were last written; undefined until the client's first write. */
  #writtenAt: number | undefined
  /** The last key that was written for each first word of keys, which is usually the name of a store. */
  readonly #samples = new Map<string, string>()

  constructor(prefix: string, servers: Servers, now: () => number) {
    this.#prefix = prefix
    this.#servers = servers
    this.#now = now
    this.#isNested = separator.test(prefix.slice(0, -1))
  }

  /** Whether the client has stored an entry under a longer prefix, as far as its samples tell. */
  hasWrittenUnder(prefix: string): boolean {
    return this.#samples.values().some((key) => key.startsWith(prefix))
  }

  /** Sends the markers ahead of the write of a key, if they are due. */
  beforeWrite(key: string): void {
    const own = key.slice(this.#prefix.length)
    if (this.#samples.size < maxSamples) this.#samples.set(own.slice(0, own.search(separator) + 1), key)
    if (this.#isNested && this.#now() >= (this.#writtenAt ?? -Infinity) + renewalInterval) this.#write()
  }

  /** Writes the markers again, since a master that is new or has restarted lacks its own. */
  onNewMasters(): void {
    if (this.#writtenAt !== undefined) this.#write()
  }

  #write(): void {
    this.#writtenAt = this.#now()
    for (const master of this.#servers.masters) {
      const key = master.connection && this.#servers.keyOn(master, `${this.#prefix}${markerInfix}`)
      if (key !== undefined) master.send("set", [key, markerValue], () => {})
    }
  }
}
