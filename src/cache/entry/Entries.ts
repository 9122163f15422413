/** The entries of a schema: what is made of values, and what is read back, for any number of keys. */

import * as Arr from "effect/Array"
import * as Cause from "effect/Cause"
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as ParseResult from "effect/ParseResult"
import * as Schema from "effect/Schema"
import * as Intent from "../../backend/Intent.js"
import * as ManyKeys from "../../backend/ManyKeys.js"
import * as PerClient from "../../backend/PerClient.js"
import * as ReservedKeys from "../../backend/ReservedKeys.js"
import * as Fence from "../../model/Fence.js"
import type { KeyError, NoMoreServers } from "../../model/GhostDBError.js"
import type { GhostDBService } from "../../model/GhostDBService.js"
import type { Json } from "../../model/Json.js"
import * as JsonCodec from "../../model/JsonCodec.js"
import { shown } from "../../model/shown.js"
import { Ttl } from "../../model/Ttl.js"
import * as Fibers from "../../runtime/Fibers.js"
import type { OnDecodeError } from "../options/StoreOptions.js"
import type { Name } from "../stats/StoreStats.js"
import * as Marks from "../tags/SeenVersions.js"
import * as EntryFormat from "./EntryFormat.js"
import * as Freshness from "./Freshness.js"
import * as SafeDecode from "./SafeDecode.js"
import * as SchemaKey from "./SchemaKey.js"

/** What a node has for a key. */
export type Read = ManyKeys.KeyResult<Option.Option<Json>>

/** The entry of a key, if it has one. */
export type FindResult = Either.Either<Option.Option<EntryFormat.Found>, NoMoreServers | KeyError>

/** Writes and reads the values of one schema. */
export interface Entries<A, R> {
  readonly name: Name
  readonly format: EntryFormat.Format
  /** The store's own options. */
  readonly freshness: Freshness.Freshness<A>
  /** How callers share their work: the same for stores whose entries are interchangeable. */
  readonly shape: () => string
  /** The keys of the stamps that can invalidate an entry with these tags. */
  readonly stampKeys: (tags: ReadonlyArray<string>) => ReadonlyArray<string>
  /** The JSON of a value. Fails if JSON cannot represent it exactly; the error names the key and the path. */
  readonly encode: (key: string, value: A) => Effect.Effect<Json, ParseResult.ParseError, R>
  readonly decode: (json: unknown) => Effect.Effect<A, ParseResult.ParseError, R>
  /** Reads keys; a near cache holds what it finds no longer than the entries live. */
  readonly reading: <B, E>(db: GhostDBService, read: Effect.Effect<B, E>) => Effect.Effect<B, E>
  /** The encoded value of an entry that is fresh, and that no stamp can invalidate; undefined for all others. */
  readonly readFresh: (json: Json, clock: Clock.Clock) => unknown
}

/** With `expiry: "server"`, an entry is only the JSON of its value. */
export const plain: EntryFormat.Format = {
  isExact: false,
  fresh: (json) => json,
  read: (json) => Either.right({ _tag: "Value", json, expiresAt: Infinity, ...Marks.none, tags: [], took: 0 }),
  write: ({ json }) => json,
  ttl: (livesFor) => (Number.isFinite(livesFor) ? Math.max(Math.ceil(livesFor / 1000), 1) : Ttl.forever)
}

/** The entries of a schema. One stamp invalidates all of them, if it has a key. */
export const make = <A, I, R>(
  schema: Schema.Schema<A, I, R>,
  format: EntryFormat.Format,
  freshness: Freshness.Freshness<A>,
  prefixStamp: string | undefined,
  name: Name
): Entries<A, R> => {
  const encode = Schema.encode(schema)
  const { longest } = freshness
  let shape: string | undefined
  return {
    name,
    format,
    freshness,
    shape: () => {
      shape ??= `${format.isExact}:${format.version}:${SchemaKey.of(schema.ast)}`
      return shape
    },
    stampKeys: (tags) => {
      const keys = tags.map(ReservedKeys.tag)
      return prefixStamp === undefined ? keys : [...keys, prefixStamp]
    },
    encode: (key, value) => {
      const check = (json: I): Effect.Effect<Json, ParseResult.ParseError> => {
        const wrong = JsonCodec.unstorable(json)
        // The compiler has checked that the encoded type is JSON, and `unstorable` that the value is.
        if (wrong === undefined) return Fibers.succeed(json as Json)
        const message = `the value for the key ${shown(key)} cannot be stored: ${wrong.found} at ${JsonCodec.showPath(wrong.path)}`
        return Fibers.fail(ParseResult.parseError(new ParseResult.Type(schema.ast, json, message)))
      }
      const encoded = encode(value)
      const result = Fibers.resultOf(encoded)
      return result?._tag === "Right" ? check(result.right) : Effect.flatMap(SafeDecode.withoutValue(encoded), check)
    },
    decode: SafeDecode.decoder(schema),
    // An entry that the server expires does not contain its expiry.
    reading: (db, read) =>
      !format.isExact && Number.isFinite(longest) && PerClient.of(db).isNear
        ? Intent.run({ holdFor: longest }, read)
        : read,
    readFresh: prefixStamp === undefined ? format.fresh : () => undefined
  }
}

/**
 * The value of an effect that decodes; none if the options treat a decoding error, or a decoder that throws, as a miss.
 * With `"fail"`, errors are kept.
 */
export const recoverDecode = <A, R>(
  onDecodeError: OnDecodeError,
  decode: Effect.Effect<A, ParseResult.ParseError, R>
): Effect.Effect<Option.Option<A>, ParseResult.ParseError, R> => {
  const result = Fibers.resultOf(decode)
  if (result !== undefined) {
    if (Either.isRight(result)) return Fibers.succeed(Option.some(result.right))
    return onDecodeError === "fail" ? Fibers.fail(result.left) : none
  }
  return onDecodeError === "fail"
    ? Effect.asSome(decode)
    : Effect.catchAllCause(Effect.asSome(decode), (cause) =>
        Cause.isInterruptedOnly(cause) ? Effect.failCause(cause) : Effect.succeedNone
      )
}

const none = Fibers.succeed(Option.none())

/** An entry that no stamp has invalidated. */
export const entryOf = <A, R>({ format }: Entries<A, R>, json: Json): EntryFormat.Found => ({
  json,
  entry: format.read(json),
  isEnded: false,
  staleSince: Infinity
})

/**
 * The entries that were read. Each stamp that may have invalidated them is read once; if it cannot be, they get its
 * error.
 */
export const examine = <A, R>(
  db: GhostDBService,
  entries: Entries<A, R>,
  read: ReadonlyArray<Read>
): Effect.Effect<ReadonlyArray<FindResult>> => {
  const { format, stampKeys } = entries
  const found = read.map((one) => Either.map(one, (found) => Fence.map(found, (json) => entryOf(entries, json))))
  if (!format.isExact) return Effect.succeed(found)
  const marks = found.flatMap((one, at) => {
    const own = Either.isRight(one) ? Option.getOrUndefined(one.right) : undefined
    if (own?.entry._tag !== "Right") return []
    const { loadedAt, seen, tags } = own.entry.right
    const stamps = stampKeys(tags)
    return stamps.length === 0 ? [] : [{ at, own, loadedAt, seen, stamps }]
  })
  if (marks.length === 0) return Effect.succeed(found)
  return Effect.map(Marks.judge(db, marks), (verdicts) => {
    for (const [{ at, own }, verdict] of Arr.zip(marks, verdicts)) {
      found[at] = Either.map(verdict, (verdict) => Option.some({ ...own, ...verdict }))
    }
    return found
  })
}

/** The entry of a key. */
export const find = <A, R>(
  db: GhostDBService,
  entries: Entries<A, R>,
  key: string
): Effect.Effect<Option.Option<EntryFormat.Found>, NoMoreServers | KeyError> =>
  Effect.flatMap(db.get(key), (json) => ManyKeys.only(examine(db, entries, [Either.right(json)])))

/** What a caller of `getOrElse` does with an entry. */
export interface Decision<A, F> {
  readonly type: "Hit" | "Stale" | "NegativeHit" | "Miss"
  /** The answer. A miss has none, nor has a key that is known to be absent. */
  readonly exit?: Exit.Exit<A, F>
  /** The value that a load replaces: in the background, unless it is a miss. */
  readonly previous?: EntryFormat.StoredEntry | undefined
}

/** Judges an entry and decodes it. `mayBeAbsent`: the caller can do without a value. `random` is from 0 to 1. */
export const decide = <A, F, R>(
  entries: Entries<A, R>,
  freshness: Freshness.Freshness<A, F, R>,
  found: EntryFormat.Found,
  clock: Clock.Clock,
  mayBeAbsent: boolean,
  random: number
): Effect.Effect<Decision<A, F>, ParseResult.ParseError, R> => {
  const { absenceLifetime, failures, onDecodeError } = freshness
  const miss: Decision<A, F> = { type: "Miss" }
  const verdict = Freshness.judge(found, clock.unsafeCurrentTimeMillis(), freshness, random)
  switch (verdict._tag) {
    case "Over":
      return Effect.succeed({ type: "Miss", previous: verdict.entry })
    case "Broken":
      return onDecodeError === "fail" ? Effect.fail(verdict.error) : Effect.succeed(miss)
    case "Absence":
      return Effect.succeed(mayBeAbsent && absenceLifetime > 0 ? { type: "NegativeHit" } : miss)
    case "Failure":
      if (failures === undefined) return Effect.succeed(miss)
      // A cached failure that does not decode is a miss: the effect gives a new one.
      return Effect.map(recoverDecode("miss", failures.decode(verdict.entry.json)), (error) =>
        Option.isNone(error) ? miss : { type: "NegativeHit", exit: Exit.fail(error.value) }
      )
    case "Fresh":
    case "Stale": {
      const type = verdict._tag === "Stale" ? "Stale" : "Hit"
      const previous = verdict._tag === "Stale" || verdict.early ? verdict.entry : undefined
      return Effect.map(recoverDecode(onDecodeError, entries.decode(verdict.entry.json)), (value) =>
        Option.isNone(value) ? miss : { type, exit: Exit.succeed(value.value), previous }
      )
    }
  }
}

export type Errors = NoMoreServers | KeyError | ParseResult.ParseError

/** Only fresh values count. */
const lasting = { refreshAhead: 0, staleFor: 0 }

/** The value of a key; none if there is no value, it has expired, or it is a cached failure. */
export const get = <A, R>(
  db: GhostDBService,
  entries: Entries<A, R>,
  key: string,
  clock: Clock.Clock
): Effect.Effect<Option.Option<A>, Errors, R> =>
  Effect.flatMap(entries.reading(db, db.get(key)), (json) => {
    if (Option.isNone(json)) return Effect.succeed(Fence.missed(json))
    // Most entries need no closer look.
    const fresh = entries.readFresh(json.value, clock)
    return fresh === undefined
      ? ManyKeys.only(valuesOf(db, entries, [Either.right(json)], clock))
      : recoverDecode(entries.freshness.onDecodeError, entries.decode(fresh))
  })

/** {@link get} for many keys, in their order. */
export const getMany = <A, R>(
  db: GhostDBService,
  entries: Entries<A, R>,
  keys: ReadonlyArray<string>,
  clock: Clock.Clock
): Effect.Effect<ReadonlyArray<Either.Either<Option.Option<A>, Errors>>, never, R> =>
  Effect.flatMap(entries.reading(db, ManyKeys.of(db).get(keys)), (read) => valuesOf(db, entries, read, clock))

/**
 * The values of what was read. Reuses the array: JSON that has been decoded can be collected, which saves a sixth of
 * the time.
 */
const valuesOf = <A, R>(
  db: GhostDBService,
  entries: Entries<A, R>,
  read: Array<Read>,
  clock: Clock.Clock
): Effect.Effect<ReadonlyArray<Either.Either<Option.Option<A>, Errors>>, never, R> => {
  const { onDecodeError } = entries.freshness
  const values: Array<unknown> = read
  const unclear: Array<readonly [at: number, read: Read]> = []
  for (const [at, one] of read.entries()) {
    if (Either.isLeft(one)) values[at] = Fibers.fail(one.left)
    else if (Option.isNone(one.right)) values[at] = Fibers.succeed(Fence.missed(one.right))
    else {
      const fresh = entries.readFresh(one.right.value, clock)
      if (fresh === undefined) unclear.push([at, one])
      else values[at] = recoverDecode(onDecodeError, entries.decode(fresh))
    }
  }
  // By then, each element is such an effect.
  const decoded = () => ManyKeys.eithers(values as Array<Effect.Effect<Option.Option<A>, Errors, R>>)
  if (unclear.length === 0) return decoded()
  return Effect.flatMap(
    examine(
      db,
      entries,
      unclear.map(([, read]) => read)
    ),
    (found) => {
      const now = clock.unsafeCurrentTimeMillis()
      const valueOf = (found: EntryFormat.Found): Effect.Effect<Option.Option<A>, Errors, R> => {
        const verdict = Freshness.judge(found, now, lasting, 1)
        if (verdict._tag === "Broken" && onDecodeError === "fail") return Fibers.fail(verdict.error)
        return verdict._tag === "Fresh" ? recoverDecode(onDecodeError, entries.decode(verdict.entry.json)) : none
      }
      for (const [i, one] of found.entries()) {
        const value = Either.map(one, Option.match({ onNone: () => none, onSome: valueOf }))
        values[unclear[i]?.[0] ?? 0] = Either.isLeft(value) ? Fibers.fail(value.left) : value.right
      }
      return decoded()
    }
  )
}

/** When values were loaded, and how long that took, in milliseconds. */
export interface LoadTime {
  /** Undefined for plain values, and for those of a `put`. */
  readonly start: Marks.LoadStart | undefined
  readonly took: number
}

/** A value's JSON, and the entry to write. */
export interface Prepared extends Marks.Marked {
  readonly json: Json
  readonly entry: ManyKeys.Entry & { readonly value: Json }
}

/** A value with its key: in the cluster, and as the user gave it. */
export interface Keyed<A> {
  readonly key: string
  readonly id: unknown
  readonly value: A
}

/** What an entry is made of. Times in milliseconds. */
export interface Content extends Pick<EntryFormat.StoredEntry, "_tag" | "tags" | "took"> {
  readonly json: Json
  readonly lifetime: number
  readonly staleFor: number
}

/** The entry of what is encoded. */
export const wrap = <A, R>(
  { format, stampKeys }: Entries<A, R>,
  key: string,
  { _tag, json, lifetime, staleFor, tags, took }: Content,
  start: Marks.LoadStart | undefined,
  now: number
): Prepared => {
  const stamps = stampKeys(tags)
  const { loadedAt, seen } = start === undefined || stamps.length === 0 ? Marks.none : Marks.of(start, stamps)
  // Untyped code may cache a failure in any store: as plain JSON it would pass for a value.
  const { write } = _tag === "Value" || format.isExact ? format : EntryFormat.exact
  const value = write({ _tag, json, expiresAt: now + lifetime, loadedAt, seen, tags, took })
  return { json, entry: { key, value, ttl: format.ttl(lifetime, staleFor) }, stamps, loadedAt, seen }
}

/**
 * The entries to write, in the order of the values; undefined for a value whose lifetime is 0. If a function of the
 * options throws, that is a defect of its value.
 */
export const prepare = <A, R>(
  db: GhostDBService,
  entries: Entries<A, R>,
  values: ReadonlyArray<Keyed<A>>,
  freshness: Freshness.Freshness<A>,
  time: LoadTime
): Effect.Effect<ReadonlyArray<Exit.Exit<Prepared | undefined, ParseResult.ParseError>>, never, R> =>
  Effect.flatMap(Effect.clock, (clock) => {
    const { fixedTags, lifetimeOf, longest, refreshAhead, staleFor, tagsOf } = freshness
    const took = refreshAhead > 0 ? Math.max(Math.round(time.took), 1) : 0
    type Made = Exit.Exit<(Content & { readonly key: string }) | undefined, ParseResult.ParseError>
    const stamps: Array<string> = []
    const make = ({ id, key, value }: Keyed<A>): Effect.Effect<Made, ParseResult.ParseError, R> => {
      let lifetime: number
      let tags: ReadonlyArray<string>
      try {
        lifetime = lifetimeOf?.(value, id) ?? longest
        if (lifetime === 0) return Fibers.succeed(Exit.succeed(undefined))
        tags = tagsOf?.(value, id) ?? fixedTags
      } catch (defect) {
        return Fibers.succeed(Exit.die(defect))
      }
      stamps.push(...entries.stampKeys(tags))
      const entry = (json: Json, lifetime: number): Made =>
        Exit.succeed({ _tag: "Value", key, json, lifetime, staleFor, tags, took })
      const json = entries.encode(key, value)
      const known = freshness.jitter === 0 ? Fibers.resultOf(json) : undefined
      return known?._tag === "Right"
        ? Fibers.succeed(entry(known.right, lifetime))
        : Effect.zipWith(json, Freshness.jittered(lifetime, freshness), entry)
    }
    const made = ManyKeys.eithers(values.map(make))
    const wrapped = (start: LoadTime["start"]) =>
      Effect.map(made, (all) => {
        const now = clock.unsafeCurrentTimeMillis()
        return all.map((one) =>
          Either.isLeft(one)
            ? Exit.fail(one.left)
            : Exit.map(one.right, (made) => made && wrap(entries, made.key, made, start, now))
        )
      })
    if (stamps.length === 0 || !entries.format.isExact) return wrapped(undefined)
    return Effect.flatMap(time.start === undefined ? Marks.given : Effect.succeed(time.start), (start) =>
      Effect.zipRight(Marks.complete(db, start, stamps), wrapped(start))
    )
  })
