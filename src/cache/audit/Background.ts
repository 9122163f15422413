/**
 * Audits in production, which compare a sample of cache hits with fresh loads to find a forgotten invalidation. They
 * run in the background, a few at a time. A **round** loads the audited entries' keys again. An entry is reported only
 * if it differs in three rounds, the last after the option `grace`, which gives an invalidation time to arrive.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import * as ClientContext from "../../core/backend/ClientContext.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import * as Later from "../../core/runtime/Later.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import * as Redaction from "../../core/telemetry/Redaction.ts"
import { backgroundLimit } from "../load/Load.ts"
import * as StoreStats from "../stats/StoreStats.ts"
import * as Alarm from "./Alarm.ts"
import type { Candidate } from "./Candidate.ts"
import * as Round from "./Round.ts"

/** A client has at most so many `audits`, and at most `reloading` of them are in a round, and not in a pause. */
const limits = { reloading: 4, audits: 256 }

/** How long audits pause, in milliseconds. */
const pauses = {
  /** The pause before an audit's second reload. It is long enough for a timestamp in seconds to have changed. */
  beforeSecondRound: 1100,
  /**
   * After an audit's load has failed, the store's audits stop for this long. The failure of a caller's own load does
   * not stop them, since it may only mean an unknown key.
   */
  afterFailedAudit: 5000,
  /**
   * A key whose audit has failed is not audited for this long. A popular key whose row is gone would otherwise keep the
   * audits of its store stopped.
   */
  ofFailedKey: 60_000
}

/** The audits of one client. Its times are those of the monotonic clock. */
class Audits {
  count = 0
  /** How many audits are reloading their keys, or waiting for their turn to do so. */
  reloading = 0
  readonly withPermit = Semaphore.makeUnsafe(limits.reloading).withPermits(1)
  /** The entries that are being audited, so that a popular one has a single audit at a time. */
  readonly entryIds = new Set<string>()
  readonly keysStoppedUntil = new Lru<string, number>(1000)
  readonly storesStoppedUntil = new WeakMap<StoreStats.Recorder, number>()
}

const auditsOf = ClientContext.slot(() => new Audits())

/**
 * Identifies an audited entry. A user's wrapper of the client may send a read to another key or client, so the id
 * includes where the read has really gone (`origin`).
 */
const entryIdOf = ({ found, key }: Candidate): string => `${found.origin?.name ?? ""}${key}`

const areLoadsFailing = <A, E, R>({ backend: { context }, clock, entries }: Round.Subject<A, E, R>): boolean => {
  const store = StoreStats.of(context, entries.name)
  return Fibers.now(clock) < (auditsOf(context).storesStoppedUntil.get(store) ?? -Infinity)
}

/**
 * Starts an audit of these hits, unless the client is at one of its `limits`. `visited` has the keys that are already
 * audited for the same call, so that a recursive load does not audit them again.
 */
export const start = <A, E, R>(
  subject: Round.Subject<A, E, R>,
  hits: ReadonlyArray<Candidate>,
  visited: Set<string>
): Effect.Effect<void, never, R> =>
  Effect.suspend(() => {
    const audits = auditsOf(subject.backend.context)
    if (audits.reloading >= limits.reloading || audits.count >= limits.audits || areLoadsFailing(subject))
      return Effect.void
    const now = Fibers.now(subject.clock)
    const candidates = hits.filter(
      (hit) => !audits.entryIds.has(entryIdOf(hit)) && now >= (audits.keysStoppedUntil.get(hit.key) ?? now)
    )
    return candidates.length === 0 ? Effect.void : new Audit(subject, audits, candidates, visited).start()
  }).pipe(Effect.uninterruptible)

/** One audit of some hits. The client's `awaitIdle` waits for its rounds, but not for the pauses between them. */
class Audit<A, E, R> {
  private readonly subject: Round.Subject<A, E, R>
  private readonly audits: Audits
  private candidates: ReadonlyArray<Candidate>
  private readonly visited: Set<string>
  /**
   * The times at which the remaining rounds are due. They are set when the first round ends, and each later round
   * removes its own, so the list is empty during the last one.
   */
  #due: Array<number> | undefined

  constructor(
    subject: Round.Subject<A, E, R>,
    audits: Audits,
    candidates: ReadonlyArray<Candidate>,
    visited: Set<string>
  ) {
    this.subject = subject
    this.audits = audits
    this.candidates = candidates
    this.visited = visited
  }

  start(): Effect.Effect<void, never, R> {
    const { audits, subject } = this
    const { scope } = subject.backend.context
    audits.count++
    for (const candidate of this.candidates) audits.entryIds.add(entryIdOf(candidate))
    return Effect.flatMap(this.#forkRounds(), (first) => {
      const rest = Effect.interruptible(this.#continueAfter(first))
      return Effect.map(scope === undefined ? Effect.forkDetach(rest) : Effect.forkIn(rest, scope), (fiber) => {
        fiber.addObserver(() => {
          this.#keep([])
          audits.count--
        })
      })
    })
  }

  /** Waits for the current rounds, and starts the next when it is due, for as long as some entries differ. */
  #continueAfter(task: Fiber.Fiber<void>): Effect.Effect<void, never, R> {
    return Effect.flatMap(Fiber.await(task), (exit) => {
      const due = this.#due?.[0]
      if (exit._tag === "Failure" || due === undefined || this.candidates.length === 0) return Effect.void
      const next = Effect.flatMap(Fibers.sleepUntil(this.subject.clock, due), () => this.#forkRounds())
      return Effect.flatMap(next, (task) => this.#continueAfter(task))
    })
  }

  /** Runs the rounds that are due in a new fiber. An audit that fails or takes too long ends without a verdict. */
  #forkRounds(): Effect.Effect<Fiber.Fiber<void>, never, R> {
    const { audits, subject } = this
    const rounds = Effect.gen({ self: this }, function* () {
      do this.#keep(yield* this.#round())
      while (this.candidates.length > 0 && (this.#due?.[0] ?? Infinity) <= Fibers.now(subject.clock))
    })
    const giveUp = (cause: Cause.Cause<unknown> | undefined) => {
      const differing = this.candidates
      this.#keep([])
      if (cause !== undefined && Cause.hasInterruptsOnly(cause)) return Effect.void
      return Effect.forEach(differing, () => Alarm.failed(subject, cause), { discard: true })
    }
    // With `endInBackground`, the timeout returns at once, even if the interrupted loads are slow to end.
    const limited = Effect.matchCauseEffect(Effect.timeoutOption(Later.endInBackground(rounds), backgroundLimit), {
      onFailure: giveUp,
      onSuccess: (ended) => (Option.isSome(ended) ? Effect.void : giveUp(undefined))
    })
    audits.reloading++
    return ClientContext.fork(subject.backend.context, audits.withPermit(limited), () => audits.reloading--)
  }

  #round(): Effect.Effect<ReadonlyArray<Candidate>, never, R> {
    return Effect.gen({ self: this }, function* () {
      const { subject, visited } = this
      this.#due?.shift()
      const isLast = this.#due?.length === 0
      if (areLoadsFailing(subject) || (yield* hasDeadServer(subject))) return []
      // Before the verdict, wait for the outboxes, which may still have to invalidate these entries after a commit.
      const candidates = isLast ? yield* Round.afterOutboxes(subject, this.candidates) : this.candidates
      const differing = yield* Round.run(subject, candidates, {
        findings: undefined,
        // The last round also reloads the cached entries that the load reads, if they may be newer than these.
        reloadsNewer: isLast,
        visited,
        onFailure: (key, cause) => this.#stopAfterFailure(key, cause)
      })
      const { grace } = subject.settings.audit
      this.#due ??= [Math.min(pauses.beforeSecondRound, grace), grace].map((pause) => Fibers.now(subject.clock) + pause)
      if (!isLast) return differing
      const showsKeys = subject.backend.context.keysInLogs === true
      for (const report of yield* Alarm.removeAndDescribe(subject, differing, /* isServed */ true, showsKeys))
        yield* Redaction.withoutSpanEvent(Effect.logWarning(report))
      return []
    })
  }

  /**
   * Pauses the audits of the store and of the key after a load has failed. It gives false: in production, a failure
   * shows that the source is in trouble, and does not count as a difference from the entry.
   */
  #stopAfterFailure(key: string, cause: Cause.Cause<unknown>): Effect.Effect<false> {
    const { audits, subject } = this
    const { backend, clock, entries } = subject
    const now = Fibers.now(clock)
    audits.storesStoppedUntil.set(StoreStats.of(backend.context, entries.name), now + pauses.afterFailedAudit)
    audits.keysStoppedUntil.set(key, now + pauses.ofFailedKey)
    return Effect.as(Alarm.failed(subject, cause), false)
  }

  /** Keeps only the candidates in `differing`. The next hits on the other entries may then start new audits. */
  #keep(differing: ReadonlyArray<Candidate>): void {
    const kept = new Set(differing)
    for (const candidate of this.candidates) if (!kept.has(candidate)) this.audits.entryIds.delete(entryIdOf(candidate))
    this.candidates = this.candidates.filter((candidate) => kept.has(candidate))
  }
}

/** While a server is away, invalidations may wait for it, or reach another node than this client reads. */
const hasDeadServer = <A, E, R>({ backend }: Round.Subject<A, E, R>): Effect.Effect<boolean> =>
  Effect.map(
    Effect.exit(Stream.runHead(backend.admin.topology)),
    (exit) => exit._tag === "Success" && Option.exists(exit.value, ({ dead }) => dead.length > 0)
  )
