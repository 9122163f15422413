/**
 * Keeps old values from being served after a **fault**: an event, such as a failover, in which a server may have missed
 * removals. Each fault begins an **epoch**, a rising number. The **ledger** has the latest epoch of each **scope**, a
 * name for the keys that a fault concerns. Servers and clients hold copies of it, which a **sync** merges.
 *
 * An entry records the latest epoch that its client knew when the load began. It is a miss if the ledger has a later
 * epoch for its key or for a tag:
 *
 * 1. A process loads a key in epoch 0, and Redis saves a snapshot.
 * 2. Another process removes the key, and exits. Redis crashes, and starts from the snapshot.
 * 3. The first client to meet that Redis begins epoch 1 for its keys, and stores the ledger there.
 * 4. The entry of epoch 0 is a miss. Its load stores one of epoch 1, which is a hit for all processes.
 *
 * Nothing is removed, and no times of loads are compared. Each back end has a {@link Keeper}, which notices its faults.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Ledger from "../model/Ledger.ts"

/** The part that differs between nodes and Redis. It notices faults, and keeps a copy of the ledger on each server. */
export interface Keeper {
  readonly covers: (scope: string, key: string) => boolean
  /** For how many milliseconds a client may go by its own copy while no fault is recent. */
  readonly maxAge: () => number
  /** After any fault, a client in use syncs this often, in ms, so that servers do not evict their copies as unused. */
  readonly keepAlive?: number | undefined
  /**
   * Merges the servers' copies into the client's, calls {@link FaultEpochs.settle}, and stores the result. It calls
   * `onRead` once, when reads may go on.
   */
  readonly sync: (onRead: () => void) => void
  /** Gives each caller a sync of its own, since work may end with its request, as on Cloudflare Workers. */
  readonly isolatesCallers?: boolean | undefined
}

/**
 * For `lasts` ms after a fault, a copy is only good for `maxAge` ms. One fault often brings another, as when processes
 * take a new list of nodes one by one.
 */
const alert = { lasts: 120_000, maxAge: 1000 }

export class FaultEpochs {
  readonly #keeper: Keeper
  readonly #clock: Clock.Clock
  ledger = Ledger.empty
  /** The epoch of a load that begins at this moment. */
  latest = 0
  /** False until a store uses the client, so that a program with only plain commands sends and stores nothing. */
  isUsed = false
  /** The scopes with a reported fault, whose epoch has yet to begin. */
  readonly #reported = new Set<string>()
  readonly #hidden = new Set<{ readonly scope: string }>()
  /** Entries from this epoch on are trusted, whatever their keys. */
  #trustedFrom = 0
  /** When the last finished sync began, in milliseconds since 1970, and when the next one is due. */
  #readAt = -Infinity
  #dueAt = -Infinity
  #alertUntil = -Infinity
  #running: { isOutdated: boolean } | undefined
  readonly #waiting = new Set<() => void>()

  constructor(keeper: Keeper, clock: Clock.Clock) {
    this.#keeper = keeper
    this.#clock = clock
  }

  /** Starts the first sync, so that it runs beside a store's first command. */
  use(): void {
    if (this.isUsed) return
    this.isUsed = true
    if (this.#keeper.isolatesCallers !== true) this.sync()
  }

  get hasReportedFaults(): boolean {
    return this.#reported.size > 0
  }

  /** The milliseconds between two syncs of a client that is in use. */
  get interval(): number {
    return this.#interval(this.#clock.currentTimeMillisUnsafe())
  }

  /** The test that an ordinary hit passes. Otherwise {@link catchUp} and {@link mayHaveMissedRemoval} decide. */
  isTrusted(epoch: number, now: number): boolean {
    return epoch >= this.#trustedFrom && now < this.#dueAt && now >= this.#readAt
  }

  /** Starts a sync if one is due. If the client's copy is too old to go by, it gives an effect that waits for that. */
  catchUp(now: number): Effect.Effect<void> | undefined {
    if (now < this.#dueAt && now >= this.#readAt) return undefined
    this.isUsed = true
    if (this.#keeper.isolatesCallers === true)
      return Effect.callback((resume) => this.#start(() => resume(Effect.void)))
    this.sync()
    if (this.#running === undefined || (now >= this.#readAt && now < this.#readAt + this.#maxAge(now))) return undefined
    return Effect.callback((resume) => {
      if (this.#running === undefined) return resume(Effect.void)
      const wake = () => resume(Effect.void)
      this.#waiting.add(wake)
      return Effect.sync(() => void this.#waiting.delete(wake))
    })
  }

  /** Whether an entry that relies on these keys may have missed a removal. Without keys, any fault counts. */
  mayHaveMissedRemoval(epoch: number, keys?: () => ReadonlyArray<string>): boolean {
    if (epoch >= this.#trustedFrom) return false
    const entryKeys = keys?.()
    const covers = (scope: string) =>
      scope === Ledger.everything || entryKeys === undefined || entryKeys.some((key) => this.#keeper.covers(scope, key))
    for (const [scope, scopeEpoch] of this.ledger) if (epoch < scopeEpoch && covers(scope)) return true
    for (const { scope } of this.#hidden) if (covers(scope)) return true
    return [...this.#reported].some(covers)
  }

  /**
   * Reports that the entries which were loaded until now may have missed removals. Their epoch begins when the servers'
   * copies have been read, since it must be later than any that another process has begun.
   */
  reportFault(scope: string): void {
    this.isUsed = true
    this.#reported.add(scope)
    this.#updateTrustedFrom()
    this.expire()
  }

  /** Hides all entries of a scope, in this client alone, until the result is called. */
  hideLocally(scope: string): () => void {
    const hidden = { scope }
    this.#hidden.add(hidden)
    this.#updateTrustedFrom()
    return () => {
      this.#hidden.delete(hidden)
      this.#updateTrustedFrom()
    }
  }

  /** Makes reads wait for a sync that begins from now on. */
  expire(): void {
    this.#readAt = -Infinity
    this.#dueAt = -Infinity
    if (this.#running !== undefined) this.#running.isOutdated = true
    else if (this.isUsed) this.sync()
  }

  /** Lets the next read start a sync. */
  retryOnNextRead(): void {
    this.#dueAt = -Infinity
  }

  sync(): void {
    if (this.#running !== undefined) return
    this.#start(() => {
      const waiting = [...this.#waiting]
      this.#waiting.clear()
      for (const wake of waiting) wake()
    })
  }

  /** Takes epochs that have begun elsewhere than in the servers' copies, and passes them on. */
  adopt(other: Ledger.Ledger): void {
    const before = this.ledger
    this.merge(other)
    if (this.ledger !== before) this.expire()
  }

  merge(other: Ledger.Ledger): void {
    const merged = Ledger.merge(this.ledger, other)
    if (Ledger.isSame(merged, this.ledger)) return
    this.ledger = merged
    this.latest = Ledger.latest(merged)
    // An epoch's number is at least the time of its beginning, in seconds since 1970.
    this.#alertUntil = Math.min(this.latest * 1000, this.#clock.currentTimeMillisUnsafe()) + alert.lasts
    this.#dueAt = Math.min(this.#dueAt, this.#readAt + this.#interval(this.#readAt))
    this.#updateTrustedFrom()
  }

  /** Begins an epoch for the reported scopes and for further scopes. */
  settle(...scopes: ReadonlyArray<string>): void {
    const all = [...this.#reported, ...scopes]
    if (all.length === 0) return
    this.#reported.clear()
    this.merge(Ledger.advance(this.ledger, all, this.#clock.currentTimeMillisUnsafe()))
  }

  #start(onRead: () => void): void {
    const running = { isOutdated: false }
    const startedAt = this.#clock.currentTimeMillisUnsafe()
    if (this.#keeper.isolatesCallers !== true) this.#running = running
    this.#keeper.sync(() => {
      this.#running = undefined
      if (running.isOutdated) return this.#start(onRead)
      this.#readAt = startedAt
      this.#dueAt = startedAt + this.#interval(startedAt)
      onRead()
    })
  }

  #maxAge(now: number): number {
    return Math.min(this.#keeper.maxAge(), now < this.#alertUntil ? alert.maxAge : Infinity)
  }

  #interval(now: number): number {
    return Math.min(this.#maxAge(now) / 2, this.latest > 0 ? (this.#keeper.keepAlive ?? Infinity) : Infinity)
  }

  #updateTrustedFrom(): void {
    this.#trustedFrom = this.#reported.size + this.#hidden.size > 0 ? Infinity : this.latest
  }
}
