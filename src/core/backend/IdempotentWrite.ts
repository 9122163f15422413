/**
 * The sender's side of idempotent writes. Each write gets an idempotency key, which all its retries repeat, so that a
 * server applies it once. The key has the sender's name, a serial number, and a **lane**: a slot that holds one write
 * in flight, for which the server remembers the last outcome. It also has the time of sending, so that a server can
 * refuse a write that arrives late. `core/model/IdempotencyKey.ts` has the servers' rules.
 */
import type * as Clock from "effect/Clock"
import { type IdempotencyKey, keptFor, type Numbered, newSender } from "../model/IdempotencyKey.ts"

/** The part of an idempotency key that all attempts of a write share. */
type Identity = Numbered & Pick<IdempotencyKey, "lane">

export class WriteSequence {
  readonly clock: Clock.Clock
  /** By how many milliseconds the clocks of servers are ahead of the client's, for those where that has shown. */
  readonly clockOffsets = new Map<string, number>()
  readonly #freeLanes: Array<number> = []
  #lanes = 0
  #serial = 0
  #sender = ""
  #usedAt = -Infinity

  constructor(clock: Clock.Clock) {
    this.clock = clock
  }

  get inFlight(): number {
    return this.#lanes - this.#freeLanes.length
  }

  /** Numbers a write, which holds its lane until {@link free}. */
  next(now: number): Identity {
    // After a pause in which servers have forgotten its outcomes, the sender takes a new name. Otherwise processes that
    // are restored from one memory image would share a name and serials, and their writes would look like retries.
    if (now - this.#usedAt > keptFor) this.#sender = newSender()
    this.#usedAt = now
    return { sender: this.#sender, lane: this.#freeLanes.pop() ?? this.#lanes++, serial: ++this.#serial }
  }

  /** Once all lanes are free, their numbering starts at 0 again. */
  free(lane: number): void {
    if (this.#freeLanes.push(lane) < this.#lanes) return
    this.#freeLanes.length = 0
    this.#lanes = 0
  }
}

/** One write, from its first attempt until its call ends. It is numbered when it is first sent. */
export class IdempotentWrite {
  readonly #writeSequence: WriteSequence
  /** The idempotency key of another client's write that a gateway passes on. Its time is by this client's clock. */
  readonly #relayed: IdempotencyKey | undefined
  #identity: Identity | undefined
  #attemptedAt = 0
  /** The time that the latest attempt was given to arrive, in milliseconds. */
  #within = 0
  #wasRefused = false
  #hasEnded = false

  constructor(writeSequence: WriteSequence, relayed: IdempotencyKey | undefined) {
    this.#writeSequence = writeSequence
    this.#relayed = relayed
  }

  /** The idempotency key of an attempt that is sent now, and is late if it takes more than `within` milliseconds. */
  attempt(server: string, within: number): IdempotencyKey {
    const now = this.#writeSequence.clock.currentTimeMillisUnsafe()
    const offset = this.#writeSequence.clockOffsets.get(server) ?? 0
    this.#attemptedAt = now
    if (this.#relayed !== undefined) return { ...this.#relayed, sentAt: this.#relayed.sentAt + offset }
    if (this.#identity === undefined) {
      this.#identity = this.#writeSequence.next(now)
      // The call has ended before its write was first sent, so no later `end` would free the lane.
      if (this.#hasEnded) this.#writeSequence.free(this.#identity.lane)
    }
    this.#within = Math.max(this.#within, within)
    const { lane, sender, serial } = this.#identity
    return { sender, lane, serial, sentAt: now + offset, within: this.#within }
  }

  /** Corrects a server's clock offset. `time` is when the latest attempt arrived, by that server's clock. */
  arrived(server: string, time: number): void {
    const { clock, clockOffsets } = this.#writeSequence
    const now = clock.currentTimeMillisUnsafe()
    // The server has read its clock between the attempt and now, so any offset within these bounds may be right.
    clockOffsets.set(server, Math.min(Math.max(clockOffsets.get(server) ?? 0, time - now), time - this.#attemptedAt))
  }

  /**
   * Handles a server's refusal of the latest attempt as late, at `time` by the server's clock. Returns whether to send
   * another attempt. A relayed write keeps its original time of sending, so it gets only one more, and only if it is
   * still on time by this client's clock: the refusal then came from a wrong clock offset.
   */
  refused(server: string, time: number): boolean {
    this.arrived(server, time)
    const now = this.#writeSequence.clock.currentTimeMillisUnsafe()
    // Behind a long queue, an equally strict attempt would be late again.
    this.#within = 2 * Math.max(this.#within, now - this.#attemptedAt)
    const isFirst = !this.#wasRefused
    this.#wasRefused = true
    return this.#relayed === undefined || (isFirst && now <= this.#relayed.sentAt + this.#relayed.within)
  }

  /** Frees the lane, once no attempt will follow. */
  end(): void {
    if (!this.#hasEnded && this.#identity !== undefined) this.#writeSequence.free(this.#identity.lane)
    this.#hasEnded = true
  }
}
