/**
 * Keeps a flush under one prefix away from the keys of a prefix that begins with it.
 *
 * A flush needs a prefix that ends with a separator, so `shop` never empties `shopping:`. That leaves nested prefixes,
 * such as `shop:staging:` within `shop:`, whose keys look like those of a store named `staging`. So a client whose
 * prefix has a separator inside keeps a marker on each master, and a scan reads the markers before the other keys.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as StorePrefixes from "../../core/backend/StorePrefixes.ts"
import type { Server } from "../servers/Server.ts"
import type { Servers } from "../servers/Servers.ts"

const separator = /[:/|.,;#@=~_} -]/

/** The key of a marker is its prefix, this text, and a number that puts it on its master. */
export const markerInfix = "\u0001layer:"

/** The value of a marker. It is not JSON, so no entry passes for a marker, whatever its key. */
export const markerValue = "in use"

/**
 * Markers never expire, but they can be evicted. So each write renews that of its master, and a client's reads renew
 * all after this many milliseconds, which is the step of the clock by which Redis evicts.
 */
const renewalInterval = 1000

const maxSamples = 1000

/** The prefix that a key marks if it has {@link markerValue}; undefined if it does not look like a marker. */
export const prefixMarkedBy = (key: string): string | undefined => {
  const at = key.lastIndexOf(markerInfix)
  return at >= 0 && /^\d+$/.test(key.slice(at + markerInfix.length)) ? key.slice(0, at) : undefined
}

/** Whether a prefix ends without a separator, so that any other program's keys may begin with it. */
export const isOpenEnded = (prefix: string): boolean => prefix !== "" && !separator.test(prefix.slice(-1))

/** Hears of each nested prefix whose entries a flush has left. The `ghostdb` command prints them. */
export const OnSpared = Context.Reference<(prefix: string) => Effect.Effect<void>>("effect-ghostdb/Redis/OnSpared", {
  defaultValue: () => () => Effect.void
})

/** The markers of one client. A client that only reads creates none, so inspecting a prefix leaves no trace. */
export class Markers {
  readonly #prefix: string
  readonly #servers: Servers
  readonly #isNested: boolean
  #hasWritten = false
  #renewedAt = -Infinity
  /** The masters whose markers have been sent in this turn, so that a batch of writes has one. */
  readonly #sent = new Set<Server>()
  /** The last written key for each first segment of keys, which is usually the name of a store. */
  readonly #sampleKeys = new Map<string, string>()

  constructor(prefix: string, servers: Servers) {
    this.#prefix = prefix
    this.#servers = servers
    this.#isNested = separator.test(prefix.slice(0, -1))
  }

  /** Whether a nested prefix may hold this client's entries: a store's prefix overlaps it, or it was written to. */
  mayHaveEntriesUnder(prefix: string): boolean {
    const rest = prefix.slice(this.#prefix.length)
    return (
      StorePrefixes.of(rest) !== undefined ||
      StorePrefixes.all.values().some((own) => own.startsWith(rest)) ||
      this.#sampleKeys.values().some((key) => key.startsWith(prefix))
    )
  }

  beforeWrite(key: string, master: Server, now: number): void {
    const own = key.slice(this.#prefix.length)
    if (this.#sampleKeys.size < maxSamples) this.#sampleKeys.set(own.slice(0, own.search(separator) + 1), key)
    if (!this.#isNested) return
    if (!this.#hasWritten) this.#renewedAt = -Infinity
    this.#hasWritten = true
    this.beforeRead(now)
    this.#renew([master])
  }

  /** A read keeps its entry from eviction, and so must keep the markers too. */
  beforeRead(now: number): void {
    if (!this.#isNested || now < this.#renewedAt + renewalInterval) return
    this.#renewedAt = now
    this.#renew(this.#servers.masters)
  }

  /** Writes the markers again, since a master that is new or has restarted lacks its own. */
  onNewMasters(): void {
    this.#sent.clear()
    if (this.#hasWritten) this.#renew(this.#servers.masters)
  }

  /** Keeps markers from eviction: by `SET NX`, which replicates nothing for an existing one, or else by a read. */
  #renew(masters: ReadonlyArray<Server>): void {
    for (const master of masters) {
      if (this.#sent.has(master)) continue
      const key = master.connection && this.#servers.keyOn(master, `${this.#prefix}${markerInfix}`)
      if (key === undefined) continue
      if (this.#hasWritten) {
        if (this.#sent.size === 0) queueMicrotask(() => this.#sent.clear())
        this.#sent.add(master)
        master.send("set", [key, markerValue, "NX"], () => {})
      } else master.send("mget", [key], () => {})
    }
  }
}
