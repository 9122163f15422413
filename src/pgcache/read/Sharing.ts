/**
 * How the callers of one key share loads, which are runs of a query's function. **A caller waits only for loads that
 * may serve it, and begins at most one.** So the database gets no more queries than without a cache.
 *
 * A **flight** is such a shared load. It runs in a fiber of its own, with the context of its first caller, its
 * **leader**. Each other caller **joins** the flights that may serve it. Whenever a flight ends, all callers of the key
 * wake up, and each takes a result, looks into memory again, or goes on waiting. `LoadTiming.ts` has the times.
 *
 * A **confirmation** is a query for new changes. Calls and confirmations are numbered by one counter, and `since` is a
 * call's number. A call is **confirmed** once a later confirmation has been applied. It may take a result that relies
 * on a later confirmation, or whose tags were unchanged as of its own. These are the races:
 *
 * - **The leader leaves.** A leads, B joins, and A times out. If B has each service that the load has read, those are
 *   still open, and the load goes on for B. Otherwise it could fail on a closed service, or return a fallback. So it is
 *   interrupted, then or when it reads such a service, and B begins another. A flight also ends when its last caller
 *   leaves. A waiting caller who has those services is the flight's **owner**.
 * - **The load reads a new service.** A leads, and B joins, since nothing has shown that the query reads the user. It
 *   does, and so both get other keys. If those differ, B starts anew under its own.
 * - **The plans that tell its rows are slow to come**, as on a busy pool. A gets the value, and the flight goes on
 *   alone, since it runs no more of A's code. B comes later, waits for its end, and then looks into memory.
 * - **The result cannot be cached**, as when the load writes. Each caller then runs its own, and later ones do not
 *   wait in the first place.
 * - **A write overtakes the load.** A leads, B joins, a write commits, and C's confirmation reports it. A and B began
 *   before that, and take the result. C cannot, so it begins a second load beside the first, which D shares.
 * - **The load hangs.** A leads, and B and C join. When the flight is overdue, B begins a second, which C joins too.
 *   Both take whichever result comes first, since the first load may just be slow. If both have a pool that D lacks,
 *   they may be waiting for the connection that D holds. So D begins a third, and that pool is then not common to all.
 * - **The load fails.** A gets the failure, which may be that of one connection. B begins a second load, which C joins.
 *   If that fails too, C takes its failure, so that a failing query does not run once for each caller. But if B's
 *   services are not C's, the failure may be theirs, as that of an `AbortSignal` is, and C begins its own load.
 * - **The load waits for its own caller**, as when two keys read each other. That caller begins another load at once.
 */
import type * as Cause from "effect/Cause"
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as DriverTransactions from "../../cache/context/DriverTransactions.ts"
import * as Frames from "../../cache/context/Frames.ts"
import * as Resolvers from "../../cache/context/Resolvers.ts"
import type { MissReason } from "../../cache/stats/Reasons.ts"
import * as ClientContext from "../../core/backend/ClientContext.ts"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import * as EventLoop from "../../core/runtime/EventLoop.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { shortLived } from "../../core/runtime/shortLived.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import { admissionOf } from "./Admission.ts"
import { CallerResources } from "./CallerResources.ts"
import { timingOf } from "./LoadTiming.ts"
import * as Miss from "./Miss.ts"
import type { Call } from "./QueryCall.ts"
import { Flight, isLasting, knownTags, type Outcome, type Tags } from "./QueryFlight.ts"
import * as Values from "./Values.ts"

/** The state of a key, for as long as a caller waits for it, or a flight of it is still deriving its tags. */
interface KeyState {
  /** Its flights, the oldest first. */
  running: ReadonlyArray<Flight>
  readonly callers: Set<Waiter>
  /** The tags of its last result, which a running load will probably have too. Undefined if that was not reusable. */
  expectedTags: Tags | undefined
  /** How many of its flights have ended. */
  endCount: number
  isWaking: boolean
}

/** What the others know of a caller. */
interface Waiter {
  readonly call: { readonly since: number; readonly context: Context.Context<never>; hasOwner(): boolean }
  /** Its services, and its values in `AsyncLocalStorage` (its "stores"), which a load that it leads borrows. */
  readonly resources: CallerResources
  /** The flights that it waits for, each with the tags that were unchanged when it joined. */
  readonly joined: ReadonlyMap<Flight, Tags>
  wake(): void
  /** For a leader: interrupts its flight, unless that still has an owner. */
  checkOwner(): void
}

/** A layer's keys by their texts in memory, which include the services that the query reads. */
const keysOf = ClientContext.slot(() => new Map<string, KeyState>())

/** Whether another caller is waiting for a load of this call's key. */
export const isAwaited = <A, E, R>({ cache, memoryKey }: Call<A, E, R>): boolean => keysOf(cache.context).has(memoryKey)

export type OnMiss<A, E, R> = (call: Call<A, E, R>, reason: MissReason) => Effect.Effect<A, E, R>

/** Looks into memory, and calls `onMiss` unless that answers the call. */
type Find = <A, E, R>(call: Call<A, E, R>, onMiss: OnMiss<A, E, R>) => Effect.Effect<A, E, R>

/** Answers a call that has missed in memory. */
export const share = <A, E, R>(call: Call<A, E, R>, reason: MissReason, find: Find): Effect.Effect<A, E, R> => {
  // The caller is listed only under its finalizer, so that no interruption can leave it behind.
  let caller: Caller<A, E, R> | undefined
  const answer = Effect.suspend(() => {
    caller = new Caller(call, reason, find)
    return caller.decide()
  })
  return Effect.onExit(answer, () => caller?.leave() ?? Effect.void)
}

/**
 * Wakes the callers of a key after the end of a flight, whose leader has the sequence number `since`. The first caller
 * that needs another load leads it, and that load may be interrupted when its leader times out. So the newest caller is
 * woken first, as its timeout is furthest away. But callers who have outlasted a newer leader have longer timeouts, and
 * precede all others.
 */
const wakeAll = (key: KeyState, since: number): void => {
  key.endCount++
  // A woken caller runs at once, and its load may end at once too. This loop takes the place of a deep recursion.
  if (key.isWaking) return
  key.isWaking = true
  const hasOutlasted = ({ call }: Waiter) => Number(call.since < since)
  for (let endCount = 0; endCount !== key.endCount;) {
    endCount = key.endCount
    const callers = [...key.callers].reverse()
    callers.sort((one, other) => hasOutlasted(other) - hasOutlasted(one) || other.call.since - one.call.since)
    for (const caller of callers) caller.wake()
  }
  key.isWaking = false
}

/** For each flight whose leader has left, that leader. */
const departedLeaders = new WeakMap<Flight, Waiter>()

/** A call, from its miss to its answer. */
export class Caller<A, E, R> implements Waiter {
  readonly call: Call<A, E, R>
  readonly resources: CallerResources
  readonly joined = new Map<Flight, Tags>()
  readonly #memoryKey: string
  readonly #key: KeyState
  readonly #find: Find
  readonly #beganAt = RealTime.now()
  #reason: MissReason
  /** How many of the flights that it has joined have failed. */
  #failures = 0
  /**
   * True if a flight's result was only for its leader, or if this caller could not take a second failure. It then waits
   * for no further flight.
   */
  #hasWaitedInVain = false
  /** The key's `endCount` when this caller last looked at the flights that it has joined. */
  #seenEndCount: number
  #resume: (() => void) | undefined
  /** The flight that it leads, and how that has ended. */
  #ownFlight: Flight | undefined
  #exit: Exit.Exit<A, E> | undefined
  #hasLeft = false
  #isSeekingOwner = false
  #hasAbandonedFlight = false

  constructor(call: Call<A, E, R>, reason: MissReason, find: Find) {
    const { context, memory } = call.cache
    this.call = call
    this.resources = new CallerResources(call.fiber.context)
    this.#reason = reason
    this.#find = find
    this.#memoryKey = call.memoryKey
    this.#key = keysOf(context).getOrInsertComputed(call.memoryKey, () => {
      const expectedTags = memory.find(call.memoryKey)?.tags.keys ?? []
      return { running: [], callers: new Set(), expectedTags, endCount: 0, isWaking: false }
    })
    this.#seenEndCount = this.#key.endCount
    this.#key.callers.add(this)
  }

  /** Waits for the flights that may serve it, or else leads one as soon as the key may have another. */
  decide(): Effect.Effect<A, E, R> {
    const { call, joined } = this
    const { expectedTags, running } = this.#key
    // It also loads at once if it is a known miss that awaits no confirmation, or if the query's results have
    // repeatedly been unfit for sharing.
    if (running.length === 0 || call.skipsConfirmation || this.#hasWaitedInVain || !admissionOf(call).isShareable)
      return this.#lead()
    const [now, frame, deadline] = [
      RealTime.now(),
      Frames.innermost.of(call.fiber),
      this.#beganAt + 2 * call.cache.timeout
    ]
    // If all loads hang, the callers would otherwise get their turns one per timeout.
    if (now >= deadline) return Miss.loadUncached(call, this.#reason)
    const isOverdue = running.some(({ dueAt }) => dueAt <= now)
    if (isOverdue && this.resources.lackWhatAllHave(running.map(({ resources }) => resources))) return this.#lead()
    // A flight that is itself waiting for a load around this call cannot be awaited, as that would be a deadlock.
    const others = running.filter((flight) => !Frames.waitsFor(flight, frame))
    let until = now
    for (const flight of others) {
      // The leader has its value, and the flight is only deriving the tags. The caller awaits that, to look into
      // memory.
      if (flight.hasAnswered && call.isConfirmed) {
        until = Math.max(until, flight.dueAt)
        continue
      }
      const tags = flight.dueAt > now ? (joined.get(flight) ?? flight.join(call, expectedTags)) : undefined
      if (tags === undefined) continue
      joined.set(flight, tags)
      until = Math.max(until, flight.dueAt)
    }
    // No flight can serve it. The loads of a key are spaced out, so it may still have to wait for its turn.
    if (until === now && others.length === running.length) until = timingOf(call).nextStart(running, now)
    if (until <= now) return this.#lead()
    // A call inside a `RequestResolver` gives up on this wait after a while, since the flights may be waiting for that
    // resolver's batch. It gives up sooner inside a load of the same query.
    const isRecursive = call.outer.some(({ holder }) => holder.name === call.query.name)
    const waited = Resolvers.waitWithLimitInBatch(this.#wait(others, Math.min(until, deadline) - now), isRecursive)
    return Effect.flatMap(waited, (hasWaited) => (hasWaited ? this.#lookAgain() : this.#lead()))
  }

  /** Waits for the end of any flight of the key. Meanwhile the loads around the call count as waiting for `flights`. */
  #wait(flights: ReadonlyArray<Flight>, millis?: number): Effect.Effect<void> {
    return Effect.callback((resume) => {
      if (this.#seenEndCount !== this.#key.endCount) return resume(Effect.void)
      const frames = flights.length === 0 ? [] : [...Frames.outwards(Frames.innermost.of(this.call.fiber))]
      const stop = () => {
        clearTimeout(timer)
        this.#resume = undefined
        for (const frame of frames) frame.waiters?.delete(flights)
      }
      this.#resume = shortLived(() => {
        stop()
        resume(Effect.void)
        // The reads inside `PgCache.together` share one confirmation until their fiber has waited, since a write may
        // have happened meanwhile. This makes the present wait count as such.
        ReadGroups.endTurn()
      })
      const timer = millis === undefined ? undefined : setTimeout(this.#resume, Math.ceil(millis))
      for (const frame of frames) frame.waiters = (frame.waiters ?? new Set()).add(flights)
      return Effect.sync(stop)
    })
  }

  wake(): void {
    if (this.#seenEndCount !== this.#key.endCount) this.#resume?.()
  }

  /**
   * After a wait: takes the result of its own flight or of a joined one, or else looks into memory and decides anew.
   */
  #lookAgain(): Effect.Effect<A, E, R> {
    const { call, joined } = this
    // A flight without a load has only asked a cache server, and so has written nothing. `reading` therefore lets the
    // caller's further reads in `together` go on sharing their confirmation, in spite of the wait.
    if (this.#exit !== undefined) return this.#ownFlight?.load ? this.#exit : ReadGroups.reading(call.fiber, this.#exit)
    this.#seenEndCount = this.#key.endCount
    for (const [flight, tags] of joined) {
      if (!flight.hasEnded) continue
      joined.delete(flight)
      const { outcome } = flight
      this.#hasWaitedInVain ||= flight.load?.isPrivate === true
      if (outcome === undefined || outcome.memoryKey !== call.memoryKey) continue
      if ("failure" in outcome.result) {
        if (!this.mayTakeFailure()) continue
        this.#hasWaitedInVain = !this.resources.hasSameStores(flight.resources)
        if (this.#hasWaitedInVain) continue
      }
      if (flight.serves(call, tags)) return this.#take(flight, outcome)
      timingOf(call).onChange()
    }
    if (this.#ownFlight !== undefined) return Effect.flatMap(this.#wait([]), () => this.#lookAgain())
    return this.#find(call, (_, reason) => {
      this.#reason = reason
      if (call.memoryKey === this.#memoryKey || this.#hasWaitedInVain) return this.decide()
      return Effect.andThen(this.leave(), share(call, reason, this.#find))
    })
  }

  /** Counts a joined flight's failure. A caller accepts only the second one, and a leader awaits its own flight. */
  mayTakeFailure(): boolean {
    return ++this.#failures > 1 && this.#ownFlight === undefined
  }

  /** Answers with another caller's result, unless this caller may be in a transaction whose writes that would hide. */
  #take({ loadCost }: Flight, outcome: Outcome): Effect.Effect<A, E, R> {
    const [{ call }, { result }] = [this, outcome]
    if (DriverTransactions.mayHideOwnWrites(call.fiber, () => knownTags(outcome))) {
      // A leader has to wait for its own load, which may be using its transaction.
      if (this.#ownFlight === undefined) return Miss.loadUncached(call, "transaction")
      return Effect.flatMap(this.#wait([]), () => this.#lookAgain())
    }
    const taken = (answer: Effect.Effect<A, E>) => {
      for (const load of call.outer) load.inherit(outcome, "failure" in result ? undefined : result)
      if (this.#ownFlight === undefined) call.missed(this.#reason, "Shared")
      // The result has saved a load, which counts in favor of caching this query.
      admissionOf(call).onRead(loadCost)
      return answer
    }
    // The same definition has failed, so the failure has this call's type.
    if ("failure" in result) return taken(Effect.failCause(result.failure as Cause.Cause<E>))
    return Effect.flatMapEager(Values.copyForCaller(call, result), (found) =>
      found._tag === "Some" ? taken(Effect.succeed(found.value)) : Miss.loadUncached(call, "undecodable")
    )
  }

  /** Starts a flight for this call, and waits for it. From `dueAt` on, the flight is overdue, and counts as hung. */
  #lead(): Effect.Effect<A, E, R> {
    const [{ call }, key, timing, now] = [this, this.#key, timingOf(this.call), RealTime.now()]
    const dueAt = now + Math.min(timing.patience(key.running, now), call.cache.timeout)
    const flight = new Flight(call.reliesOnConfirmation, this.resources, now, dueAt, () => this.hasOwner())
    // The load calls this to give its leader the value before the tags are derived.
    flight.answer = shortLived((value) => {
      if (this.#hasLeft || flight.hasEnded) return
      flight.hasAnswered = true
      // It is the value of this call's load.
      this.#exit = Exit.succeed(value as A)
      this.#resume?.()
    })
    flight.loadCost = call.loadCost
    this.#ownFlight = flight
    key.running = [...key.running, flight]
    timing.onStart(call.isConfirmed, now)
    // Inside `together`, earlier waits must still cost a new confirmation. `sinceOf` records them now, since
    // `#lookAgain` excuses the wait for a cache server, and would excuse them with it.
    if (call.cache.servers !== undefined) ReadGroups.sinceOf(call.fiber)
    const work = Effect.withFiber((fiber: Fiber.Fiber<unknown, unknown>): Effect.Effect<A, E, R> => {
      if (flight.hasEnded) return Effect.interrupt
      flight.fiber = fiber
      fiber.addObserver((exit) => {
        // It is the exit of this effect.
        this.#exit = exit as Exit.Exit<A, E>
        this.#end(flight)
      })
      return this.resources.inOwnScope(Miss.inFlight(call, flight, this.#reason))
    })
    return Effect.flatMap(Fibers.forkNow(work), () => this.#lookAgain())
  }

  #end(flight: Flight): void {
    if (flight.hasEnded) return
    flight.hasEnded = true
    const [key, { load, outcome }, now] = [this.#key, flight, RealTime.now()]
    const hasValue = outcome !== undefined && !("failure" in outcome.result)
    // An overdue flight that a later one has passed hangs by itself, and must not hold up the key's further loads.
    const isHung = ({ dueAt, startedAt }: Flight) => hasValue && dueAt <= now && startedAt < flight.startedAt
    key.running = key.running.filter((other) => other !== flight && !isHung(other))
    if (hasValue) key.expectedTags = isLasting(this.call, outcome) ? outcome.tags : undefined
    if (hasValue && load !== undefined) timingOf(this.call).onLoaded(now - flight.startedAt)
    if (!hasValue && this.#hasLeft) flight.outcome = undefined
    this.#forgetKey()
    wakeAll(key, this.call.since)
  }

  #forgetKey(): void {
    const [keys, key] = [keysOf(this.call.cache.context), this.#key]
    const isUsed = key.callers.size > 0 || key.running.some(({ hasAnswered }) => hasAnswered)
    if (!isUsed && keys.get(this.#memoryKey) === key) keys.delete(this.#memoryKey)
  }

  /**
   * Whether a waiting caller still holds every service that this caller's load has read. Otherwise the result is not
   * used. The load's `spy` records those services, and `differenceTo` names one that is another in a given context.
   */
  hasOwner(): boolean {
    const own = this.#ownFlight
    if (own === undefined || own.hasEnded) return !this.#hasAbandonedFlight
    // The leader may go on to change a service, which the entry's key would then misstate.
    if (own.hasAnswered) return own.load?.spy?.differenceTo(this.call.context) === undefined
    if (!this.#hasLeft) return this.call.hasOwner()
    // Two flights whose leaders have left may have joined each other, which gives neither an owner.
    if (own.fiber === undefined || this.#isSeekingOwner) return false
    this.#isSeekingOwner = true
    const owns = ({ call, joined, resources }: Waiter) =>
      joined.has(own) &&
      this.resources.storesAreHeldBy(resources, own.load?.spy?.storages ?? []) &&
      own.load?.spy?.differenceTo(call.context) === undefined &&
      call.hasOwner()
    const hasOwner = this.#key.callers.values().some(owns)
    this.#isSeekingOwner = false
    return hasOwner
  }

  checkOwner(): void {
    const own = this.#ownFlight
    if (own === undefined || own.hasEnded || this.hasOwner()) return
    this.#hasAbandonedFlight = true
    // A load that cannot be interrupted runs on, but nobody waits for it, and its result is not used.
    own.fiber?.interruptUnsafe(this.call.fiber.id)
    this.#end(own)
  }

  /** Ends the flights that have run only for this caller. It awaits the end of its own, before its services close. */
  leave(): Effect.Effect<void> {
    const [{ call, joined }, key, own] = [this, this.#key, this.#ownFlight]
    if (!key.callers.delete(this)) return Effect.void
    this.#forgetKey()
    for (const flight of joined.keys()) departedLeaders.get(flight)?.checkOwner()
    if (own === undefined || own.hasEnded) return Effect.void
    // A load around the call may catch the call's timeout and cache a fallback, so it inherits what was read so far.
    if (own.load !== undefined) for (const load of call.outer) load.inherit(own.load)
    this.#hasLeft = true
    departedLeaders.set(own, this)
    own.onRead = shortLived(() => EventLoop.inMicrotask(() => this.checkOwner()))
    this.checkOwner()
    return this.#hasAbandonedFlight && own.fiber !== undefined ? Effect.asVoid(Fiber.await(own.fiber)) : Effect.void
  }
}
