/** How long a value is fresh, and how an entry is judged at a given time. */

import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import type * as Option from "effect/Option"
import type * as ParseResult from "effect/ParseResult"
import * as Predicate from "effect/Predicate"
import * as Random from "effect/Random"
import * as Schema from "effect/Schema"
import type { Json } from "../../model/Json.js"
import { named } from "../../model/misuse.js"
import { illegal, shown } from "../../model/shown.js"
import { type DurationLike, durationMillis, type ShortText, Ttl } from "../../model/Ttl.js"
import * as Lock from "../flight/Lock.js"
import type {
  ExactFreshnessOptions,
  FreshnessOptions,
  OnDecodeError,
  OnOutage,
  PutOptions
} from "../options/StoreOptions.js"
import type { Found, StoredEntry } from "./EntryFormat.js"
import * as SafeDecode from "./SafeDecode.js"

/** The options of a call, with its store's options as defaults. Times in milliseconds. */
export interface Freshness<A, F = unknown, R = unknown> {
  /** The lifetime of a value, if `ttl` is a function. Throws if that does. */
  readonly lifetimeOf: ((value: A, key: unknown) => number) | undefined
  /** Otherwise that of all values: `Infinity` for never, 0 for "do not store". With a function, `Infinity`. */
  readonly longest: number
  readonly jitter: number
  readonly staleFor: number
  /** The beta of XFetch; 0 disables refreshing ahead. */
  readonly refreshAhead: number
  readonly soft: number
  readonly hard: number
  readonly failures: Failures<F, R> | undefined
  /** How long the absence of a value is remembered; 0 for not at all. */
  readonly absenceLifetime: number
  readonly lock: Lock.LockSettings | undefined
  /** All tags of a value, if some depend on it. */
  readonly tagsOf: ((value: A, key: unknown) => ReadonlyArray<string>) | undefined
  /** The tags that do not depend on a value: cached failures and absences have them too. */
  readonly fixedTags: ReadonlyArray<string>
  readonly onDecodeError: OnDecodeError
  readonly onOutage: OnOutage
}

/** How failures of the effect are cached. */
export interface Failures<F, R> {
  readonly lifetime: number
  readonly decode: (json: unknown) => Effect.Effect<F, ParseResult.ParseError, R>
  /** The JSON of a failure; none if it is not cached. */
  readonly encode: (error: unknown) => Effect.Effect<Option.Option<Json>, ParseResult.ParseError, R>
}

/** All options, for callers whose types have already been checked. */
export interface AnyOptions<A, F, R>
  extends FreshnessOptions<A, OnDecodeError | undefined, OnOutage | undefined, DurationLike | undefined, unknown>,
    Omit<ExactFreshnessOptions<A, never, never, never, unknown>, "failure"> {
  readonly failure?: { readonly schema: Schema.Schema<F, Json, R>; readonly ttl: Ttl | ShortText } | undefined
}

/** A TTL, or 0 for "do not store". */
const lifetime = (ttl: Ttl | ShortText): number => {
  if (ttl === 0 || (Duration.isDuration(ttl) && Duration.toMillis(ttl) === 0)) return 0
  if (typeof ttl === "string" && Number.parseFloat(ttl) === 0) return 0
  return Ttl.toMillis(ttl)
}

const millis = (name: string, duration: DurationLike | ShortText | undefined, otherwise: number): number =>
  duration === undefined ? otherwise : durationMillis(name, duration)

/** Refuses what untyped code may give in place of an object: it would be ignored, or fail without naming the option. */
const checkObject = (expected: string, given: unknown): void => {
  if (given !== undefined && !Predicate.isRecord(given)) throw illegal(`${expected}: not ${shown(given)}`)
}

const checkedTags = (name: string, tags: ReadonlyArray<string>): ReadonlyArray<string> => {
  if (Array.isArray(tags)) return tags
  throw illegal(`${name} must be an array, not ${shown(tags)}`)
}

type Tags<A> = Pick<Freshness<A>, "tagsOf" | "fixedTags">

const noTags: Tags<unknown> = { tagsOf: undefined, fixedTags: [] }

/** The tags of options: `tags` take the place of the `usual` ones, and `extraTags` join them. */
const tagsIn = <A>(usual: Tags<A>, { extraTags, tags }: Omit<PutOptions<A, "exact", unknown>, "ttl">): Tags<A> => {
  const of = (name: string, tags: NonNullable<typeof extraTags>): Tags<A> =>
    typeof tags === "function"
      ? { tagsOf: (value, key) => checkedTags(`the ${name} of a value`, tags(value, key)), fixedTags: [] }
      : { tagsOf: undefined, fixedTags: checkedTags(name, tags) }
  const own = tags === undefined ? usual : of("tags", tags)
  if (extraTags === undefined) return own
  const extra = of("extraTags", extraTags)
  return {
    tagsOf: (value, key) => [...new Set([own, extra].flatMap((some) => some.tagsOf?.(value, key) ?? some.fixedTags))],
    fixedTags: [...new Set([...own.fixedTags, ...extra.fixedTags])]
  }
}

/** Creating a decoder costs as much as a command, so it is created when needed. */
const failuresOf = <F, R>({
  schema,
  ttl
}: NonNullable<AnyOptions<never, F, R>["failure"]>): Failures<F, R> | undefined =>
  lifetime(ttl) === 0
    ? undefined
    : {
        lifetime: lifetime(ttl),
        decode: (json) => SafeDecode.decoder(schema)(json),
        encode: (error) => (Schema.is(schema)(error) ? Effect.asSome(Schema.encode(schema)(error)) : Effect.succeedNone)
      }

/** The options in force. Throws on invalid options (a defect inside an Effect), before anything is looked up. */
export const resolve = <A, F, R>(options: AnyOptions<A, F, R>): Freshness<A, F, R> => {
  const { absenceTtl = 0, failure, jitter = 0, lock, refreshAhead = false, timeout, ttl = Ttl.forever } = options
  if (!(jitter >= 0 && jitter <= 1)) throw illegal(`jitter is a share from 0 to 1, as 0.1: not ${shown(jitter)}`)
  // In untyped code, null is none, too.
  if (timeout !== null) checkObject('timeout is { hard, soft }, as { hard: "5s" }', timeout)
  checkObject("failure is { schema, ttl }", failure)
  if (failure !== undefined && !Predicate.hasProperty(failure, "schema")) {
    throw illegal("failure is { schema, ttl }: its schema is undefined")
  }
  if (lock === null) throw illegal("lock is true, or { lease, wait }: not null")
  const beta = refreshAhead === true ? 1 : refreshAhead === false ? 0 : refreshAhead
  if (!(beta >= 0 && Number.isFinite(beta))) {
    throw illegal(`refreshAhead is true, or a number, 0 or more, as 1.5, and not a time: not ${shown(beta)}`)
  }
  const longest = typeof ttl === "function" ? Infinity : lifetime(ttl)
  const { fixedTags, tagsOf } = tagsIn<A>(noTags, options)
  return {
    lifetimeOf: typeof ttl === "function" ? (value, key) => lifetime(ttl(value, key)) : undefined,
    longest,
    jitter,
    staleFor: millis("staleFor", options.staleFor, 0),
    refreshAhead: beta,
    soft: millis("timeout.soft", timeout?.soft, 0),
    hard: millis("timeout.hard", timeout?.hard, Infinity),
    failures: failure && failuresOf(failure),
    absenceLifetime: absenceTtl === 0 ? 0 : named("absenceTtl", undefined, () => lifetime(absenceTtl)),
    lock: lock === undefined || lock === false ? undefined : Lock.resolve(lock === true ? {} : lock),
    tagsOf,
    fixedTags,
    onDecodeError: options.onDecodeError ?? "fail",
    onOutage: options.onOutage ?? "run"
  }
}

/** The options of a call, with the store's as defaults, also for undefined ones. The extra tags of both count. */
export const ofCall = <A, F, R>(store: AnyOptions<A, F, R>, call: AnyOptions<A, F, R>): Freshness<A, F, R> => {
  const given = Object.entries(call).filter(([name, option]) => option !== undefined && name !== "extraTags")
  const own = resolve<A, F, R>({ ...store, ...Object.fromEntries(given) })
  return call.extraTags === undefined ? own : { ...own, ...tagsIn(own, { extraTags: call.extraTags }) }
}

/** The options of a write, whose `ttl` cannot be 0. */
export const ofWrite = <A, F, R>(
  store: AnyOptions<A, F, R>,
  usual: Freshness<A>,
  { extraTags, tags, ttl }: PutOptions<A, "exact", unknown>
): Freshness<A> => {
  const own = tags === undefined && extraTags === undefined ? usual : ofCall(store, { extraTags, tags })
  if (ttl === undefined) return own
  const longest = Ttl.toMillis(ttl)
  return { ...own, lifetimeOf: undefined, longest }
}

/** A lifetime, shortened by a random share. */
export const jittered = (lifetime: number, { jitter }: { readonly jitter: number }): Effect.Effect<number> =>
  jitter === 0 || !Number.isFinite(lifetime)
    ? Effect.succeed(lifetime)
    : Effect.map(Random.next, (random) => Math.max(lifetime * (1 - jitter * random), 1))

/** The state of an entry. */
export type Verdict =
  /** `early`: refresh it before it expires. */
  | { readonly _tag: "Fresh"; readonly entry: StoredEntry; readonly early: boolean }
  | { readonly _tag: "Stale"; readonly entry: StoredEntry }
  | { readonly _tag: "Failure"; readonly entry: StoredEntry }
  | { readonly _tag: "Absence"; readonly entry: StoredEntry }
  | { readonly _tag: "Broken"; readonly error: ParseResult.ParseError }
  /** No usable value; an old one may still be there. */
  | { readonly _tag: "Over"; readonly entry: StoredEntry | undefined }

/**
 * Judges an entry at a time. `random` is from 0 to 1.
 *
 * XFetch: a value is refreshed ahead when `now - took * beta * ln(random)` is past its end. (Vattani, Chierichetti,
 * Lowenstein: Optimal Probabilistic Cache Stampede Prevention, 2015.)
 */
export const judge = (
  found: Found,
  now: number,
  { refreshAhead, staleFor }: Pick<Freshness<never>, "refreshAhead" | "staleFor">,
  random: number
): Verdict => {
  if (Either.isLeft(found.entry)) return { _tag: "Broken", error: found.entry.left }
  const stored = found.entry.right
  // A stamp has made it stale by now, whatever the clock of its writer says.
  const entry = Number.isFinite(found.staleSince)
    ? { ...stored, expiresAt: Math.min(stored.expiresAt, found.staleSince, now) }
    : stored
  if (entry._tag !== "Value") {
    return !found.isEnded && now < entry.expiresAt ? { _tag: entry._tag, entry } : { _tag: "Over", entry: undefined }
  }
  if (found.isEnded) return { _tag: "Over", entry }
  if (now < entry.expiresAt) {
    const ahead = entry.took * refreshAhead * Math.log(Math.max(random, Number.MIN_VALUE))
    return { _tag: "Fresh", entry, early: ahead < 0 && now - ahead >= entry.expiresAt }
  }
  return now < entry.expiresAt + staleFor ? { _tag: "Stale", entry } : { _tag: "Over", entry }
}
