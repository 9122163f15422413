/** Simulates reads of servers behind a real circuit breaker. Time is virtual, so a minute of traffic takes a moment. */
import { Clock, Duration, Effect } from "effect"
import * as CircuitBreaker from "../../../src/core/backend/CircuitBreaker.ts"
import * as Clocks from "../../support/Clocks.ts"

/** A read of a server, whose reply takes the server's link for `cost` milliseconds. */
export interface Read {
  readonly server: string
  readonly cost: number
}

export interface Outcome extends Read {
  readonly began: number
  readonly ended: number
  readonly isHit: boolean
}

export interface Options {
  readonly seed?: number
  readonly readTimeout?: number
  /** The time that a reply takes after it has left the link. Replies keep their order. */
  readonly latency?: (random: number, now: number) => number
  /** Names the link of a server. By default each has its own. */
  readonly linkOf?: (server: string) => string
  /** Reads of this server fail at once. */
  readonly dead?: string
}

export class Traffic {
  private readonly options: Options
  readonly outcomes: Array<Outcome> = []
  now = 0
  #seed: number
  /** What is still to happen, the latest first. */
  readonly #events: Array<{ readonly at: number; readonly run: () => unknown }> = []
  readonly #links = new Map<string, { freeAt: number; lastReply: number }>()
  #onSleep = () => {}
  readonly #breaker: CircuitBreaker.Breaker<string>

  constructor(options: Options = {}) {
    this.options = options
    this.#seed = 7_000_021 * (options.seed ?? 1)
    // The breaker's fiber takes real turns, so time stands still from each tick until the fiber sleeps again or ends.
    const untilAsleep = (wake: () => void) =>
      new Promise<void>((resolve) => {
        this.#onSleep = resolve
        wake()
      })
    const clock = Clocks.make({
      wall: () => this.now,
      monotonic: () => BigInt(Math.round(this.now * 1e6)),
      sleep: (duration) =>
        Effect.callback<void>((resume) => {
          this.after(Duration.toMillis(duration), () => untilAsleep(() => resume(Effect.void)))
          this.#onSleep()
        })
    })
    const fork = (work: Effect.Effect<void>) =>
      this.after(0, () =>
        untilAsleep(() =>
          Effect.runPromise(Effect.provideService(work, Clock.Clock, clock)).then(() => this.#onSleep())
        )
      )
    // A link that is in use carries a part of some reply all the time.
    const progress = (server: string) => Math.min(this.now, this.#linkOf(server).lastReply)
    this.#breaker = new CircuitBreaker.Breaker(options.readTimeout ?? 500, { progress, probe: undefined }, fork)
  }

  random(): number {
    this.#seed = (this.#seed * 48271) % 2147483647
    return this.#seed / 2147483647
  }

  after(millis: number, run: () => unknown): void {
    const at = this.now + millis
    this.#events.splice(this.#events.findLastIndex((event) => event.at > at) + 1, 0, { at, run })
  }

  /** Makes a read as a client does, and calls `then` with its outcome. */
  read({ cost, server }: Read, then?: (isHit: boolean) => void): void {
    const began = this.now
    let isOpen = true
    const end = (isHit: boolean) => {
      if (!isOpen) return
      isOpen = false
      this.outcomes.push({ server, cost, began, ended: this.now, isHit })
      then?.(isHit)
    }
    if (this.#breaker.sheds(server)) {
      this.after(1, () => end(false))
      return
    }
    const waiting = this.#breaker.enqueue(server, () => end(false), true)
    const isAnswered = server !== this.options.dead
    this.after(isAnswered ? this.#send(server, cost) : 1, () => {
      waiting.end(isAnswered)
      end(isAnswered)
    })
  }

  /** Calls `start` at random moments between two seconds, so many times a second on average. */
  offer(perSecond: number, [from, until]: readonly [number, number], start: () => void): void {
    const next = () => {
      if (this.now >= 1000 * until) return
      start()
      this.after((-1000 * Math.log(this.random())) / perSecond, next)
    }
    this.after(1000 * from, next)
  }

  /** Runs callers between two seconds, of whom each reads again as soon as it has its value. A load takes 5 ms. */
  job(callers: number, [from, until]: readonly [number, number], read: () => Read): void {
    const next = () => {
      if (this.now < 1000 * until) this.read(read(), (isHit) => this.after(isHit ? 0 : 5, next))
    }
    for (let caller = 0; caller < callers; caller++) this.after(1000 * from, next)
  }

  /** Lets all of the traffic happen, and gives the outcomes of its reads. */
  async run(): Promise<ReadonlyArray<Outcome>> {
    for (let event = this.#events.pop(); event !== undefined; event = this.#events.pop()) {
      this.now = event.at
      const running = event.run()
      if (running instanceof Promise) await running
    }
    return this.outcomes
  }

  #linkOf(server: string) {
    const name = this.options.linkOf?.(server) ?? server
    const link = this.#links.get(name) ?? { freeAt: 0, lastReply: 0 }
    this.#links.set(name, link)
    return link
  }

  /** Queues a reply on the server's link, and gives the time until it has arrived. */
  #send(server: string, cost: number): number {
    const link = this.#linkOf(server)
    link.freeAt = Math.max(link.freeAt, this.now) + cost
    link.lastReply = Math.max(link.lastReply, link.freeAt + (this.options.latency?.(this.random(), this.now) ?? 1))
    return link.lastReply - this.now
  }
}
