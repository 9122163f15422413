/**
 * How the callers of one key share loads, which are runs of a query's function. **A caller waits only for loads that
 * may serve it, and begins at most one.** So the database gets no more queries than without a cache.
 *
 * A shared load is a **flight**. It runs in a fiber of its own, with the context of its first caller, its **leader**.
 * Each other caller joins the flights that may serve it: those that are new enough to see each write from before the
 * call, as `QueryFlight.ts` judges by their **tags**, the names of the rows that they read. So a caller goes round:
 *
 * 1. `decide` joins the flights that may serve it, and waits. If there is none, it leads a new one.
 * 2. `#lookAgain` takes the result of a flight that has ended. If none serves, it looks into memory, and decides anew.
 *
 * Suppose that A leads, and B and C join:
 *
 * - **A write commits before D calls.** A, B and C began before it, and take the result. D begins a second flight.
 * - **The load hangs.** When it is overdue, B begins a second flight, which C joins too. Both take whichever result
 *   comes first, since the first load may just be slow.
 * - **The load fails.** A gets the failure, which may be that of one connection. B begins a second flight, which C
 *   joins. If that fails too, C takes its failure, so that a failing query does not run once for each caller.
 * - **The result cannot be shared**, as when the load writes. B and C each run their own. If that recurs, the query's
 *   later callers do not wait in the first place (`isShareable`).
 * - **A leaves.** The load goes on only while it `hasOwner`: a waiting caller who holds each service that it has read.
 *
 * A **confirmation** is a query for new changes. A call `isConfirmed` once one from after its start has been applied. A
 * sure miss may skip it, and rely on an earlier one. The reads inside `PgCache.together` share one confirmation until
 * their fiber waits for anything else, since it may then have written. `ReadGroups` detects such waits.
 */
import type * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as DriverTransactions from "../../cache/context/DriverTransactions.ts"
import * as Frames from "../../cache/context/Frames.ts"
import * as Resolvers from "../../cache/context/Resolvers.ts"
import type { MissReason } from "../../cache/stats/Reasons.ts"
import * as ReadGroups from "../../core/backend/ReadGroups.ts"
import * as Fibers from "../../core/runtime/Fibers.ts"
import { shortLived } from "../../core/runtime/shortLived.ts"
import * as RealTime from "../../tables/connection/RealTime.ts"
import { admissionOf } from "./Admission.ts"
import * as Bypass from "./Bypass.ts"
import { CallerResources } from "./CallerResources.ts"
import * as KeyState from "./KeyState.ts"
import { timingOf } from "./LoadTiming.ts"
import * as Miss from "./Miss.ts"
import * as Ownership from "./Ownership.ts"
import type { Call } from "./QueryCall.ts"
import { Flight, knownTags, type Outcome, type Tags } from "./QueryFlight.ts"
import * as Values from "./Values.ts"

export type OnMiss<A, E, R> = (call: Call<A, E, R>, reason: MissReason) => Effect.Effect<A, E, R>

/** Looks into memory, and calls `onMiss` unless that answers the call. */
type Find = <A, E, R>(call: Call<A, E, R>, onMiss: OnMiss<A, E, R>) => Effect.Effect<A, E, R>

export const share = <A, E, R>(call: Call<A, E, R>, reason: MissReason, find: Find): Effect.Effect<A, E, R> => {
  // The caller is listed only under its finalizer, so that no interruption can leave it behind.
  let caller: Caller<A, E, R> | undefined
  const answer = Effect.suspend(() => {
    caller = new Caller(call, reason, find)
    return caller.decide()
  })
  return Effect.onExit(answer, () => caller?.leave() ?? Effect.void)
}

/** A call, from its miss to its answer. */
export class Caller<A, E, R> implements KeyState.Waiter {
  readonly call: Call<A, E, R>
  readonly key: KeyState.KeyState
  readonly resources: CallerResources
  /** Each flight that it has joined, with the tags that were `unchanged` then, and so need no second check. */
  readonly joined = new Map<Flight, Tags>()
  ownFlight: Flight | undefined
  /** The result of its own flight. */
  #exit: Exit.Exit<A, E> | undefined
  readonly #find: Find
  readonly #beganAt = RealTime.now()
  #reason: MissReason
  #failures = 0
  /** True once a flight's result or failure has turned out to be only for its leader. It then joins no other. */
  #hasWaitedInVain = false
  /** The key's `endCount` when this caller last looked at the flights that it has joined. */
  #seenEndCount: number
  #resume: (() => void) | undefined

  constructor(call: Call<A, E, R>, reason: MissReason, find: Find) {
    this.call = call
    this.resources = new CallerResources(call.fiber.context)
    this.#reason = reason
    this.#find = find
    this.key = KeyState.of(call)
    this.#seenEndCount = this.key.endCount
    this.key.callers.add(this)
  }

  /** Waits for the flights that may serve it, or else leads one as soon as the key may have another. */
  decide(): Effect.Effect<A, E, R> {
    const { call } = this
    const { running } = this.key
    // A call that has not asked the database for new changes cannot tell whether a flight is new enough for it.
    if (running.length === 0 || call.skipsConfirmation) return this.#lead()
    if (this.#hasWaitedInVain || !admissionOf(call).isShareable) return this.#lead()
    const now = RealTime.now()
    // If all loads hang, the callers would otherwise get their turns one per timeout.
    const deadline = this.#beganAt + 2 * call.cache.timeout
    if (now >= deadline) return Bypass.loadUncached(call, this.#reason)
    // If the flights all have a pool that this caller lacks, they may be waiting for a connection that it holds.
    const isOverdue = running.some(({ dueAt }) => dueAt <= now)
    if (isOverdue && this.resources.lackWhatAllHave(running.map(({ resources }) => resources))) return this.#lead()
    // A flight may wait for a load around this call (`frame`), as when two keys read each other. Waiting would hang.
    const frame = Frames.innermost.of(call.fiber)
    const awaitable = running.filter((flight) => !Frames.waitsFor(flight, frame))
    let until = this.#join(awaitable, now)
    // No flight can serve it. The loads of a key are spaced out, so it may still have to wait for its turn.
    if (until === now && awaitable.length === running.length) until = timingOf(call).nextStart(running, now)
    if (until <= now) return this.#lead()
    // A call inside a `RequestResolver` gives up on this wait after a while, since the flights may be waiting for that
    // resolver's batch. It gives up sooner inside a load of the same query.
    const isRecursive = call.outer.some(({ holder }) => holder.name === call.query.name)
    const waited = Resolvers.waitWithLimitInBatch(this.#wait(awaitable, Math.min(until, deadline) - now), isRecursive)
    return Effect.flatMap(waited, (hasWaited) => (hasWaited ? this.#lookAgain() : this.#lead()))
  }

  /** Joins the flights that may serve it, and says when the last will be overdue. Without any, that is `now`. */
  #join(flights: ReadonlyArray<Flight>, now: number): number {
    const { call, joined } = this
    // A running load may not know its tags yet, so those of the key's last result are checked for changes too.
    const { expectedTags } = this.key
    let until = now
    for (const flight of flights) {
      // A flight that `hasAnswered` has given its leader the value, and is only finding out its tags. It will then
      // store the result, so the caller awaits its end without joining it.
      const isAboutToStore = flight.hasAnswered && call.isConfirmed
      if (!isAboutToStore) {
        const unchanged = flight.dueAt > now ? (joined.get(flight) ?? flight.join(call, expectedTags)) : undefined
        if (unchanged === undefined) continue
        joined.set(flight, unchanged)
      }
      until = Math.max(until, flight.dueAt)
    }
    return until
  }

  /** Waits for the end of any flight of the key. Meanwhile the loads around the call count as waiting for `flights`. */
  #wait(flights: ReadonlyArray<Flight>, millis?: number): Effect.Effect<void> {
    return Effect.callback((resume) => {
      if (this.#seenEndCount !== this.key.endCount) return resume(Effect.void)
      const frames = flights.length === 0 ? [] : [...Frames.outwards(Frames.innermost.of(this.call.fiber))]
      const stop = () => {
        clearTimeout(timer)
        this.#resume = undefined
        for (const frame of frames) frame.waiters?.delete(flights)
      }
      this.#resume = shortLived(() => {
        stop()
        resume(Effect.void)
        // Callers are woken in one loop, with no microtask between them by which `together` would notice their waits.
        ReadGroups.endTurn()
      })
      const timer = millis === undefined ? undefined : setTimeout(this.#resume, Math.ceil(millis))
      for (const frame of frames) frame.waiters = (frame.waiters ?? new Set()).add(flights)
      return Effect.sync(stop)
    })
  }

  wake(): void {
    if (this.#seenEndCount !== this.key.endCount) this.#resume?.()
  }

  #lookAgain(): Effect.Effect<A, E, R> {
    const { call, joined } = this
    // A flight without a load has only asked a cache server, so `PgCache.together` need not count it as a wait.
    if (this.#exit !== undefined) return this.ownFlight?.load ? this.#exit : ReadGroups.reading(call.fiber, this.#exit)
    this.#seenEndCount = this.key.endCount
    for (const [flight, unchanged] of joined) {
      if (!flight.hasEnded) continue
      joined.delete(flight)
      const { outcome } = flight
      this.#hasWaitedInVain ||= flight.load?.isPrivate === true
      // `memoryKey` gains each service that a load reads, so the leader's may differ by now, as for another user.
      if (outcome === undefined || outcome.memoryKey !== call.memoryKey) continue
      if ("failure" in outcome.result) {
        if (!this.mayTakeFailure()) continue
        // The failure may come from a value in the leader's `AsyncLocalStorage`, such as an `AbortSignal`.
        this.#hasWaitedInVain = !this.resources.hasSameStores(flight.resources)
        if (this.#hasWaitedInVain) continue
      }
      if (flight.serves(call, unchanged)) return this.#take(flight, outcome)
      // The result is too old for this call, so the query's rows count as changing.
      timingOf(call).onChange()
    }
    if (this.ownFlight !== undefined) return this.#awaitOwnFlight()
    return this.#find(call, (_, reason) => {
      this.#reason = reason
      if (call.memoryKey === this.key.memoryKey || this.#hasWaitedInVain) return this.decide()
      return Effect.andThen(this.leave(), share(call, reason, this.#find))
    })
  }

  #awaitOwnFlight(): Effect.Effect<A, E, R> {
    return Effect.flatMap(this.#wait([]), () => this.#lookAgain())
  }

  /** Counts a joined flight's failure. A caller accepts only the second one, and a leader awaits its own flight. */
  mayTakeFailure(): boolean {
    return ++this.#failures > 1 && this.ownFlight === undefined
  }

  /** Answers with another caller's result, unless this caller may be in a transaction whose writes that would hide. */
  #take({ loadCost }: Flight, outcome: Outcome): Effect.Effect<A, E, R> {
    const [{ call }, { result }] = [this, outcome]
    if (DriverTransactions.mayHideOwnWrites(call.fiber, () => knownTags(outcome))) {
      // A leader has to wait for its own load, which may be using its transaction.
      return this.ownFlight === undefined ? Bypass.loadUncached(call, "transaction") : this.#awaitOwnFlight()
    }
    const taken = (answer: Effect.Effect<A, E>) => {
      for (const load of call.outer) load.inherit(outcome, "failure" in result ? undefined : result)
      if (this.ownFlight === undefined) call.countMiss(this.#reason, "Shared")
      // The result has saved a load, which counts in favor of caching this query.
      admissionOf(call).onRead(loadCost)
      return answer
    }
    // The same definition has failed, so the failure has this call's type.
    if ("failure" in result) return taken(Effect.failCause(result.failure as Cause.Cause<E>))
    return Effect.flatMapEager(Values.copyForCaller(call, result), (found) =>
      found._tag === "Some" ? taken(Effect.succeed(found.value)) : Bypass.loadUncached(call, "undecodable")
    )
  }

  /** Starts a flight for this call, and waits for it. From `dueAt` on, the flight is overdue, and counts as hung. */
  #lead(): Effect.Effect<A, E, R> {
    const [{ call, key }, timing, now] = [this, timingOf(this.call), RealTime.now()]
    const dueAt = now + Math.min(timing.patience(key.running, now), call.cache.timeout)
    const flight = new Flight(call.reliesOnConfirmation, this.resources, now, dueAt, () => this.hasOwner())
    // If the tags are slow to come, as on a busy pool, the leader gets the value early, and the flight goes on alone.
    flight.answer = shortLived((value) => {
      if (flight.hasLeaderLeft || flight.hasEnded) return
      flight.hasAnswered = true
      // It is the value of this call's load.
      this.#exit = Exit.succeed(value as A)
      this.#resume?.()
    })
    flight.loadCost = call.loadCost
    this.ownFlight = flight
    key.running = [...key.running, flight]
    timing.onStart(call.isConfirmed, now)
    // This makes `together` notice earlier waits now, since `#lookAgain` has it ignore the wait for a cache server.
    if (call.cache.servers !== undefined) ReadGroups.sinceOf(call.fiber)
    const work = Effect.withFiber((fiber: Fiber.Fiber<unknown, unknown>): Effect.Effect<A, E, R> => {
      if (flight.hasEnded) return Effect.interrupt
      flight.fiber = fiber
      fiber.addObserver((exit) => {
        // It is the exit of this effect.
        this.#exit = exit as Exit.Exit<A, E>
        KeyState.endFlight(this, flight)
      })
      return this.resources.inOwnScope(Miss.inFlight(call, flight, this.#reason))
    })
    return Effect.flatMap(Fibers.forkNow(work), () => this.#lookAgain())
  }

  hasOwner(): boolean {
    return Ownership.hasOwner(this)
  }

  leave(): Effect.Effect<void> {
    return Ownership.leave(this)
  }
}
