/**
 * Single flight: callers of one key share work. The first caller leads: it runs the work in its own fiber and context,
 * or in the background. If it is interrupted, those that wait look for themselves.
 *
 * Only this module changes a call. Its states are those of `CallState`.
 */

import type * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as FiberId from "effect/FiberId"
import * as Option from "effect/Option"
import { type Door, type Guest, type Shared, version, type Write, type WriteOptions } from "../../backend/Door.js"
import * as Intent from "../../backend/Intent.js"
import * as ManyKeys from "../../backend/ManyKeys.js"
import * as PerClient from "../../backend/PerClient.js"
import type { Fence } from "../../model/Fence.js"
import type { GhostDBService, StoreResult } from "../../model/GhostDBService.js"
import * as Fibers from "../../runtime/Fibers.js"
import * as CallState from "./FlightState.js"

/** What a call is: it reads the entry, loads a value that is missing, or one that is to replace an old one. */
export type Kind = "lookup" | "load" | "refresh"

/** Who asks for keys. Callers share a call only if their `door` and `shape` are the same. */
export interface Asker {
  /** The services of one client may answer differently. */
  readonly door: Door
  /** The same for stores whose entries are interchangeable. */
  readonly shape: string
  readonly clock: Clock.Clock
  /** {@link Calls.count} when it began: whatever later calls find is new enough for it. */
  readonly began: number
}

let moments = 0
let isMomentOver = true

const endMoment = () => {
  moments++
  isMomentOver = true
}

/**
 * The number of this moment: of what a process does between two messages from outside. What begins in one moment cannot
 * know of anything that another process has done since the moment began.
 */
const moment = (): number => {
  if (isMomentOver) queueMicrotask(endMoment)
  isMomentOver = false
  return moments
}

/** Work in flight. */
export interface Call {
  readonly key: string
  readonly kind: Kind
  readonly state: CallState.CallState
  /** Whether other callers have joined it during its work. */
  readonly isShared: boolean
}

/**
 * A class, not a literal: V8 puts literals that live through a request among the long-lived objects, where they keep
 * all that they refer to.
 */
class OwnedCall implements Call {
  /**
   * Created with the first caller that waits: most calls have none, and creating it costs as much as everything else
   * here.
   */
  audience: Audience | undefined = undefined
  isShared = false
  /** Another call for the same key. */
  next: OwnedCall | undefined = undefined
  /** Its place among the calls of its client. */
  number = 0

  constructor(
    readonly key: string,
    readonly kind: Kind,
    readonly asker: Asker | undefined,
    public state: CallState.CallState
  ) {}
}

/** Those that wait for a call. */
interface Audience {
  readonly ended: Deferred.Deferred<void>
  /** Of other copies of the package. */
  readonly followers: Array<() => void>
  readonly waiters: Set<Waiter>
  /** The fiber of a background call: it is interrupted when the last caller leaves, unless the call is kept. */
  fiber: Fiber.Fiber<unknown> | undefined
  isKept: boolean
}

/** A caller that waits. */
interface Waiter {
  /** The calls whose work waits with it. */
  readonly own: ReadonlySet<object>
}

/**
 * The calls whose work the fiber is part of. It runs its own where it would wait for one of them, and so for itself.
 * Those of other copies of the package are among them, and are not looked into.
 */
const ofFiber = /* @__PURE__ */ Fibers.inherited<ReadonlySet<object>>(`effect-ghostdb/${version}/within`, new Set())

const isOpen = (call: object): call is OwnedCall => call instanceof OwnedCall && call.state._tag !== "ended"

/** These calls, and all whose work waits for one of them, perhaps by way of others. */
const withWaiting = (calls: ReadonlySet<object>): ReadonlySet<object> => {
  if (calls.size === 0) return calls
  const all = new Set(calls)
  // The loop also visits what it adds.
  for (const call of all) {
    if (isOpen(call)) for (const { own } of call.audience?.waiters ?? []) for (const other of own) all.add(other)
  }
  return all
}

/** Runs the work of calls. */
export const within = <A, E, R>(calls: ReadonlyArray<Call>, work: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  ofFiber.locallyWith(work, (outer) => new Set([...outer, ...calls]))

/** Whether work for a key is that of the fiber, or waits for it. A fiber may outlive the work that forked it. */
export const isWithin = (key: string): Effect.Effect<boolean> =>
  Effect.map(ofFiber.get, (own) => [...withWaiting(own)].some((call) => isOpen(call) && call.key === key))

/** Starts work in the background. Calls `onEnd` when it has ended, even if it was interrupted before it started. */
export type Fork<R> = <A, E>(
  work: Effect.Effect<A, E, R>,
  onEnd: (exit: Exit.Exit<A, E>) => void
) => Effect.Effect<Fiber.Fiber<A, E>, never, R>

/** The options of a background call. Times in milliseconds. */
export interface BackgroundOptions {
  readonly kind: "load" | "refresh"
  /** The call is interrupted after this time, and `onLimit` runs. */
  readonly limit: number
  readonly onLimit: Effect.Effect<void>
  /** How long other callers may join it. */
  readonly joinableFor: number
}

/** The result of a key that this caller leads. */
export interface Led<A> {
  readonly key: string
  readonly result: A
}

/** A call that a caller can wait for. */
export interface Joined {
  readonly call: Call
  /**
   * When this caller came: it has started the call, in the background; began earlier than the call; or joined before,
   * during or after its work.
   */
  readonly since: "start" | "earlier" | "before" | "during" | "after"
}

/** What {@link Calls.lead} has done, and what is left to wait for. */
export interface Leading<A> {
  readonly led: ReadonlyArray<Led<A>>
  readonly joined: ReadonlyArray<Joined>
}

const nothing: Leading<never> = { led: [], joined: [] }

/** A call whose value is stored. */
export interface Stored {
  readonly call: Call
  /** What its server has handed out before the value was loaded. */
  readonly fence?: Fence | undefined
}

/** The calls of a client. */
export const of: (door: Door) => Calls = /* @__PURE__ */ PerClient.slot((shared) => {
  const calls = new Calls(shared)
  shared.guests.push(calls)
  return calls
})

/** Stores entries, of which some may have fences. A service written by hand has no argument for those. */
export const putFenced = (
  db: GhostDBService,
  entries: ReadonlyArray<ManyKeys.Entry>
): ReturnType<ManyKeys.ManyKeys["put"]> => {
  const many = ManyKeys.of(db)
  if (many.isByHand !== true) return many.put(entries)
  const calls = of(PerClient.of(db))
  return Effect.acquireUseRelease(
    Effect.sync(() =>
      entries.flatMap(({ fence, key }) => (fence === undefined ? [] : { call: calls.watch(key), fence }))
    ),
    (fenced) => calls.store(fenced, () => many.put(entries)),
    (fenced) =>
      Effect.sync(() => {
        for (const { call } of fenced) calls.end(call)
      })
  )
}

/** The work in flight of one client. */
export class Calls implements Guest {
  /** The calls of a key are linked, the latest first. */
  #calls = new Map<string, OwnedCall>()
  #count = 0
  /** The count when that map was made. */
  #copiedAt = 0

  constructor(readonly shared: Shared) {}

  /** How many calls there have been. */
  get count(): number {
    return this.#count
  }

  /** Whether no other caller looks for the key. */
  isFree(key: string): boolean {
    return !this.#calls.has(key)
  }

  /** A lookup that this caller leads. {@link end} must follow. */
  look(key: string, asker: Asker): Call {
    return this.#add(new OwnedCall(key, "lookup", asker, CallState.looking(moment())))
  }

  /** A call that no caller joins; it shows whether its key is written meanwhile. {@link end} must follow. */
  watch(key: string): Call {
    return this.#add(new OwnedCall(key, "load", undefined, CallState.alone))
  }

  /**
   * Runs `work` once for the keys that no other caller works on, and ends their calls with its results, which are in
   * their order. An interruption ends them without any. What others do is left to {@link join}.
   */
  lead<A, E, R>(
    asker: Asker,
    kind: "lookup" | "load",
    keys: ReadonlyArray<string>,
    work: (led: ReadonlyArray<Call>) => Effect.Effect<ReadonlyArray<A>, E, R>
  ): Effect.Effect<Leading<A>, E, R> {
    if (keys.length === 0) return Effect.succeed(nothing)
    return Effect.uninterruptibleMask((restore) =>
      Effect.flatMap(ofFiber.get, (own) => {
        const waiting = withWaiting(own)
        const joined: Array<Joined> = []
        const led: Array<Call> = []
        for (const key of keys) {
          const other = this.#joinable(asker, key, kind, waiting)
          if (other !== undefined) joined.push(other)
          else if (kind === "lookup") led.push(this.look(key, asker))
          else led.push(this.#add(new OwnedCall(key, kind, asker, CallState.loading())))
        }
        if (led.length === 0) return Effect.succeed({ led: [], joined })
        return Effect.matchCauseEffect(restore(work(led)), {
          onFailure: (cause) => {
            for (const call of led) this.end(call)
            return Effect.failCause(cause)
          },
          onSuccess: (results) => {
            for (const [at, call] of led.entries()) this.end(call, results[at])
            // There is a result for each call.
            return Effect.succeed({ led: led.map(({ key }, at) => ({ key, result: results[at] as A })), joined })
          }
        })
      })
    )
  }

  /**
   * Runs `work` in the background, unless such a call is already in flight. If it is interrupted, or reaches its limit,
   * it ends without a result. The call ends with the last caller that waits for it, unless it is a refresh.
   */
  background<A, R>(
    asker: Asker,
    key: string,
    { joinableFor, kind, limit, onLimit }: BackgroundOptions,
    work: (call: Call) => Effect.Effect<A, never, R>
  ): Effect.Effect<Joined, never, R> {
    return Effect.flatMap(ofFiber.get, (own) => {
      const other = this.#joinable(asker, key, "load", withWaiting(own))
      if (other !== undefined) {
        if (kind === "refresh") audienceOf(other.call).isKept = true
        return Effect.succeed(other)
      }
      const state = CallState.loading(Fibers.now(asker.clock) + joinableFor)
      const call = this.#add(new OwnedCall(key, kind, asker, state))
      const audience = audienceOf(call)
      audience.isKept = kind === "refresh"
      return work(call).pipe(
        // Uninterruptible effects must not delay the waiting callers.
        Effect.disconnect,
        Effect.timeoutOption(limit),
        Effect.tap((result) => {
          if (Option.isSome(result)) return Effect.void
          call.state = CallState.detach(call.state)
          return onLimit
        }),
        (limited) =>
          PerClient.fork(this, limited, (exit) =>
            this.end(call, Exit.isSuccess(exit) ? Option.getOrUndefined(exit.value) : undefined)
          ),
        Effect.map((fiber) => {
          audience.fiber = fiber
          return { call, since: "start" as const }
        })
      )
    }).pipe(Effect.uninterruptible)
  }

  /**
   * Waits for calls, for each until a time of the monotonic clock. A call that did not end by then, or that waits for
   * this caller, is still in another state than `ended`.
   */
  join(
    clock: Clock.Clock,
    joined: ReadonlyArray<{ readonly call: Call; readonly until: number }>
  ): Effect.Effect<void> {
    if (joined.length === 0) return Effect.void
    return Effect.uninterruptibleMask((restore) =>
      Effect.flatMap(ofFiber.get, (own) => {
        const waiting = withWaiting(own)
        const waiter: Waiter = { own }
        // From the start, although it waits for one after the other: some would end if nobody seemed to need them.
        const wanted = joined.filter(({ call }) => !waiting.has(call))
        for (const { call } of wanted) audienceOf(call).waiters.add(waiter)
        const wait = (from: number): Effect.Effect<void> => {
          // Those that ended together are passed without a step of the fiber for each.
          for (const [at, { call, until }] of wanted.entries()) {
            if (at < from || call.state._tag === "ended") continue
            return Effect.flatMap(this.#ended(clock, call, until), () => wait(at + 1))
          }
          return Effect.void
        }
        return Effect.onExit(restore(wait(0)), (exit) =>
          Effect.forEach(
            wanted.filter(({ call }) => call.state._tag !== "ended"),
            ({ call }) => this.#leave(call, waiter, Exit.isSuccess(exit)),
            { discard: true }
          )
        )
      })
    )
  }

  /** Ends a call, unless it has already ended. Without a result, those that wait look for themselves. */
  end(ending: Call, result?: unknown): void {
    const call = owned(ending)
    if (call.state._tag === "ended") return
    call.state = CallState.end(call.state, result)
    if (call.audience !== undefined) {
      Deferred.unsafeDone(call.audience.ended, Exit.void)
      for (const onEnd of call.audience.followers) onEnd()
    }
    let before = this.#calls.get(call.key)
    if (before === call) {
      if (call.next === undefined) this.#calls.delete(call.key)
      else this.#calls.set(call.key, call.next)
    } else {
      while (before !== undefined && before.next !== call) before = before.next
      if (before !== undefined) before.next = call.next
    }
    call.next = undefined
  }

  /** Runs the effect that loads the values of calls. */
  run<A, E, R>(loading: ReadonlyArray<Stored>, load: () => Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    const calls = loading.map(({ call }) => owned(call))
    for (const call of calls) call.state = CallState.begin(call.state)
    return within(calls, Effect.suspend(load))
  }

  /** Calls have loaded their values: nobody joins them any more. */
  loaded(loaded: ReadonlyArray<Stored>): void {
    for (const { call } of loaded) owned(call).state = CallState.store(call.state)
  }

  /** The value of a call is out of date: it is only for callers that began before it was loaded. */
  refuse(call: Call): void {
    owned(call).state = CallState.refuse(call.state)
  }

  /** Stores the entries of calls together, unless their keys were written meanwhile. The answers are by key. */
  put(
    db: GhostDBService,
    results: ReadonlyArray<Stored & { readonly entry: ManyKeys.Entry }>
  ): Effect.Effect<ReadonlyMap<string, ManyKeys.KeyResult<StoreResult>>> {
    const { put, putLoaded } = ManyKeys.of(db)
    const write = (wanted: typeof results) => {
      const entries = wanted.map(({ entry, fence }) => ({ ...entry, fence }))
      const keys = entries.map(({ key }) => key)
      return Effect.map((putLoaded ?? put)(entries), (answers) => ManyKeys.zip(keys, answers))
    }
    return putLoaded === undefined ? this.store(results, write) : this.#whileStoring(results, write)
  }

  /** {@link put} by any commands, through any decorators: the client learns from their intent what they are. */
  store<C extends Stored, A, E, R>(
    results: ReadonlyArray<C>,
    store: (wanted: ReadonlyArray<C>) => Effect.Effect<A, E, R>
  ): Effect.Effect<A, E, R> {
    return this.#whileStoring(results, (wanted) => {
      const fences = new Map(wanted.map(({ call, fence }) => [call.key, fence]))
      const storing = { client: this.shared, fences, isOver: false }
      return Effect.ensuring(
        Intent.run({ storing }, store(wanted)),
        Effect.sync(() => {
          // A wrapper of the client may leave fibers behind that write later.
          storing.isOver = true
        })
      )
    })
  }

  #whileStoring<C extends Stored, A, E, R>(
    results: ReadonlyArray<C>,
    store: (wanted: ReadonlyArray<C>) => Effect.Effect<A, E, R>
  ): Effect.Effect<A, E, R> {
    return Effect.suspend(() => {
      const wanted = results.filter(({ call }) => CallState.isWanted(call.state))
      this.loaded(wanted)
      return Effect.ensuring(
        store(wanted),
        Effect.sync(() => {
          for (const { call, fence } of wanted) if (fence?.isOutdated === true) this.refuse(call)
        })
      )
    })
  }

  /**
   * Runs a write after detaching the work in flight for its keys. If a value is being stored for one of them, the write
   * waits for that first, within its deadline. What stores loaded values detaches nothing.
   */
  writing<A, E, R>(keys: ReadonlyArray<string>, write: Write<A, E, R>, how?: WriteOptions): Effect.Effect<A, E, R> {
    if (this.#calls.size === 0) return write(how)
    return Effect.flatMap(Intent.current, ({ storing }) => {
      const fences = storing?.client === this.shared && !storing.isOver ? storing.fences : undefined
      const written = keys.filter((key) => fences?.has(key) !== true)
      const detach = () => written.flatMap((key) => this.#detach(key))
      const before = detach()
      if (before.length === 0) return write(fences === undefined ? how : { ...how, fences })
      // Other values may be stored while it waits.
      const settle = (before: ReadonlyArray<Call>): Effect.Effect<void> =>
        before.length === 0
          ? Effect.void
          : Effect.flatMap(
              Effect.forEach(before, (call) => (isOpen(call) ? this.#await(audienceOf(call).ended) : Effect.void)),
              () => settle(detach())
            )
      return Effect.flatMap(Effect.clock, (clock) => {
        const startedAt = how?.startedAt ?? Fibers.now(clock)
        const stored = Fibers.timeoutOption(settle(before), this.shared.deadline)
        return Effect.flatMap(stored, () => write({ startedAt, fences }))
      })
    })
  }

  flushing(): void {
    for (const key of this.#calls.keys()) this.#detach(key)
  }

  follow(key: string, onEnd: () => void): boolean {
    for (let call = this.#calls.get(key); call !== undefined; call = call.next) {
      if (call.state._tag !== "loading" || call.state.joinableUntil !== Infinity) continue
      audienceOf(call).followers.push(onEnd)
      return true
    }
    return false
  }

  /** Detaches the calls of a key. Returns those whose older value is being stored at this moment. */
  #detach(key: string): ReadonlyArray<Call> {
    const storing: Array<Call> = []
    for (let call = this.#calls.get(key); call !== undefined; call = call.next) {
      call.state = CallState.detach(call.state)
      if (CallState.isStoring(call.state)) storing.push(call)
    }
    return storing
  }

  /**
   * Stops callers from joining the work in flight. If another caller then runs its own, the older value is not stored.
   */
  retire(): void {
    for (const key of this.#calls.keys()) this.#retire(key)
  }

  #retire(key: string): void {
    for (let call = this.#calls.get(key); call !== undefined; call = call.next) {
      call.state = CallState.retire(call.state)
    }
  }

  /**
   * The call that a caller joins: one that loads the value, or for a lookup one that has just begun to read the entry.
   * Whoever comes when a value is being stored waits for that, and looks again.
   */
  #joinable(
    { began, clock, door, shape }: Asker,
    key: string,
    kind: "lookup" | "load",
    waiting: ReadonlySet<object>
  ): Joined | undefined {
    const joining = (call: OwnedCall, since: Joined["since"]): Joined => {
      if (call.number > began) return { call, since: "earlier" }
      call.isShared ||= since === "during"
      return { call, since }
    }
    let lookup: OwnedCall | undefined
    for (let call = this.#calls.get(key); call !== undefined; call = call.next) {
      const { state } = call
      if (call.asker?.door !== door || call.asker.shape !== shape || waiting.has(call)) continue
      if (state._tag === "looking") {
        if (kind === "lookup" && state.moment === moment()) lookup = call
      } else if (state._tag === "loading") {
        if (state.joinableUntil === Infinity || Fibers.now(clock) < state.joinableUntil) {
          // Until a refresh ends, there is an old value to look at.
          if (kind === "load" || call.kind === "load") return joining(call, state.hasBegun ? "during" : "before")
        } else if (kind === "load") call.state = CallState.detach(state)
      } else if (state._tag === "storing" && kind === "load") return joining(call, "after")
    }
    if (kind === "lookup") return lookup && joining(lookup, "during")
    // Another copy's load may itself wait for this fiber's, or be lost, and nothing here would show it.
    if (this.shared.guests.length === 1 || waiting.size > 0 || this.shared.isolatesCallers) return undefined
    const call = new OwnedCall(key, kind, undefined, CallState.loading())
    const isFollowed = this.shared.guests.some((guest) => guest !== this && guest.follow(key, () => this.end(call)))
    return isFollowed ? { call, since: "after" } : undefined
  }

  /** Waits for the end of a call, but not for longer than others may join it. */
  #ended(clock: Clock.Clock, call: Call, until: number): Effect.Effect<void> {
    const last = Math.min(until, call.state._tag === "loading" ? call.state.joinableUntil : Infinity)
    const wait = Effect.map(this.#await(audienceOf(call).ended), (ended) => {
      // The work is lost, and with it all other work that its request started for the key.
      if (Option.isNone(ended)) this.#retire(call.key)
    })
    return Number.isFinite(last)
      ? Effect.asVoid(Fibers.timeoutOption(wait, Math.max(last - Fibers.now(clock), 0)))
      : wait
  }

  /**
   * Waits for the end of work; none if the work is lost. The caller resumes in its own request, whichever request
   * completes it.
   */
  #await(ended: Deferred.Deferred<void>): Effect.Effect<Option.Option<void>> {
    const wait = Fibers.stay(Deferred.await(ended))
    if (!this.shared.isolatesCallers) return Effect.asSome(wait)
    const here = Effect.flatten(Effect.promise((signal) => Effect.runPromiseExit(wait, { signal })))
    return Fibers.timeoutOption(here, this.shared.deadline)
  }

  /**
   * A caller leaves a call in flight. One that did so by choice still wants the result; otherwise the last one ends a
   * background call.
   */
  #leave(left: Call, waiter: Waiter, byChoice: boolean): Effect.Effect<void> {
    const call = owned(left)
    const audience = audienceOf(call)
    audience.waiters.delete(waiter)
    audience.isKept ||= byChoice
    if (audience.waiters.size > 0 || audience.isKept || audience.fiber === undefined) return Effect.void
    call.state = CallState.detach(call.state)
    return Fiber.interruptFork(audience.fiber)
  }

  #add(call: OwnedCall): OwnedCall {
    call.number = ++this.#count
    // A map whose keys come and go copies its table again and again, and an old table keeps all later ones from being
    // collected.
    if (this.#count - this.#copiedAt > 1024 + 2 * this.#calls.size) {
      this.#calls = new Map(this.#calls)
      this.#copiedAt = this.#count
    }
    call.next = this.#calls.get(call.key)
    this.#calls.set(call.key, call)
    return call
  }
}

/** Every call is made here. */
const owned = (call: Call): OwnedCall => call as OwnedCall

const audienceOf = (call: Call): Audience => {
  const own = owned(call)
  own.audience ??= {
    ended: Deferred.unsafeMake(FiberId.none),
    followers: [],
    waiters: new Set(),
    fiber: undefined,
    isKept: false
  }
  return own.audience
}
