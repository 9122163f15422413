/** Stores what a load has brought: values, the absence of values, or a failure. Its callers get that in any case. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import type { StoreResult } from "../model/GhostDBService.js"
import * as CallState from "./CallState.js"
import * as Entries from "./Entries.js"
import * as ExactJson from "./ExactJson.js"
import type { Loading, Lookup, Outcome } from "./Lookup.js"
import * as ManyKeys from "./ManyKeys.js"
import * as Marks from "./Marks.js"
import * as Outage from "./Outage.js"
import * as PerClient from "./PerClient.js"
import * as Versions from "./Versions.js"

/** A run of the source that has ended. */
export interface Loaded<A, E> extends Entries.LoadTime {
  readonly keys: ReadonlyArray<Loading>
  readonly exit: Exit.Exit<ReadonlyMap<string, A>, E>
  /** Whether it replaces values that are still served. */
  readonly isRefresh: boolean
}

/** The outcomes of the values that were encoded, or could not be, by key. */
type Outcomes<A, E> = ReadonlyMap<string, Outcome<A, E>>

/** A key with its entry. */
interface Write extends Loading, Entries.Prepared {}

export const store = <A, E, R>(lookup: Lookup<A, E, R>, load: Loaded<A, E>): Effect.Effect<Outcomes<A, E>, never, R> =>
  Exit.isSuccess(load.exit)
    ? storeValues(lookup, load, load.exit.value)
    : Effect.as(storeFailure(lookup, load, load.exit.cause), new Map())

/** {@link store} in the background, unless the keys are written meanwhile. */
export const storeLater = <A, E, R>(
  lookup: Lookup<A, E, R>,
  load: Loaded<A, E>
): Effect.Effect<Outcomes<A, E>, never, R> =>
  Effect.suspend(() => {
    const { calls, door } = lookup
    const wanted = load.keys.filter(({ call }) => CallState.isWanted(call.state))
    const keys = wanted.map((one) => ({ ...one, call: calls.watch(one.key) }))
    const forked = PerClient.fork(door, store(lookup, { ...load, keys }), () => {
      for (const { call } of keys) calls.end(call)
    })
    return Effect.as(forked, new Map())
  }).pipe(Effect.uninterruptible)

/** A value that cannot be encoded is a defect of its key. */
const storeValues = <A, E, R>(lookup: Lookup<A, E, R>, load: Loaded<A, E>, values: ReadonlyMap<string, A>) =>
  Effect.gen(function* () {
    const { calls, clock, db, entries, freshness, source, stats } = lookup
    const outcomes = new Map<string, Outcome<A, E>>()
    // Only for keys that the map has.
    const valueOf = (key: string) => values.get(key) as A
    const present = load.keys.filter(({ key }) => values.has(key))
    const absent = load.keys.filter(({ key }) => !values.has(key))

    const named = present.map(({ key }) => ({ key, id: source.idOf(key), value: valueOf(key) }))
    const prepared = yield* Entries.prepare(db, entries, named, freshness, load)
    const writes: Array<Write> = []
    const unstored: Array<Loading> = []
    for (const [at, one] of present.entries()) {
      const exit = prepared[at] ?? Exit.succeed(undefined)
      const error = Exit.isFailure(exit) ? Cause.failureOption(exit.cause) : Option.none()
      if (Exit.isSuccess(exit) && exit.value !== undefined) writes.push({ ...one, ...exit.value })
      else if (Option.isSome(error)) outcomes.set(one.key, { _tag: "Failed", cause: Cause.die(error.value) })
      else {
        if (Exit.isFailure(exit)) yield* Outage.recordNotStored(db, one.key, exit.cause)
        unstored.push(one)
      }
    }
    const absence = { _tag: "Absence", json: null, lifetime: freshness.absenceLifetime } as const
    const absences = absence.lifetime === 0 ? [] : withoutValues(lookup, { ...load, keys: absent }, absence)

    const answers = yield* put(lookup, [...writes, ...absences])
    for (const one of writes) {
      const { json, key } = one
      const answer = answers.get(key)
      const outage = outageOf(answer)
      const isUnchanged = compared(one)
      if (isUnchanged !== undefined) stats.reloaded(isUnchanged)
      if (outage !== undefined) stats.report("Outage", key, clock)
      else if (answer?._tag !== "Right" || answer.right !== "STORED") unstored.push(one)
      else stats.report("Stored", key, clock, { took: load.took, isUnchanged })
      outcomes.set(key, { _tag: "Ran", value: valueOf(key), json, outage })
    }
    for (const { key } of unstored) stats.report("NotStored", key, clock, { took: load.took })

    // An old value that nothing has replaced would go on being served.
    const over = load.isRefresh ? [...unstored, ...(absences.length === 0 ? absent : [])] : []
    if (over.length > 0) yield* calls.store(over, (wanted) => ManyKeys.of(db).delete(wanted.map(({ key }) => key)))
    return outcomes
  })

/**
 * Whether a value equals the one before it. Undefined unless that ended by its age, which a longer TTL would change.
 */
const compared = ({ found, json, previous }: Write): boolean | undefined =>
  previous === undefined || found === undefined || found.isEnded || Number.isFinite(found.staleSince)
    ? undefined
    : ExactJson.isSame(previous.json, json)

/** Caches a failure for each key, if the options say so. It never replaces a value that may still be served. */
const storeFailure = <A, E, R>(lookup: Lookup<A, E, R>, load: Loaded<A, E>, cause: Cause.Cause<E>) => {
  const { failures } = lookup.freshness
  const [error, [first]] = [Cause.failureOption(cause), load.keys]
  if (failures === undefined || Option.isNone(error) || first === undefined) return Effect.void
  if (load.isRefresh || !lookup.source.isOwnFailure) return Effect.void
  return Effect.gen(function* () {
    const json = yield* failures.encode(error.value)
    if (Option.isNone(json)) return
    yield* put(lookup, withoutValues(lookup, load, { _tag: "Failure", json: json.value, lifetime: failures.lifetime }))
  }).pipe(
    Effect.catchAllCause((cause) =>
      Cause.isInterruptedOnly(cause) ? Effect.interrupt : Outage.recordNotStored(lookup.db, first.key, cause)
    )
  )
}

/** The entries of keys that have no value, with the tags that need none. */
const withoutValues = <A, E, R>(
  { clock, entries, freshness }: Lookup<A, E, R>,
  { keys, start }: Loaded<A, E>,
  content: Pick<Entries.Content, "_tag" | "json" | "lifetime">
): ReadonlyArray<Write> => {
  const whole = { ...content, tags: freshness.fixedTags, staleFor: 0, took: 0 }
  const now = clock.unsafeCurrentTimeMillis()
  return keys.map((one) => ({ ...one, ...Entries.wrap(entries, one.key, whole, start, now) }))
}

const outageOf = (answer: ManyKeys.KeyResult<StoreResult> | undefined) =>
  answer !== undefined && Either.isLeft(answer) && Outage.isOutage(answer.left) ? answer.left : undefined

/** Writes the entries of keys that were not written meanwhile, in one operation. The answers are by key. */
const put = <A, E, R>(
  lookup: Lookup<A, E, R>,
  own: ReadonlyArray<Write>
): Effect.Effect<ReadonlyMap<string, ManyKeys.KeyResult<StoreResult>>> =>
  Effect.gen(function* () {
    if (own.length === 0) return new Map()
    const { calls, db, entries, freshness } = lookup
    const { version } = entries.format
    const writes =
      version === undefined ? own : yield* Versions.besideOthers(db, version, own, freshness.staleFor, true)
    const answers = yield* calls.store(writes, (wanted) => {
      const keys = wanted.map(({ key }) => key)
      return Effect.map(ManyKeys.of(db).put(wanted.map(({ entry }) => entry)), (all) => ManyKeys.zip(keys, all))
    })
    const outages = writes.flatMap(({ call, key }) => {
      const outage = outageOf(answers.get(key))
      // No server has said whether the key was written meanwhile.
      if (outage !== undefined) calls.refuse(call)
      return outage ?? []
    })
    if (outages[0] !== undefined && freshness.onOutage === "run") yield* Outage.record(db, outages[0], outages.length)
    const joined = writes.filter(({ call, stamps }) => call.isShared && stamps.length > 0)
    if (joined.length > 0) yield* checkStamps(lookup, joined)
    return answers
  })

/** Refuses calls whose tag may have expired during the load: callers that joined it may have begun after that. */
const checkStamps = <A, E, R>({ calls, db }: Lookup<A, E, R>, joined: ReadonlyArray<Write>): Effect.Effect<void> =>
  Effect.map(Marks.judge(db, joined), (verdicts) => {
    for (const [at, { call }] of joined.entries()) {
      const verdict = verdicts[at]
      if (verdict?._tag !== "Right" || verdict.right.isEnded) calls.refuse(call)
    }
  })
