/**
 * Cache-aside: look keys up, load the values that are missing, store and return them. Limits how often values are loaded.
 *
 * A lookup is one of any number of keys, and goes from top to bottom: read, judge what was found, load what is missing, store it. That of
 * a single key ends where it was read if it finds a fresh value, as most do.
 */
import * as Arr from "effect/Array"
import * as Cause from "effect/Cause"
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import type { ParseError } from "effect/ParseResult"
import * as Random from "effect/Random"
import * as Scope from "effect/Scope"
import * as Fence from "../model/Fence.js"
import { KeyError, type NoMoreServers } from "../model/GhostDBError.js"
import type { GhostDBService } from "../model/GhostDBService.js"
import type { Json } from "../model/Json.js"
import * as misuse from "../model/misuse.js"
import * as Fibers from "../runtime/Fibers.js"
import * as ClientMetrics from "../telemetry/ClientMetrics.js"
import * as Withheld from "../telemetry/Withheld.js"
import * as BulkLoader from "./BulkLoader.js"
import type { CacheEvent } from "./CacheEvents.js"
import * as CacheEvents from "./CacheEvents.js"
import * as Calls from "./Calls.js"
import * as Entries from "./Entries.js"
import type * as EntryFormat from "./EntryFormat.js"
import * as ExactJson from "./ExactJson.js"
import * as Fences from "./Fences.js"
import * as Freshness from "./Freshness.js"
import * as LoadedValues from "./LoadedValues.js"
import { LoadTimeout } from "./LoadTimeout.js"
import * as Lock from "./Lock.js"
import * as ManyKeys from "./ManyKeys.js"
import * as Outage from "./Outage.js"
import * as PerClient from "./PerClient.js"
import * as Stamps from "./Stamps.js"

/** All errors besides the effect's own; the options decide which of them can occur. */
export type LookupError = KeyError | NoMoreServers | ParseError | LoadTimeout

/** What callers of a key share. Each judges it by its own schema and options. */
type Outcome<A, E> =
  /** A fresh value, as its reader has decoded it. */
  | { readonly _tag: "Hit"; readonly json: Json; readonly value: A }
  /** Any other entry. */
  | { readonly _tag: "Read"; readonly found: EntryFormat.Found }
  | { readonly _tag: "Missed"; readonly fence: Fence.Fence | undefined }
  | { readonly _tag: "Outage"; readonly error: NoMoreServers }
  | LoadedValues.Ran<A>
  /** `isOfMany`: the loader was asked for several keys, any of which may have failed. */
  | { readonly _tag: "Failed"; readonly cause: Cause.Cause<E | LookupError>; readonly isOfMany: boolean }
  /** The loader has no value for the key. */
  | { readonly _tag: "Absent" }

/** What a caller does with the entry that was found. */
type Decision<A, F> =
  /** `old` is refreshed in the background. */
  | { readonly _tag: "Answer"; readonly exit: Exit.Exit<A, F>; readonly old?: EntryFormat.StoredEntry | undefined }
  | { readonly _tag: "Stale"; readonly value: A; readonly old: EntryFormat.StoredEntry }
  | { readonly _tag: "Load"; readonly previous: EntryFormat.StoredEntry | undefined }

/** A key that must be loaded. */
interface Missing {
  readonly key: string
  readonly previous?: EntryFormat.StoredEntry | undefined
  /** Set if the lookup failed in an outage: the loaded value is not stored. */
  readonly outage?: NoMoreServers | undefined
  /** What the server has handed out at the lookup, if it did. */
  readonly fence?: Fence.Fence | undefined
}

/** A key that this caller loads. */
interface Loading extends Missing {
  readonly call: Calls.Call
}

/** The outcome of a key that this caller leads. */
type Led<A, E> = Calls.Led<Outcome<A, E>>

/** A call that a caller waits for. */
interface Awaited<A> extends Calls.Joined {
  /** When the caller stops waiting, in milliseconds of the monotonic clock. */
  readonly until: number
  /** Whether the caller has not looked for the key itself. */
  readonly isShared?: boolean
  /** The old value, which is the answer unless a new one comes in time. */
  readonly stale?: { readonly value: A }
}

/** The keys that have no answer yet. */
interface Open<A> {
  /** To be looked up, once more if others have worked for them in vain. */
  readonly unknown: Array<string>
  readonly missing: Array<Missing>
  readonly awaited: Array<Awaited<A>>
}

/** The time limit of background work, in milliseconds. */
const backgroundLimit = 60_000

/** The lookup of one caller: a class, as a call is. */
abstract class Lookup<A, E, R, F> {
  private outcome: CacheEvent["type"] = "Miss"
  private found: Map<string, Exit.Exit<A, E | F | LookupError>> | undefined = undefined
  /** The keys that were looked up again because their value was out of date. */
  private renewed: Set<string> | undefined = undefined
  /** When a caller with a timeout stops waiting for loads. */
  private deadline: number | undefined = undefined
  /** Whether nothing can be loaded in the background: the client was closed, or the effect has interrupted itself. */
  private isOnItsOwn = false

  constructor(
    readonly db: GhostDBService,
    readonly entries: Entries.Entries<A, R>,
    readonly freshness: Freshness.Freshness<A>,
    readonly failures: LoadedValues.Failures<F, R> | undefined,
    readonly clock: Clock.Clock,
    readonly state = PerClient.of(db)
  ) {}

  /** What nodes have for keys. */
  protected abstract read(keys: ReadonlyArray<string>): Effect.Effect<ReadonlyArray<Entries.Read>>

  /** Runs the user's effect or loader. A key on its own has a lock, a timeout or a refresh to itself. */
  protected abstract run(
    missing: ReadonlyArray<Loading>,
    isAlone: boolean
  ): Effect.Effect<Iterable<readonly [key: string, value: A]>, E, R>

  /** Whether a failure is certainly that of the key which is loaded. */
  protected get isOwnFailure(): boolean {
    return true
  }

  protected get calls(): Calls.Calls {
    return Calls.of(this.state)
  }

  /** The answers by key. Keys that the loader has no value for are absent. */
  protected get answers(): Map<string, Exit.Exit<A, E | F | LookupError>> {
    this.found ??= new Map()
    return this.found
  }

  /** The outcome as a span's attribute: `hit`, `stale`, `negative_hit` and so on. */
  get outcomeName(): string {
    return this.outcome.replace(/(?<=.)[A-Z]/g, "_$&").toLowerCase()
  }

  /** Reports an outcome as an event, and on the caller's span. */
  private report(type: CacheEvent["type"], key: string): void {
    this.outcome = type
    CacheEvents.emit(this.state.shared.listeners, type, key)
  }

  protected count(metric: typeof ClientMetrics.cacheAsideHits, type: CacheEvent["type"], key: string): void {
    metric.unsafeUpdate(1, this.state.shared.registry)
    this.report(type, key)
  }

  /** Finds the answers: reads keys, judges what was found, loads what is missing, and waits for what others do. */
  protected find(keys: ReadonlyArray<string>, read?: Outcome<A, E>): Effect.Effect<void, never, R> {
    return Effect.gen(this, function* () {
      const open: Open<A> = { unknown: [], missing: [], awaited: [] }
      const [first = ""] = keys
      yield* this.judge(open, read === undefined ? yield* this.look(open, keys) : [{ key: first, result: read }], true)
      while (open.missing.length + open.awaited.length > 0) {
        yield* this.judge(open, yield* this.load(open, open.missing.splice(0)))
        yield* this.join(open, open.awaited.splice(0))
        yield* this.judge(open, yield* this.look(open, open.unknown.splice(0)), true)
      }
    })
  }

  /** Reads the keys that no other caller reads or loads. */
  private look(open: Open<A>, keys: ReadonlyArray<string>): Effect.Effect<ReadonlyArray<Led<A, E>>, never, R> {
    const variant = this.entries.variantFor(this.state)
    const shared = this.calls.lead(this.clock, "lookup", keys, variant, (led) =>
      Effect.flatMap(this.read(led.map(({ key }) => key)), (all) => this.examine(all))
    )
    return Effect.map(shared, ({ joined, led }) => {
      for (const one of joined) open.awaited.push(this.awaiting({ ...one, isShared: true }))
      return led
    })
  }

  /** The outcomes of what was read. Most are fresh values, which need no closer look. */
  protected examine(all: ReadonlyArray<Entries.Read>): Effect.Effect<ReadonlyArray<Outcome<A, E>>> {
    const outcomes: Array<Outcome<A, E>> = []
    const unclear: Array<number> = []
    for (const [at, read] of all.entries()) {
      const hit = Either.isRight(read) ? this.hitOf(read.right) : undefined
      if (hit === undefined) unclear.push(at)
      else outcomes[at] = hit
    }
    if (unclear.length === 0) return Effect.succeed(outcomes)
    const reads = unclear.flatMap((at) => all[at] ?? [])
    return Effect.map(Entries.examine(this.db, this.entries, reads), (found) => {
      for (const [i, one] of found.entries()) outcomes[unclear[i] ?? 0] = outcomeOf(one)
      return outcomes
    })
  }

  /** A fresh value that is decoded at once. Undefined if the entry takes a closer look. */
  protected hitOf(json: Option.Option<Json>): (Outcome<A, E> & { readonly _tag: "Hit" }) | undefined {
    // Refreshing ahead is decided for each key.
    if (json._tag === "None" || this.freshness.refreshAhead > 0) return undefined
    const fresh = this.entries.readFresh(json.value, this.clock)
    const decoded = fresh === undefined ? undefined : Fibers.resultOf(this.entries.decode(fresh))
    return decoded !== undefined && Either.isRight(decoded)
      ? { _tag: "Hit", json: json.value, value: decoded.right }
      : undefined
  }

  /** Answers from outcomes. Most need no fiber. */
  private judge(open: Open<A>, led: ReadonlyArray<Led<A, E>>, hasLooked = false): Effect.Effect<void, never, R> {
    return Effect.gen(this, function* () {
      for (const { key, result } of led) {
        // Another process's value, found under its lock, is not this caller's own.
        const later = this.take(open, key, result, hasLooked || result._tag === "Ran")
        if (later !== undefined) yield* later
      }
    })
  }

  /** Answers from the outcome of a key, if that is an answer for this caller. */
  private take(
    open: Open<A>,
    key: string,
    outcome: Outcome<A, E>,
    isOwn: boolean
  ): Effect.Effect<void, never, R> | undefined {
    const answer = (exit: Exit.Exit<A, E | F | LookupError>) => {
      this.answers.set(key, exit)
      return undefined
    }
    switch (outcome._tag) {
      case "Missed":
        if (isOwn) this.count(ClientMetrics.cacheAsideMisses, "Miss", key)
        open.missing.push({ key, fence: outcome.fence })
        return
      case "Outage":
        if (this.freshness.onOutage === "fail") answer(Exit.fail(outcome.error))
        else open.missing.push({ key, outage: outcome.error })
        return
      case "Absent":
        return
      case "Failed":
        return answer(Exit.failCause(outcome.cause))
      case "Ran":
        return Effect.map(Effect.exit(this.valueOf(key, outcome, isOwn)), answer)
      case "Hit":
        if (!isOwn) return this.takeEntry(open, key, Entries.entryOf(this.entries, outcome.json), false)
        this.count(ClientMetrics.cacheAsideHits, "Hit", key)
        return answer(Exit.succeed(outcome.value))
      case "Read":
        return this.takeEntry(open, key, outcome.found, isOwn)
    }
  }

  private takeEntry(
    open: Open<A>,
    key: string,
    found: EntryFormat.Found,
    isOwn: boolean
  ): Effect.Effect<void, never, R> {
    if (!isOwn) ExactJson.freeze(found.json)
    return Effect.matchCauseEffect(this.decide(key, found, isOwn), {
      onFailure: (cause) => Effect.sync(() => this.answers.set(key, Exit.failCause(cause))),
      onSuccess: (decision) => {
        if (decision._tag === "Load") {
          open.missing.push({ key, previous: decision.previous })
          return Effect.void
        }
        const { soft } = this.freshness
        const isAwaited = decision._tag === "Stale" && soft > 0
        if (!isAwaited) this.answers.set(key, decision._tag === "Stale" ? Exit.succeed(decision.value) : decision.exit)
        if (decision.old === undefined) return Effect.void
        return Effect.map(this.refresh(key, decision.old), (joined) => {
          if (!isAwaited) return
          open.awaited.push({ ...joined, until: Fibers.now(this.clock) + soft, stale: decision })
        })
      }
    })
  }

  /** Decides what to do with an entry. Only the lookups of the caller that leads are counted. */
  private decide(key: string, found: EntryFormat.Found, isOwn: boolean): Effect.Effect<Decision<A, F>, ParseError, R> {
    return Effect.gen(this, function* () {
      const { clock, entries, failures, freshness } = this
      const miss = (previous?: EntryFormat.StoredEntry): Decision<A, F> => {
        if (isOwn) this.count(ClientMetrics.cacheAsideMisses, "Miss", key)
        return { _tag: "Load", previous }
      }
      const random = freshness.refreshAhead > 0 ? yield* Random.next : 1
      const verdict = Freshness.judge(found, clock.unsafeCurrentTimeMillis(), freshness, random)
      if (verdict._tag === "Over") return miss(verdict.entry)
      if (verdict._tag === "Broken") return freshness.onDecodeError === "fail" ? yield* verdict.error : miss()
      const { entry } = verdict
      if (verdict._tag === "Failure") {
        if (failures === undefined) return miss()
        // A cached failure that does not decode is a miss: the effect gives a new one.
        const error = yield* Entries.recoverDecode("miss", failures.decode(entry.json))
        if (Option.isNone(error)) return miss()
        if (isOwn) this.count(ClientMetrics.cacheAsideNegativeHits, "NegativeHit", key)
        return { _tag: "Answer", exit: Exit.fail(error.value) }
      }
      const value = yield* Entries.recoverDecode(freshness.onDecodeError, entries.decode(entry.json))
      if (Option.isNone(value)) return miss()
      if (verdict._tag === "Stale") {
        if (isOwn) this.count(ClientMetrics.cacheAsideStaleHits, "Stale", key)
        return { _tag: "Stale", value: value.value, old: entry }
      }
      if (isOwn) this.count(ClientMetrics.cacheAsideHits, "Hit", key)
      return { _tag: "Answer", exit: Exit.succeed(value.value), old: verdict.early ? entry : undefined }
    })
  }

  /** A loaded value: whoever loaded it gets the value itself, the others get copies. */
  private valueOf(
    key: string,
    { json, outage, value }: LoadedValues.Ran<A>,
    isOwn: boolean
  ): Effect.Effect<A, LookupError, R> {
    if (Option.isSome(outage) && this.freshness.onOutage === "fail") return Effect.fail(outage.value)
    if (isOwn) return Effect.succeed(value)
    return Effect.flatMap(
      Option.isSome(json) ? Effect.succeed(json.value) : this.entries.encode(key, value),
      (json) => {
        ExactJson.freeze(json)
        return this.entries.decode(json)
      }
    )
  }

  /** Waits for calls, and answers from them. */
  private join(open: Open<A>, awaited: ReadonlyArray<Awaited<A>>): Effect.Effect<void, never, R> {
    return Effect.gen(this, function* () {
      yield* this.calls.join(this.clock, awaited)
      for (const one of awaited) {
        const { key, state } = one.call
        // All work for one key and variant has one type.
        const outcome = (state._tag === "ended" ? state.result : undefined) as Outcome<A, E> | undefined
        if (one.stale !== undefined) yield* this.takeRefreshed(key, outcome, one.stale.value)
        else if (outcome === undefined && Fibers.now(this.clock) >= one.until) this.answers.set(key, this.timedOut(key))
        else if (outcome === undefined || this.isOfOthers(one, outcome)) {
          this.isOnItsOwn ||= one.isOwn
          open.unknown.push(key)
        } else {
          if (one.isShared === true) this.count(ClientMetrics.cacheAsideShared, "Shared", key)
          const later = this.take(open, key, outcome, false)
          if (later !== undefined) yield* later
        }
      }
    })
  }

  /** Whether an outcome is only for others: this caller looks again. */
  private isOfOthers({ call: { key, state }, isLate, isOwn }: Awaited<A>, outcome: Outcome<A, E>): boolean {
    if (isOwn) return false
    if (isLate || outcome._tag === "Absent") return true
    if (outcome._tag === "Failed" && outcome.isOfMany) return this.isOwnFailure
    if (state._tag !== "ended" || !state.isOutdated) return false
    // Once: what is loaded next began after this caller, and so is new enough for it.
    this.renewed ??= new Set()
    return !this.renewed.has(key) && this.renewed.add(key) !== undefined
  }

  /** The new value, if it came in time; otherwise the stale one. A failed refresh is only logged. */
  private takeRefreshed(key: string, outcome: Outcome<A, E> | undefined, stale: A): Effect.Effect<void, never, R> {
    const answer = (value: A) => {
      this.answers.set(key, Exit.succeed(value))
    }
    if (outcome?._tag !== "Ran") return Effect.sync(() => answer(stale))
    this.outcome = "Refreshed"
    return Effect.match(this.valueOf(key, outcome, false), { onFailure: () => answer(stale), onSuccess: answer })
  }

  /** How long this caller waits for a call: what is being read ends by itself, a load may have a timeout. */
  private awaiting(joined: Omit<Awaited<A>, "until">): Awaited<A> {
    const { hard } = this.freshness
    if (joined.call.kind === "lookup" || !Number.isFinite(hard)) return { ...joined, until: Number.POSITIVE_INFINITY }
    this.deadline ??= Fibers.now(this.clock) + hard
    return { ...joined, until: this.deadline }
  }

  private timedOut(key: string): Exit.Exit<never, LoadTimeout> {
    this.report("TimedOut", key)
    return Exit.fail(new LoadTimeout({ key, waited: this.freshness.hard }))
  }

  /** Loads the keys that no other caller loads: together, or each with a lock or a timeout of its own. */
  private load(open: Open<A>, missing: ReadonlyArray<Missing>): Effect.Effect<ReadonlyArray<Led<A, E>>, never, R> {
    const { hard, lock } = this.freshness
    if (Number.isFinite(hard) && !this.isOnItsOwn) {
      return Effect.as(
        Effect.forEach(missing, (one) => this.loadBehind(open, one), { discard: true }),
        []
      )
    }
    const loaded =
      lock === undefined
        ? this.lead(open, missing, (led) => this.loadNow(led))
        : Effect.map(
            each(missing, (one) => this.lead(open, [one], (led) => each(led, (one) => this.loadInTurn(one)))),
            (all) => all.flat()
          )
    if (!Number.isFinite(hard)) return loaded
    return Effect.map(Effect.timeoutOption(loaded, (this.deadline ?? 0) - Fibers.now(this.clock)), (loaded) => {
      if (Option.isSome(loaded)) return loaded.value
      for (const { key } of missing) this.answers.set(key, this.timedOut(key))
      return []
    })
  }

  private lead(
    open: Open<A>,
    missing: ReadonlyArray<Missing>,
    load: (led: ReadonlyArray<Loading>) => Effect.Effect<ReadonlyArray<Outcome<A, E>>, never, R>
  ): Effect.Effect<ReadonlyArray<Led<A, E>>, never, R> {
    const byKey = new Map(missing.map((one) => [one.key, one]))
    const variant = this.entries.variantFor(this.state)
    const shared = this.calls.lead(this.clock, "load", [...byKey.keys()], variant, (led) =>
      // Lets callers that started at the same time join.
      Effect.zipRight(Effect.yieldNow(), load(led.map((call) => ({ ...byKey.get(call.key), key: call.key, call }))))
    )
    return Effect.map(shared, ({ joined, led }) => {
      for (const one of joined) open.awaited.push(this.awaiting(one))
      return led
    })
  }

  /** Loads a key in the background: this caller waits as long as its timeout allows. */
  private loadBehind(open: Open<A>, one: Missing): Effect.Effect<void, never, R> {
    const options = {
      kind: "load",
      limit: this.freshness.hard + backgroundLimit,
      onLimit: Outage.recordAbandoned(this.db, one.key),
      joinableFor: Number.POSITIVE_INFINITY
    } as const
    return Effect.map(
      this.background(one.key, options, (call) => this.loadInTurn({ ...one, call })),
      (joined) => {
        open.awaited.push(this.awaiting(joined))
      }
    )
  }

  /** Loads a key when it is this process's turn, unless another process has stored an answer meanwhile. */
  private loadInTurn(one: Loading): Effect.Effect<Outcome<A, E>, never, R> {
    const { db, entries, freshness } = this
    const { key } = one
    const { lock } = freshness
    // What was read before the turn came may have changed.
    let { fence } = one
    const load = (awaitsStore: boolean) =>
      Effect.map(this.loadNow([{ ...one, fence }], { awaitsStore }), ([outcome]) => outcome ?? absent)
    if (lock === undefined || one.outage !== undefined) return load(true)
    const answered = Effect.flatMap(Entries.find(db, entries, key), (found) => {
      fence = Fence.of(found)
      return Option.isNone(found)
        ? Effect.succeedNone
        : Effect.map(this.decide(key, found.value, false), ({ _tag }) =>
            _tag === "Answer" ? Option.some<Outcome<A, E>>({ _tag: "Read", found: found.value }) : Option.none()
          )
    })
    const locked = Lock.withLock({
      db,
      key,
      options: lock,
      lookup: answered,
      compute: (reachable) => load(reachable || freshness.onOutage === "fail"),
      onOutage: (error) => (freshness.onOutage === "fail" ? Effect.fail(error) : Outage.record(db, error))
    })
    // Otherwise it would wait for a lock of its own.
    return Effect.flatMap(Calls.isWithin(key), (isWithin) =>
      isWithin ? load(true) : Effect.catchAll(locked, (error) => Effect.succeed(failed<A, E>(Cause.fail(error))))
    )
  }

  /** Runs the effect or the loader, and stores the values. */
  private loadNow(
    led: ReadonlyArray<Loading>,
    { awaitsStore = true, isRefresh = false }: LoadOptions = {}
  ): Effect.Effect<ReadonlyArray<Outcome<A, E>>, never, R> {
    return Effect.gen(this, function* () {
      const { clock, db, freshness } = this
      const outages = led.flatMap(({ key, outage }) => (outage === undefined ? [] : [{ key, outage }]))
      const [first] = outages
      if (first !== undefined && freshness.onOutage === "run") {
        for (const { key } of outages) CacheEvents.emit(this.state.shared.listeners, "Outage", key)
        yield* Outage.record(db, first.outage, outages.length)
      }
      const served = led.filter(({ outage }) => outage === undefined)
      const isStored = freshness.longest > 0 || this.failures !== undefined
      const fences = isStored ? yield* Fences.of(db, served, this.entries.format.name === "exact") : []
      const storable = served.map((one, at) => ({ ...one, fence: fences[at] }))
      const isAlone = isRefresh || freshness.lock !== undefined || Number.isFinite(freshness.hard)
      const start = yield* Stamps.begin(db)
      const startedAt = clock.unsafeCurrentTimeNanos()
      const running = Calls.within(
        led.map(({ call }) => call),
        this.run(led, isAlone)
      )
      const exit = yield* Effect.exit(Effect.map(running, (values) => new Map(values)))
      const took = Math.max(Math.round(Number(clock.unsafeCurrentTimeNanos() - startedAt) / 1e6), 1)
      this.calls.loaded(led)
      if (Exit.isFailure(exit)) {
        const { cause } = exit
        // Those that wait were not interrupted.
        if (Cause.isInterruptedOnly(cause)) return yield* Effect.interrupt
        const error = Cause.failureOption(cause)
        // A failure must not replace a value that may still be served.
        if (Option.isSome(error) && !isRefresh && this.isOwnFailure) {
          yield* LoadedValues.remember(this, storable, error.value, start)
        }
        return led.map(() => failed(cause, !this.isOwnFailure))
      }
      const values = exit.value
      // The map has the key, so its value has the type `A`.
      const valueOf = (key: string) => values.get(key) as A
      const loaded = storable.flatMap((one) => (values.has(one.key) ? [{ ...one, value: valueOf(one.key) }] : []))
      const over = isRefresh ? storable.filter(({ key }) => !values.has(key)) : []
      if (over.length > 0) yield* LoadedValues.end(this, over)
      const time = { start, took: freshness.refreshAhead > 0 ? took : 0 }
      const stored = awaitsStore
        ? yield* LoadedValues.store(this, loaded, time, isRefresh)
        : yield* LoadedValues.storeLater(this, loaded, time)
      return led.map(({ key, outage }): Outcome<A, E> => {
        if (!values.has(key)) return absent
        const exit = stored.get(key)
        if (exit === undefined) return LoadedValues.ran(valueOf(key), Option.none(), Option.fromNullable(outage))
        return Exit.isSuccess(exit) ? exit.value : failed(exit.cause)
      })
    })
  }

  /** Refreshes a value in the background, unless a refresh is already in flight. */
  private refresh(key: string, old: EntryFormat.StoredEntry): Effect.Effect<Calls.Joined, never, R> {
    const { clock, db, entries, freshness, state } = this
    const isNewer = (found: EntryFormat.Found) => {
      const verdict = Freshness.judge(found, clock.unsafeCurrentTimeMillis(), freshness, 1)
      return verdict._tag === "Fresh" && verdict.entry.expiresAt !== old.expiresAt
    }
    const options = {
      kind: "refresh",
      limit: backgroundLimit,
      onLimit: Outage.recordAbandoned(db, key),
      joinableFor: Math.max(old.expiresAt + freshness.staleFor - clock.unsafeCurrentTimeMillis(), 0)
    } as const
    const { lock } = freshness
    return this.background(key, options, (call) => {
      const load = Effect.map(this.loadNow([{ key, call, previous: old }], { isRefresh: true }), ([outcome]) => outcome)
      const lookup = Effect.map(Entries.find(db, entries, key), Option.filter(isNewer))
      const guarded =
        lock === undefined
          ? load
          : Lock.tryWithLock({ db, key, options: lock, lookup, compute: load }).pipe(
              Effect.map(Option.getOrUndefined),
              Effect.catchAll((error) => Effect.succeed(failed<A, E>(Cause.fail(error))))
            )
      return Effect.tap(guarded, (outcome) => {
        if (outcome?._tag === "Ran") CacheEvents.emit(state.shared.listeners, "Refreshed", key)
        if (outcome?._tag !== "Failed") return Effect.void
        CacheEvents.emit(state.shared.listeners, "RefreshFailed", key)
        return Outage.recordFailedRefresh(db, outcome.cause)
      })
    })
  }

  /**
   * Starts work that may outlive its caller: in the client's scope, and with its own scope instead of the caller's, which may
   * close earlier.
   */
  private background(
    key: string,
    options: Calls.BackgroundOptions,
    work: (call: Calls.Call) => Effect.Effect<Outcome<A, E> | undefined, never, R>
  ): Effect.Effect<Calls.Joined, never, R> {
    return this.calls.background(this.clock, key, this.entries.variantFor(this.state), options, (call) =>
      Effect.scopedWith((scope) => Effect.provideService(work(call), Scope.Scope, scope))
    )
  }
}

interface LoadOptions {
  /** Whether callers wait until the values are stored. */
  readonly awaitsStore?: boolean
  readonly isRefresh?: boolean
}

const absent = { _tag: "Absent" } as const

const failed = <A, E>(cause: Cause.Cause<E | LookupError>, isOfMany = false): Outcome<A, E> => ({
  _tag: "Failed",
  cause,
  isOfMany
})

/** The outcome of an entry that takes a closer look. */
const outcomeOf = <A, E>(found: Entries.FindResult): Outcome<A, E> => {
  if (Either.isRight(found)) {
    return Option.isSome(found.right)
      ? { _tag: "Read", found: found.right.value }
      : { _tag: "Missed", fence: Fence.of(found.right) }
  }
  return found.left._tag === "KeyError" ? failed(Cause.fail(found.left)) : { _tag: "Outage", error: found.left }
}

/** Runs effects concurrently; a single one in its caller's fiber. */
const each = <A, B, E, R>(
  items: ReadonlyArray<A>,
  f: (item: A) => Effect.Effect<B, E, R>
): Effect.Effect<ReadonlyArray<B>, E, R> =>
  Effect.forEach(items, f, items.length > 1 ? { concurrency: "unbounded" } : undefined)

/** The options of a call. */
type Options<A, R, F> = Pick<Lookup<A, unknown, R, F>, "failures" | "freshness">

/** The lookup of one key. */
export class One<A, E, R, F> extends Lookup<A, E, R, F> {
  constructor(
    db: GhostDBService,
    /** With the store's prefix. */
    readonly key: string,
    entries: Entries.Entries<A, R>,
    /** A function gets the previous value. */
    readonly effect: Effect.Effect<A, E, R> | ((previous: Option.Option<A>) => Effect.Effect<A, E, R>),
    { failures, freshness }: Options<A, R, F>,
    clock: Clock.Clock
  ) {
    super(db, entries, freshness, failures, clock)
  }

  /** The value: from the cache, or from the effect. Most lookups find a fresh value, and end where it was read. */
  get value(): Effect.Effect<A, E | F | LookupError, R> {
    const { calls, db, entries, key } = this
    const answer = Effect.suspend(() => this.answers.get(key) ?? Effect.dieMessage("a lookup has no answer"))
    if (!calls.isFree(key)) return Effect.zipRight(this.find([key]), answer)
    return Effect.uninterruptibleMask((restore) => {
      const call = calls.look(key, entries.variantFor(this.state))
      const goOn = (read: Entries.Read) =>
        Effect.matchCauseEffect(restore(this.examine([read])), {
          onFailure: (cause) => {
            calls.end(call)
            return Effect.failCause(cause)
          },
          onSuccess: ([result]) => {
            calls.end(call, result)
            return restore(Effect.zipRight(this.find([key], result), answer))
          }
        })
      return Effect.matchCauseEffect(restore(entries.reading(db, db.get(key))), {
        onFailure: (cause) => {
          const error = Cause.failureOrCause(cause)
          if (Either.isLeft(error)) return goOn(Either.left(error.left))
          calls.end(call)
          return Effect.failCause(error.right)
        },
        onSuccess: (json) => {
          const hit = this.hitOf(json)
          if (hit === undefined) return goOn(Either.right(json))
          calls.end(call, hit)
          this.count(ClientMetrics.cacheAsideHits, "Hit", key)
          return Effect.succeed(hit.value)
        }
      })
    })
  }

  protected read(): Effect.Effect<ReadonlyArray<Entries.Read>> {
    return Effect.map(Effect.either(this.entries.reading(this.db, this.db.get(this.key))), (read) => [read])
  }

  protected run([one]: ReadonlyArray<Loading>): Effect.Effect<Iterable<readonly [key: string, value: A]>, E, R> {
    const { effect, entries, key } = this
    const previous = one?.previous
    const value = Effect.isEffect(effect)
      ? effect
      : Effect.flatMap(
          previous === undefined
            ? Effect.succeedNone
            : Effect.orDie(Entries.recoverDecode("miss", entries.decode(previous.json))),
          (previous) =>
            misuse.effect(
              "getOrElse takes an effect, or a function that returns one",
              typeof effect === "function" ? effect(previous) : effect
            )
        )
    return Effect.map(value, (value) => [[key, value]])
  }
}

/** The lookup of many keys. */
export class Many<A, E, R, F> extends Lookup<A, E, R, F> {
  /** The keys by those with the store's prefix. */
  private readonly keys: ReadonlyMap<string, string>
  private readonly loader: BulkLoader.Loader<A, E, R>
  /** For keys that are loaded alone: their values still share one run of the loader. */
  private readonly loadOne: (key: string) => Effect.Effect<Option.Option<A>, E, R>
  /** The calls of those keys, which that run is part of. */
  private readonly alone: Array<Calls.Call> = []
  /** The most keys that the loader was asked for at once. */
  private most = 0

  constructor(
    db: GhostDBService,
    /** Without duplicates. */
    keys: ReadonlyArray<string>,
    keyOf: (key: string) => string,
    entries: Entries.Entries<A, R>,
    loader: BulkLoader.Loader<A, E, R>,
    { failures, freshness }: Options<A, R, F>,
    clock: Clock.Clock
  ) {
    super(db, entries, freshness, failures, clock)
    this.keys = new Map(keys.map((key) => [keyOf(key), key]))
    const load = BulkLoader.checked(loader)
    this.loader = (keys) => {
      this.most = Math.max(this.most, keys.length)
      return load(keys)
    }
    this.loadOne = BulkLoader.make((keys) => Calls.within(this.alone, this.loader(keys)))
  }

  get size(): number {
    return this.keys.size
  }

  /** A loader of several keys does not say which one failed. */
  protected override get isOwnFailure(): boolean {
    return this.most === 1
  }

  /** The values by key, in the order of the keys. Keys for which the loader has no value are left out. */
  get values(): Effect.Effect<ReadonlyMap<string, A>, E | F | LookupError, R> {
    return Effect.gen(this, function* () {
      yield* this.find([...this.keys.keys()])
      const values = new Map<string, A>()
      for (const [own, key] of this.keys) {
        const answer = this.answers.get(own)
        if (answer !== undefined) values.set(key, yield* answer)
      }
      // Effect refers to a lookup that has waited until the next full garbage collection.
      this.answers.clear()
      this.alone.length = 0
      return values
    })
  }

  protected read(keys: ReadonlyArray<string>): Effect.Effect<ReadonlyArray<Entries.Read>> {
    return this.entries.reading(this.db, ManyKeys.of(this.db).get(keys))
  }

  protected run(
    missing: ReadonlyArray<Loading>,
    isAlone: boolean
  ): Effect.Effect<Iterable<readonly [key: string, value: A]>, E, R> {
    const keyOf = ({ key }: Missing) => this.keys.get(key) ?? key
    if (!isAlone) {
      const own = new Map(missing.map((one) => [keyOf(one), one.key]))
      return Effect.map(
        Effect.suspend(() => this.loader([...own.keys()])),
        (values) =>
          Arr.filterMap(values, ([key, value]) =>
            Option.map(Option.fromNullable(own.get(key)), (key) => [key, value] as const)
          )
      )
    }
    this.alone.push(...missing.map(({ call }) => call))
    return Effect.map(
      Effect.forEach(missing, (one) =>
        Effect.map(
          this.loadOne(keyOf(one)),
          Option.map((value) => [one.key, value] as const)
        )
      ),
      Arr.getSomes
    )
  }
}

/** The value of a key: from the cache, or from the effect. */
export const getOrElse = <A, E, R, F>(
  lookup: One<A, E, R, F>,
  fiber: Fiber.RuntimeFiber<unknown, unknown>
): Effect.Effect<A, E | F | LookupError, R> => {
  const { key, state, value } = lookup
  if (typeof key !== "string") return Effect.fail(new KeyError({ key, reason: "NotAString" }))
  if (!state.shared.isTraced(fiber)) return value
  return Withheld.spanned((guard) =>
    Effect.withSpan(
      Effect.ensuring(
        guard(value),
        Effect.suspend(() => Effect.annotateCurrentSpan("ghostdb.cache.outcome", lookup.outcomeName))
      ),
      "ghostdb getOrElse",
      { attributes: { "db.system.name": "ghostdb" }, captureStackTrace: false }
    )
  )
}

/** The values of keys, from the cache or the loader. */
export const getOrElseMany = <A, E, R, F>(
  lookup: Many<A, E, R, F>,
  fiber: Fiber.RuntimeFiber<unknown, unknown>
): Effect.Effect<ReadonlyMap<string, A>, E | F | LookupError, R> => {
  const { size, state, values } = lookup
  if (size === 0 || !state.shared.isTraced(fiber)) return values
  return Withheld.spanned((guard) =>
    Effect.withSpan(guard(values), "ghostdb getOrElseMany", {
      attributes: { "db.system.name": "ghostdb", "db.operation.batch.size": size },
      captureStackTrace: false
    })
  )
}
