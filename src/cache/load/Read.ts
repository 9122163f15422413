/**
 * Cache-aside, as a caller sees it: read keys, judge what was found, answer, and have the rest loaded. {@link find} is
 * the whole way; the functions below it are its steps, in their order. None of them calls an earlier one.
 */
import * as Cause from "effect/Cause"
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as ManyKeys from "../../backend/ManyKeys.js"
import * as PerClient from "../../backend/PerClient.js"
import * as Fence from "../../model/Fence.js"
import { KeyError } from "../../model/GhostDBError.js"
import type { GhostDBService } from "../../model/GhostDBService.js"
import type { Json } from "../../model/Json.js"
import * as JsonCodec from "../../model/JsonCodec.js"
import * as Fibers from "../../runtime/Fibers.js"
import type { CacheEvent } from "../../telemetry/CacheEvents.js"
import * as Withheld from "../../telemetry/Withheld.js"
import * as Entries from "../entry/Entries.js"
import type { Found } from "../entry/EntryFormat.js"
import type { Freshness } from "../entry/Freshness.js"
import * as Calls from "../flight/SingleFlight.js"
import * as StoreStats from "../stats/StoreStats.js"
import * as Load from "./Load.js"
import { LoadTimeout } from "./LoadTimeout.js"
import type { Lookup, LookupError, Missing, Outcome, Source } from "./Lookup.js"

/** A lookup with what only its caller knows. A class, as a call is. */
export class Caller<A, E, R> implements Lookup<A, E, R> {
  /** The last thing that happened, for the span. */
  outcome: CacheEvent["type"] = "Miss"
  /** When it stops waiting for loads, in milliseconds of the monotonic clock. Set by the first wait. */
  deadline: number | undefined = undefined
  /** Whether nothing runs in the background: the client was closed, or the effect has interrupted itself. */
  isOnItsOwn = false

  constructor(
    readonly db: GhostDBService,
    readonly entries: Entries.Entries<A, R>,
    readonly freshness: Freshness<A, E, R>,
    readonly source: Source<A, E, R>,
    readonly fiber: Fiber.RuntimeFiber<unknown, unknown>,
    readonly clock: Clock.Clock = Fibers.clockOf(fiber),
    readonly door = PerClient.of(db),
    readonly calls = Calls.of(door),
    readonly began = calls.count,
    readonly shape = entries.shape(),
    readonly stats = StoreStats.of(door, entries.name)
  ) {}

  report(type: CacheEvent["type"], key: string): void {
    this.outcome = type
    this.stats.report(type, key, this.clock)
  }
}

/** The value of a key: from the cache, or from the effect. */
export const getOrElse = <A, E, R>(caller: Caller<A, E, R>, key: string): Effect.Effect<A, E | LookupError, R> => {
  if (typeof key !== "string") return Effect.fail(new KeyError({ key, reason: "NotAString" }))
  const value = caller.calls.isFree(key) ? readAlone(caller, key) : findOne(caller, key)
  if (!caller.door.shared.isTraced(caller.fiber)) return value
  const annotate = Effect.suspend(() =>
    Effect.annotateCurrentSpan("ghostdb.cache.outcome", caller.outcome.replace(/(?<=.)[A-Z]/g, "_$&").toLowerCase())
  )
  return spanned("getOrElse", {}, Effect.ensuring(value, annotate))
}

/** The values of distinct keys, in their order. Keys for which the loader has no value are left out. */
export const getOrElseMany = <A, E, R, K>(
  caller: Caller<A, E, R>,
  keys: ReadonlyMap<K, string>
): Effect.Effect<ReadonlyMap<K, A>, E | LookupError, R> => {
  const values = Effect.flatMap(find(caller, [...new Set(keys.values())]), (answers) => {
    const values = new Map<K, A>()
    for (const [id, key] of keys) {
      const answer = answers.get(key)
      if (answer === undefined) continue
      if (Exit.isFailure(answer)) return Effect.failCause(answer.cause)
      values.set(id, answer.value)
    }
    // Effect refers to a lookup that has waited until the next full garbage collection.
    answers.clear()
    return Effect.succeed(values)
  })
  return keys.size > 0 && caller.door.shared.isTraced(caller.fiber)
    ? spanned("getOrElseMany", { "db.operation.batch.size": keys.size }, values)
    : values
}

const spanned = <A, E, R>(name: string, attributes: object, lookup: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Withheld.spanned((guard) =>
    Effect.withSpan(guard(lookup), `ghostdb ${name}`, {
      attributes: { "db.system.name": "ghostdb", ...attributes },
      captureStackTrace: false
    })
  )

/** The short way for a key that nobody else asks for: most lookups find a fresh value, and end where it was read. */
const readAlone = <A, E, R>(caller: Caller<A, E, R>, key: string): Effect.Effect<A, E | LookupError, R> =>
  Effect.uninterruptibleMask((restore) => {
    const { calls, db, entries } = caller
    const call = calls.look(key, caller)
    return Effect.matchCauseEffect(restore(entries.reading(db, db.get(key))), {
      onFailure: (cause) => {
        const error = Cause.failureOrCause(cause)
        if (Either.isRight(error)) return giveUp(caller, call, error.right)
        return lookCloser(caller, call, Either.left(error.left), restore)
      },
      onSuccess: (json) => {
        const hit = hitOf(caller, json)
        if (hit === undefined) return lookCloser(caller, call, Either.right(json), restore)
        calls.end(call, hit)
        caller.report("Hit", key)
        return Effect.succeed(hit.value)
      }
    })
  })

/** Ends a lookup that is no plain hit, and goes on by the whole way. */
const lookCloser = <A, E, R>(
  caller: Caller<A, E, R>,
  call: Calls.Call,
  read: Entries.Read,
  restore: <B, F, S>(effect: Effect.Effect<B, F, S>) => Effect.Effect<B, F, S>
): Effect.Effect<A, E | LookupError, R> =>
  Effect.matchCauseEffect(restore(Entries.examine(caller.db, caller.entries, [read])), {
    onFailure: (cause) => giveUp(caller, call, cause),
    onSuccess: ([found]) => {
      const outcome = found && outcomeOf<A, E>(found)
      caller.calls.end(call, outcome)
      return restore(findOne(caller, call.key, outcome))
    }
  })

const giveUp = <A, E, R>({ calls }: Caller<A, E, R>, call: Calls.Call, cause: Cause.Cause<never>) => {
  calls.end(call)
  return Effect.failCause(cause)
}

const findOne = <A, E, R>(caller: Caller<A, E, R>, key: string, result?: Outcome<A, E>) =>
  Effect.flatMap(
    find(caller, [key], result && { led: [{ key, result }], joined: [] }),
    (answers): Effect.Effect<A, E | LookupError> => answers.get(key) ?? Effect.dieMessage("a lookup has no answer")
  )

/** What comes next for a key. */
type Step<A, E> =
  /** Without an `exit` the key has no value. */
  | { readonly _tag: "Answer"; readonly exit?: Exit.Exit<A, E | LookupError> }
  | { readonly _tag: "Read" }
  | { readonly _tag: "Load"; readonly missing: Missing }
  | { readonly _tag: "Wait"; readonly awaited: Awaited<A> }

/** Most steps take no effect to find: a fiber that ran one for each of many keys would fall behind other callers. */
type Judged<A, E, R> = Step<A, E> | Effect.Effect<Step<A, E>, never, R>

/** A call that a caller waits for. */
interface Awaited<A> extends Calls.Joined {
  /** When the caller stops waiting, in milliseconds of the monotonic clock. */
  readonly until: number
  /** Whether the caller has not read the key itself. */
  readonly isShared?: boolean
  /** The old value, which is the answer unless a new one comes in time. */
  readonly stale?: { readonly value: A }
}

const answer = <A, E>(exit: Exit.Exit<A, E | LookupError>): Step<A, E> => ({ _tag: "Answer", exit })

/** The answers by key. Another round is for keys that other callers have worked for in vain. */
const find = <A, E, R>(
  caller: Caller<A, E, R>,
  keys: ReadonlyArray<string>,
  alreadyRead?: Calls.Leading<Outcome<A, E>>
): Effect.Effect<Map<string, Exit.Exit<A, E | LookupError>>, never, R> =>
  Effect.gen(function* () {
    const answers = new Map<string, Exit.Exit<A, E | LookupError>>()
    const [unread, missing, awaited]: [Array<string>, Array<Missing>, Array<Awaited<A>>] = [[], [], []]
    const next = (key: string, step: Step<A, E>) => {
      if (step._tag === "Read") unread.push(key)
      else if (step._tag === "Load") missing.push(step.missing)
      else if (step._tag === "Wait") awaited.push(step.awaited)
      else if (step.exit !== undefined) answers.set(key, step.exit)
    }
    for (let found = alreadyRead ?? (yield* read(caller, keys)); ; found = yield* read(caller, unread.splice(0))) {
      for (const one of found.joined) awaited.push({ ...one, until: patience(caller, one), isShared: true })
      for (const { key, result } of found.led) {
        const step = judge(caller, key, result, true)
        next(key, Effect.isEffect(step) ? yield* step : step)
      }

      if (missing.length > 0) {
        const loaded = yield* load(caller, missing.splice(0))
        for (const one of loaded.joined) awaited.push({ ...one, until: patience(caller, one) })
        for (const { key, result } of loaded.led) {
          // Another process's value, found under its lock, is not this caller's own.
          const step = judge(caller, key, result, result._tag === "Ran")
          next(key, Effect.isEffect(step) ? yield* step : step)
        }
      }

      if (awaited.length > 0) yield* caller.calls.join(caller.clock, awaited)
      for (const one of awaited.splice(0)) {
        const step = afterWaiting(caller, one)
        next(one.call.key, Effect.isEffect(step) ? yield* step : step)
      }

      if (unread.length + missing.length + awaited.length === 0) return answers
    }
  })

// Read

/** Reads the keys that no other caller reads or loads. */
const read = <A, E, R>(
  caller: Caller<A, E, R>,
  keys: ReadonlyArray<string>
): Effect.Effect<Calls.Leading<Outcome<A, E>>> => {
  const { calls, db, entries, source } = caller
  return calls.lead(caller, "lookup", keys, (led) => {
    const commands = source.isMany ? ManyKeys.of(db) : ManyKeys.oneByOne(db)
    return Effect.flatMap(entries.reading(db, commands.get(led.map(({ key }) => key))), (all) => {
      const hits = all.map((one) => (Either.isRight(one) ? hitOf(caller, one.right) : undefined))
      const unclear = all.filter((_, at) => hits[at] === undefined)
      return Effect.map(Entries.examine(db, entries, unclear), (found) => {
        let at = 0
        // There is one for each that is no hit.
        return hits.map((hit) => hit ?? outcomeOf<A, E>(found[at++] as Entries.FindResult))
      })
    })
  })
}

/** A fresh value that is decoded at once. Undefined if the entry takes a closer look. */
const hitOf = <A, E, R>({ clock, entries, freshness }: Caller<A, E, R>, json: Option.Option<Json>) => {
  // Refreshing ahead is decided for each key.
  if (json._tag === "None" || freshness.refreshAhead > 0) return undefined
  const fresh = entries.readFresh(json.value, clock)
  const decoded = fresh === undefined ? undefined : Fibers.resultOf(entries.decode(fresh))
  return decoded !== undefined && Either.isRight(decoded)
    ? ({ _tag: "Hit", json: json.value, value: decoded.right } as const)
    : undefined
}

const outcomeOf = <A, E>(found: Entries.FindResult): Outcome<A, E> => {
  if (Either.isRight(found)) {
    return Option.isSome(found.right)
      ? { _tag: "Read", found: found.right.value }
      : { _tag: "Missed", fence: Fence.of(found.right) }
  }
  const error = found.left
  return error._tag === "KeyError" ? { _tag: "Failed", cause: Cause.fail(error) } : { _tag: "Outage", error }
}

// Judge and answer

/** What an outcome means to this caller. Only the caller that led reports it. */
const judge = <A, E, R>(
  caller: Caller<A, E, R>,
  key: string,
  outcome: Outcome<A, E>,
  isOwn: boolean
): Judged<A, E, R> => {
  const { entries, freshness } = caller
  switch (outcome._tag) {
    case "Hit":
      if (!isOwn) return judgeEntry(caller, key, Entries.entryOf(entries, outcome.json), false)
      caller.report("Hit", key)
      return answer(Exit.succeed(outcome.value))
    case "Read":
      return judgeEntry(caller, key, outcome.found, isOwn)
    case "Missed":
      if (isOwn) caller.report("Miss", key)
      return { _tag: "Load", missing: { key, fence: outcome.fence } }
    case "Outage":
      if (isOwn) caller.stats.looked(false)
      if (freshness.onOutage === "fail") return answer(Exit.fail(outcome.error))
      return { _tag: "Load", missing: { key, outage: outcome.error } }
    case "Ran":
      if (outcome.outage !== undefined && freshness.onOutage === "fail") return answer(Exit.fail(outcome.outage))
      return isOwn
        ? answer(Exit.succeed(outcome.value))
        : Effect.map(Effect.exit(copyOf(entries, key, outcome)), (exit) => answer<A, E>(exit))
    case "Failed":
      return answer(Exit.failCause(outcome.cause))
    case "Absent":
      return { _tag: "Answer" }
  }
}

const judgeEntry = <A, E, R>(
  caller: Caller<A, E, R>,
  key: string,
  found: Found,
  isOwn: boolean
): Effect.Effect<Step<A, E>, never, R> => {
  const { clock, entries, freshness, source } = caller
  if (!isOwn) JsonCodec.freeze(found.json)
  const decide = (random: number) => Entries.decide(entries, freshness, found, clock, source.isMany, random)
  return Effect.matchCauseEffect(freshness.refreshAhead > 0 ? Effect.flatMap(Random.next, decide) : decide(1), {
    onFailure: (cause) => Effect.succeed(answer<A, E>(Exit.failCause(cause))),
    onSuccess: ({ exit, previous, type }): Effect.Effect<Step<A, E>, never, R> => {
      if (isOwn) caller.report(type, key)
      if (type === "Miss") return Effect.succeed({ _tag: "Load", missing: { key, found, previous } })
      if (exit === undefined) return Effect.succeed({ _tag: "Answer" })
      if (previous === undefined) return Effect.succeed(answer(exit))
      return Effect.map(Load.refresh(caller, { key, found, previous }), (joined) =>
        type === "Stale" && freshness.soft > 0 && Exit.isSuccess(exit)
          ? { _tag: "Wait", awaited: { ...joined, until: Fibers.now(clock) + freshness.soft, stale: exit } }
          : answer(exit)
      )
    }
  })
}

/** Whoever loaded a value gets the value itself, the others get copies. */
const copyOf = <A, R>(entries: Entries.Entries<A, R>, key: string, ran: { readonly value: A; readonly json?: Json }) =>
  Effect.flatMap(ran.json === undefined ? entries.encode(key, ran.value) : Effect.succeed(ran.json), (json) => {
    JsonCodec.freeze(json)
    return entries.decode(json)
  })

// Load

/** Loads the keys that no other caller loads. With a timeout that goes on in the background, if there is one. */
const load = <A, E, R>(
  caller: Caller<A, E, R>,
  missing: ReadonlyArray<Missing>
): Effect.Effect<Calls.Leading<Outcome<A, E>>, never, R> => {
  if (!Number.isFinite(caller.freshness.hard)) return Load.here(caller, missing)
  if (!caller.isOnItsOwn) return Effect.map(Load.behind(caller, missing), (joined) => ({ led: [], joined }))
  const tooLate = ({ key }: Missing) => ({ key, result: { _tag: "Failed", cause: timedOut(caller, key) } as const })
  return Effect.map(
    Fibers.timeoutOption(Load.here(caller, missing), (caller.deadline ?? 0) - Fibers.now(caller.clock)),
    Option.getOrElse(() => ({ led: missing.map(tooLate), joined: [] }))
  )
}

// Wait for others

/** Until when a caller waits for a call: what is being read ends by itself, a load may have a timeout. */
const patience = <A, E, R>(caller: Caller<A, E, R>, { call }: Calls.Joined): number => {
  if (call.kind === "lookup") return Infinity
  caller.deadline ??= Fibers.now(caller.clock) + caller.freshness.hard
  return caller.deadline
}

const timedOut = <A, E, R>(caller: Caller<A, E, R>, key: string): Cause.Cause<LoadTimeout> => {
  caller.report("TimedOut", key)
  return Cause.fail(new LoadTimeout({ key, waited: caller.freshness.hard }))
}

/** What a call has brought this caller, who has waited for it. */
const afterWaiting = <A, E, R>(caller: Caller<A, E, R>, one: Awaited<A>): Judged<A, E, R> => {
  const { key, state } = one.call
  // All work for one key and shape has one type.
  const outcome = (state._tag === "ended" ? state.result : undefined) as Outcome<A, E> | undefined
  if (one.stale !== undefined) {
    const stale = answer<A, E>(Exit.succeed(one.stale.value))
    if (outcome?._tag !== "Ran" || isOutdated(one)) return stale
    caller.outcome = "Refreshed"
    return Effect.match(copyOf(caller.entries, key, outcome), {
      onFailure: () => stale,
      onSuccess: (value) => answer<A, E>(Exit.succeed(value))
    })
  }
  if (outcome === undefined && Fibers.now(caller.clock) >= one.until) {
    return answer(Exit.failCause(timedOut(caller, key)))
  }
  if (outcome === undefined || isForOthers(caller, one, outcome)) {
    caller.isOnItsOwn ||= one.since === "start"
    return { _tag: "Read" }
  }
  const step = judge(caller, key, outcome, false)
  if (one.isShared !== true) return step
  caller.report("Shared", key)
  const counted = (step: Step<A, E>) => {
    caller.stats.looked((outcome._tag === "Hit" || outcome._tag === "Read") && step._tag !== "Load")
    return step
  }
  return Effect.isEffect(step) ? Effect.map(step, counted) : counted(step)
}

/** Whether the key may have been written after the call's effect began, and before this caller did. */
const isOutdated = ({ call: { state }, since }: Calls.Joined): boolean =>
  state._tag === "ended" && state.isOutdated && (since === "during" || since === "after")

/** Whether this caller cannot use the outcome of a call, and reads again. */
const isForOthers = <A, E, R>(caller: Caller<A, E, R>, one: Calls.Joined, outcome: Outcome<A, E>): boolean => {
  if (one.since === "start") return false
  if (one.since === "after" || outcome._tag === "Absent") return true
  if (outcome._tag === "Failed" && outcome.isOfMany === true) return caller.source.isOwnFailure
  // What was found under another process's lock may have been read before this caller joined.
  return one.call.kind !== "lookup" && outcome._tag === "Read" ? one.since !== "earlier" : isOutdated(one)
}
