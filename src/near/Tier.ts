/**
 * The state of one near cache: the entries in its **memory**, its requests in flight, and its counters. Reads, this
 * process's writes, and the **channel** that reports other processes' writes all change it through this class.
 *
 * A written key leaves memory, and no older value of it returns. For example, a read of `a` is sent, a write of `a` is
 * reported, and then the reply arrives. The report has detached the request, so the reply is not held.
 *
 * Memory also holds **tag versions**, the small entries that show whether a tag has been expired.
 */
import type * as Clock from "effect/Clock"
import { HeldVersion } from "../cache/tags/TagState.ts"
import * as TagVersions from "../cache/tags/TagVersions.ts"
import type { HeldRead, Hit as HitRead, Miss as MissRead, Read, ReadOptions } from "../core/backend/Backend.ts"
import type { ClientContext } from "../core/backend/ClientContext.ts"
import * as ReservedKeys from "../core/backend/ReservedKeys.ts"
import { Hit, Miss } from "../core/model/Answer.ts"
import * as JsonValue from "../core/model/JsonValue.ts"
import { Ttl } from "../core/model/Ttl.ts"
import { evictedPrefix } from "../core/model/Wire.ts"
import * as KeyVersion from "../core/ring/KeyVersion.ts"
import * as Fibers from "../core/runtime/Fibers.ts"
import * as ClientMetrics from "../core/telemetry/ClientMetrics.ts"
import * as LocalValues from "./local/LocalValues.ts"
import { Admission } from "./NearAdmission.ts"
import type { Confirmations } from "./NearConfirmations.ts"
import * as NearEntries from "./NearEntries.ts"
import type { Settings } from "./NearOptions.ts"
import { NearRequests } from "./NearRequests.ts"
import { SweepTimer } from "./SweepTimer.ts"

export class Tier {
  readonly entries: NearEntries.NearEntries
  readonly requests: NearRequests
  readonly admission: Admission
  /** Set if the near cache is consistent: memory then answers only once all earlier writes have been reported. */
  readonly confirmations: Confirmations | undefined
  /** The results of queries with `local: true`, which no server stores. */
  readonly local: LocalValues.LocalValues | undefined
  hits = 0
  misses = 0
  readonly #context: ClientContext
  readonly #clock: Clock.Clock
  readonly #settings: Settings
  readonly #timer: SweepTimer | undefined
  /** A consistent near cache can hold a miss only if its channel reports the creation of a key. */
  readonly #holdsMisses: boolean
  /** False while the channel may miss the writes of other processes. Nothing is held then. */
  #isNotified = true
  /** Like `#isNotified`, but also false while the channel skips some server. Local values need all servers' reports. */
  #isLossless = true

  constructor(context: ClientContext, clock: Clock.Clock, settings: Settings, confirmations?: Confirmations) {
    this.#context = context
    this.#clock = clock
    this.#settings = settings
    this.#holdsMisses = !settings.consistent || settings.invalidations?.missesNewKeys !== true
    this.confirmations = confirmations
    this.entries = NearEntries.make(settings, this.now)
    // Where a timer would end with one request, as on Cloudflare Workers, expired entries leave when others are held.
    this.#timer = context.isolatesCallers ? undefined : new SweepTimer(this.entries)
    this.requests = new NearRequests(context)
    this.admission = new Admission(this.entries, settings.capacity)
    // The tags of a local value need not exist on a server, so the channel must report the first write of a key.
    this.local = settings.consistent && this.#holdsMisses ? this.#makeLocalValues() : undefined
  }

  /** The monotonic clock, in milliseconds. */
  readonly now = (): number => Fibers.now(this.#clock)

  readonly served = (count: number): void => {
    this.hits += count
    ClientMetrics.nearCacheHits.updateUnsafe(count, this.#context.registry)
  }

  /** Counts keys that are about to be read from the servers. */
  readonly missed = (count: number): void => {
    // While writes go unreported, a read must not join an earlier request, whose reply may be from before a write.
    if (!this.#isNotified) this.requests.writeAll()
    this.misses += count
    ClientMetrics.nearCacheMisses.updateUnsafe(count, this.#context.registry)
  }

  /** Answers a read from memory. A near cache above this one asks `withTimeLeft`, so as not to hold it any longer. */
  find(key: string, withTimeLeft: boolean): Read | undefined {
    const found = this.entries.find(key, this.now())
    if (found !== undefined) this.served(1)
    return withTimeLeft && found?._tag === "Hit" ? new Hit(found.value, this.entries.timeLeft(key)) : found
  }

  /** Holds the reply to a read that was sent at `sentAt`. `wasHeld` says that the key is a version that memory had. */
  hold(key: string, read: Read, { expiryOf, holdFor = Infinity }: ReadOptions, sentAt: number, wasHeld: boolean): void {
    if (!this.#isNotified) return
    if (read._tag === "Miss") this.#holdMiss(key, read, holdFor)
    else if (!wasHeld || !this.#renewOrDrop(key, read)) {
      JsonValue.freeze(read.value)
      const leftOnServer = sentAt + (read.timeLeft ?? Infinity) - this.now()
      const leftByEntry = (expiryOf?.(read.value) ?? Infinity) - this.#clock.currentTimeMillisUnsafe()
      // A store later puts the decoded value into `decoded`, and the result of checking the entry's tags into `kept`.
      const decoded = this.#settings.shareValues ? this.entries.slotFor(key) : undefined
      const held = Object.assign(new Hit(read.value), { decoded, kept: undefined, isHeld: true as const })
      this.#holdEntry(key, held, Math.min(holdFor, leftOnServer, leftByEntry))
    }
  }

  #holdMiss(key: string, read: MissRead, holdFor: number): void {
    // Some misses say nothing about the key: no server has answered, or the read did not wait for it.
    if (read.isOutage === true || read.isUnread === true || !this.#holdsMisses) return
    // A miss is held without its fence (the token that guards a load's write), which would be too old for a later load.
    // That of a tag version keeps it: a node's fence also tells when the node last lost a version, as by an eviction.
    if (ReservedKeys.isTagVersion(key)) this.#holdEntry(key, { ...read, isHeld: true }, this.#settings.lifetime)
    else if (holdFor > 0) this.#holdEntry(key, new Miss(), this.#settings.absenceLifetime)
  }

  /**
   * A held tag version may be read again without its TTL. If it is unchanged, it keeps its expiry. If it has changed,
   * it cannot be held without a TTL. Gives false in the remaining case, which is held like any other hit.
   */
  #renewOrDrop(key: string, read: HitRead): boolean {
    const before = this.entries.find(key, this.now())
    if (before?._tag === "Hit" && JsonValue.isSame(before.value, read.value)) this.entries.renew(key)
    else if (read.timeLeft === undefined) this.entries.drop(key)
    else return false
    return true
  }

  #holdEntry(key: string, read: HeldRead, holdFor: number): void {
    this.entries.hold(key, read, holdFor)
    this.#timer?.start()
  }

  readonly drop = (key: string): void => this.#drop(key, /* isOwnWrite */ false)

  #drop(key: string, isOwnWrite: boolean): void {
    this.requests.write(key)
    this.entries.drop(key)
    this.local?.written(String(key), isOwnWrite)
  }

  /**
   * Drops the small entry beside a key on which values computed from that key depend. A write of the key removes it on
   * the server, but not all channels report that.
   */
  #dropKeyVersion(key: string): void {
    const version = KeyVersion.of(key)
    this.requests.write(version)
    this.entries.drop(version)
  }

  dropAll(): void {
    this.requests.writeAll()
    this.entries.clear()
    this.local?.allWritten()
  }

  /** Drops a key that the channel has reported. A channel of untyped code may report one that is no string. */
  readonly reported = (key: string): void => {
    this.drop(key)
    if (!this.#settings.consistent) this.#dropKeyVersion(key)
    if (!String(key).startsWith(evictedPrefix)) return
    // A node reports an evicted tag version under this prefix. The entries in memory stay valid under it, but no load
    // may use it, since other clients would reject the new entry.
    const tagKey = key.slice(evictedPrefix.length)
    const held = this.entries.peek(tagKey, this.now())
    const version = held && TagVersions.stateOfRead(tagKey, held)
    if (version instanceof HeldVersion) version.isEvicted = true
  }

  /** Drops all entries, and records whether the channel reports writes from now on, and whether it skips a server. */
  setNotified(isNotified: boolean, skipsServer = false): void {
    this.#isNotified = isNotified
    this.#isLossless = isNotified && !skipsServer
    this.dropAll()
  }

  /** Drops a key that this process has written. Without the server's `result`, the write may still be carried out. */
  written(key: string, result: string | undefined, ttl: Ttl | undefined): void {
    this.#drop(key, /* isOwnWrite */ true)
    this.#dropKeyVersion(key)
    if (result === undefined) this.entries.ownWrites.block(key, 2 * this.#context.deadline)
    // A write that was not stored leaves the existing entry and its expiry unchanged.
    else if (["STORED", "REMOVED", "NOT_FOUND"].includes(result)) this.entries.ownWrites.recordTtl(key, millisOf(ttl))
  }

  /** Drops all keys after this process's flush. Unless all servers have confirmed it, one may still carry it out. */
  flushed(isConfirmed: boolean): void {
    this.dropAll()
    if (!isConfirmed) this.entries.ownWrites.blockAll(2 * this.#context.deadline)
  }

  close(): void {
    this.#timer?.close()
  }

  #makeLocalValues(): LocalValues.LocalValues {
    return LocalValues.make({
      context: this.#context,
      now: this.now,
      drop: this.entries.drop,
      holdLocal: (key, value, holdFor, extras) => {
        const fits = this.entries.holdLocal(key, value, holdFor, extras)
        this.#timer?.start()
        return fits
      },
      slotFor: this.#settings.shareValues ? this.entries.slotFor : undefined,
      missed: this.missed,
      isLossless: () => this.#isLossless
    })
  }
}

/** A TTL in milliseconds, or `Infinity` for an invalid one, which the client will reject. */
const millisOf = (ttl: Ttl | undefined): number => {
  try {
    return Ttl.toMillis(ttl ?? Ttl.forever)
  } catch {
    return Infinity
  }
}
