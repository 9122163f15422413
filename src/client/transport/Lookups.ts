/**
 * Looks up the names of nodes and of Redis servers. Node.js cannot cancel a lookup, and runs only two at a time in the
 * whole process. So all clients share one of the two threads, and the program keeps the other thread however many names
 * get no answer. A lookup may **borrow** the program's thread only if it is predicted to be quick. A lookup outlives
 * the attempt to connect that has asked for it, and its answer serves the later attempts.
 *
 * The addresses from a name's previous lookup are reused only where the attempt to connect would fail otherwise. They
 * may belong to another server by then, which would confirm a delete that the named server never gets.
 * `LastAddresses.ts` checks that for nodes.
 */
import dns, { type LookupAddress } from "node:dns"
import { perProcess } from "../../core/model/perProcess.ts"
import * as AsyncContext from "../../core/runtime/AsyncContext.ts"
import type { AddressUser } from "../http/Dialing.ts"
import * as NameServers from "./NameServers.ts"

/** With `areCached`, the addresses are those of the name's previous lookup. */
export type OnAnswer = (
  error: NodeJS.ErrnoException | null,
  addresses: ReadonlyArray<LookupAddress>,
  areCached?: boolean
) => void

type Options = Pick<dns.LookupOptions, "family" | "hints">

/** A lookup is slow after this many milliseconds, and may have left its attempt too little time to connect. */
const slowAfter = 250

/** If a lookup has not answered after this fraction of `attemptTimeout`, the name's previous addresses are used. */
const awaitedShare = 3 / 4

/**
 * If a name's last lookup was slow and has just ended, the next attempt waits only this many milliseconds before it
 * uses the previous addresses.
 */
const waitAfterSlow = 20

/** After waiting this many milliseconds for a thread, a lookup tries to borrow one. */
const borrowAfter = 50

/**
 * A lookup that has run for this many milliseconds may have lost its packet, and tries to run a second time on the
 * borrowed thread. This is also the pause between two tries to borrow.
 */
const repeatAfter = 900

/** After a failed attempt to connect, the next attempt is expected within this many milliseconds. */
const nextAttemptWithin = 3000

/**
 * A lookup is given up after this many milliseconds. The system's resolver ends sooner, but a replacement of
 * `dns.lookup` may never call back.
 */
const lostAfter = 60_000

const maxNames = 4096

/**
 * The number of threads that this package uses. libuv gives lookups half of its threads, and one of them is left to the
 * program if there are several.
 */
const ownThreads = (): number => Math.max(Math.ceil((Number(process.env.UV_THREADPOOL_SIZE) || 4) / 2) - 1, 1)

const after = (millis: number, f: () => void) => AsyncContext.outside(() => setTimeout(f, millis).unref())

interface Waiter extends AddressUser {
  /**
   * Gets the addresses, and is undefined after that. If those were the previous ones, `onCorrection` gets the lookup's
   * answer later, and the attempt closes its connections to the addresses that are not in it.
   */
  onAnswer: OnAnswer | undefined
}

/** The attempts to connect that wait for one name, and the addresses on which they can fall back. */
class Waiters {
  private all: Array<Waiter> = []
  /** The addresses from the last successful lookup. They are forgotten when the name turns out not to exist. */
  private cached: ReadonlyArray<LookupAddress> | undefined

  get isAnyWaiting(): boolean {
    return this.all.some(({ isWaiting }) => isWaiting())
  }

  /** Adds a waiter, which gets the previous addresses if it has no answer after `patience` milliseconds. */
  add(waiter: Waiter, patience: number): void {
    this.all = [...this.all.filter(({ isWaiting }) => isWaiting()), waiter]
    // An answer that has arrived while the process was blocked is read first.
    after(patience, () => setImmediate(() => this.answerFromCache(waiter)))
  }

  private answerFromCache(waiter: Waiter): void {
    const { onAnswer } = waiter
    if (this.cached === undefined || onAnswer === undefined) return
    waiter.onAnswer = undefined
    onAnswer(null, this.cached, true)
  }

  answer(...[error, addresses]: Parameters<OnAnswer>): void {
    if (error === null) this.cached = addresses
    else if (error.code === "ENOTFOUND") this.cached = undefined
    for (const waiter of this.all.splice(0)) {
      if (error !== null) this.answerFromCache(waiter)
      const { onAnswer } = waiter
      waiter.onAnswer = undefined
      if (onAnswer !== undefined) onAnswer(error, addresses)
      else if (error === null) waiter.onCorrection(addresses.map(({ address }) => address))
    }
  }
}

/** The state of one name's lookups. Times are those of `performance.now()`. */
class Name {
  readonly host: string
  readonly options: Options
  readonly waiters = new Waiters()
  /** When the pending lookup was asked for. */
  firstAskedAt = 0
  lastAskedAt = 0
  running = 0
  endedAt = 0
  wasSlow = false
  /** Whether a quick lookup has just been predicted for this name, so that it may borrow a thread. */
  isPredictedQuick = false
  nextPredictionAt = 0
  /**
   * Whether a lookup was slow on the borrowed thread, although it was predicted to be quick. The name may borrow that
   * thread again only after a quick lookup.
   */
  wasMispredicted = false

  constructor(host: string, options: Options) {
    this.host = host
    this.options = options
  }
}

/** Decides which name's lookup gets a thread. */
class Lookups {
  private readonly names = new Map<string, Name>()
  /** The names whose lookup waits or runs, in the order in which they were asked for. */
  private readonly pending = new Set<Name>()
  private running = 0

  lookUp(host: string, options: Options, onAnswer: OnAnswer, user: AddressUser): void {
    const name = this.nameOf(host, options)
    const now = performance.now()
    if (!this.pending.has(name)) name.firstAskedAt = now
    name.lastAskedAt = now
    this.pending.add(name)
    const followsSlow = name.wasSlow && now < name.endedAt + nextAttemptWithin
    const wait = followsSlow ? waitAfterSlow : Math.min(awaitedShare * user.attemptTimeout, lostAfter)
    name.waiters.add({ ...user, onAnswer }, Math.max(name.firstAskedAt + wait - now, 0))
    after(borrowAfter, () => this.predictSpeed(name))
    this.startPending()
  }

  private nameOf(host: string, { family = 0, hints = 0 }: Options): Name {
    const key = `${host} ${family} ${hints}`
    const name = this.names.get(key) ?? new Name(host, { family, hints })
    this.names.delete(key)
    const [oldest = key] = this.names.set(key, name).keys()
    if (this.names.size > maxNames) this.names.delete(oldest)
    return name
  }

  /**
   * If the name's lookup is held up, asks the name servers directly whether they know the name. If they do, the lookup
   * may borrow an extra thread, so that it does not wait behind names that get no answer.
   */
  private predictSpeed(name: Name): void {
    const now = performance.now()
    const isHeldUp = name.running === 0 || (name.running === 1 && now >= name.firstAskedAt + repeatAfter)
    if (!this.pending.has(name) || !isHeldUp || name.wasMispredicted || now < name.nextPredictionAt) return
    name.nextPredictionAt = now + repeatAfter
    NameServers.resolvesQuickly(name.host).then(
      (isKnown) => {
        name.isPredictedQuick = isKnown && this.pending.has(name)
        this.startPending()
      },
      () => {}
    )
  }

  private startPending(): void {
    const now = performance.now()
    for (const name of this.pending) {
      // The next attempt will need the answer, even if the attempt that has asked is over.
      const isWanted = now < name.lastAskedAt + nextAttemptWithin || name.waiters.isAnyWaiting
      if (!isWanted && name.running === 0) this.pending.delete(name)
    }
    while (this.running <= ownThreads()) {
      const isBorrowed = this.running === ownThreads()
      const next = this.nextName(isBorrowed)
      if (next === undefined) return
      AsyncContext.outside(() => this.start(next, isBorrowed))
    }
  }

  /**
   * Names that are predicted to be quick come first, and only they may use the borrowed thread. Then come those whose
   * last lookup was not slow, and then the rest, each in the order in which they were asked for.
   */
  private nextName(isBorrowed: boolean): Name | undefined {
    const pending = [...this.pending]
    const quick = pending.find(({ isPredictedQuick }) => isPredictedQuick)
    if (quick !== undefined || isBorrowed) return quick
    const waiting = pending.filter(({ running }) => running === 0)
    return waiting.find(({ wasSlow }) => !wasSlow) ?? waiting[0]
  }

  private start(name: Name, isBorrowed: boolean): void {
    const startedAt = performance.now()
    let isOver = false
    const end: OnAnswer = (error, addresses) => {
      if (isOver) return
      isOver = true
      clearTimeout(timer)
      this.running--
      name.running--
      // If a second lookup of the name has answered before this one, this answer is the older one, and is ignored.
      if (name.firstAskedAt <= startedAt && this.pending.delete(name)) {
        name.endedAt = performance.now()
        name.wasSlow = name.endedAt > startedAt + slowAfter
        name.wasMispredicted = name.wasSlow && (isBorrowed || name.wasMispredicted)
        name.isPredictedQuick = false
        name.waiters.answer(error, addresses)
      }
      this.startPending()
    }
    const timer = after(lostAfter, () => end(Object.assign(new Error("no answer"), { code: "EAI_AGAIN" }), []))
    this.running++
    name.running++
    name.isPredictedQuick = false
    // The answer is delayed by a tick, so that the socket that has asked has its listeners by then.
    const endSoon: OnAnswer = (error, addresses = []) => process.nextTick(end, error, addresses)
    try {
      dns.lookup(name.host, { ...name.options, all: true }, endSoon)
    } catch (error) {
      endSoon(error instanceof Error ? error : new Error(String(error)), [])
    }
  }
}

/**
 * Looks up the addresses of a host, and always calls back asynchronously. If the lookup is too slow for the attempt to
 * connect, the callback gets the addresses from the host's previous lookup.
 */
export const lookUp: Lookups["lookUp"] = (...args) => perProcess("lookups", () => new Lookups()).lookUp(...args)
