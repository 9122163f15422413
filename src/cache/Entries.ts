/** The entries of a schema: how they are written and read, for any number of keys. */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as ParseResult from "effect/ParseResult"
import * as Schema from "effect/Schema"
import * as Fence from "../model/Fence.js"
import type { KeyError, NoMoreServers } from "../model/GhostDBError.js"
import type { DeleteResult, GhostDBService, StoreResult } from "../model/GhostDBService.js"
import type { Json } from "../model/Json.js"
import { shown } from "../model/shown.js"
import { Ttl } from "../model/Ttl.js"
import * as Fibers from "../runtime/Fibers.js"
import type { Variant } from "./Calls.js"
import type { Door } from "./Door.js"
import * as EntryFormat from "./EntryFormat.js"
import * as ExactJson from "./ExactJson.js"
import * as Freshness from "./Freshness.js"
import * as Intent from "./Intent.js"
import * as ManyKeys from "./ManyKeys.js"
import * as PerClient from "./PerClient.js"
import * as ReservedKeys from "./ReservedKeys.js"
import * as SafeDecode from "./SafeDecode.js"
import * as SchemaKey from "./SchemaKey.js"
import * as Stamps from "./Stamps.js"
import type { OnDecodeError } from "./StoreOptions.js"

/** What a node has for a key. */
export type Read = ManyKeys.KeyResult<Option.Option<Json>>

/** The entry of a key, if it has one. */
export type FindResult = Either.Either<Option.Option<EntryFormat.Found>, NoMoreServers | KeyError>

/** Writes and reads the values of one schema. */
export interface Entries<A, R> {
  readonly format: EntryFormat.Format
  /** The store's own options. */
  readonly freshness: Freshness.Freshness<A>
  /** How callers share their work: the same for stores whose entries are interchangeable. */
  readonly variantFor: (door: Door) => Variant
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

/** The entries of a schema. One stamp invalidates all of them, if it has a key. */
export const make = <A, I, R>(
  schema: Schema.Schema<A, I, R>,
  format: EntryFormat.Format,
  freshness: Freshness.Freshness<A>,
  prefixStamp: string | undefined
): Entries<A, R> => {
  const encode = Schema.encode(schema)
  const { longest } = freshness
  let shape: string | undefined
  return {
    format,
    freshness,
    variantFor: (door) => {
      shape ??= `${format.name}:${SchemaKey.of(schema.ast)}`
      return { door, shape }
    },
    stampKeys: (tags) => {
      const keys = tags.map(ReservedKeys.tag)
      return prefixStamp === undefined ? keys : [...keys, prefixStamp]
    },
    encode: (key, value) => {
      const check = (json: I): Effect.Effect<Json, ParseResult.ParseError> => {
        const wrong = ExactJson.unstorable(json)
        // The compiler has checked that the encoded type is JSON, and `unstorable` that the value is.
        if (wrong === undefined) return Fibers.succeed(json as Json)
        const message = `the value for the key ${shown(key)} cannot be stored: ${wrong.found} at ${ExactJson.showPath(wrong.path)}`
        return Fibers.fail(ParseResult.parseError(new ParseResult.Type(schema.ast, json, message)))
      }
      const encoded = SafeDecode.withoutValue(encode(value))
      const result = Fibers.resultOf(encoded)
      if (result === undefined) return Effect.flatMap(encoded, check)
      return Either.isRight(result) ? check(result.right) : Fibers.fail(result.left)
    },
    decode: SafeDecode.decoder(schema),
    // An entry that the server expires does not contain its expiry.
    reading: (db, read) =>
      format.name === "server" && Number.isFinite(longest) && PerClient.of(db).isNear
        ? Intent.run({ holdFor: longest }, read)
        : read,
    readFresh: (json, clock) => {
      // What the server expires is nothing but the value.
      if (format.name === "server") return json
      return prefixStamp === undefined ? EntryFormat.freshValue(json, clock) : undefined
    }
  }
}

/**
 * The value of an effect that decodes; none if the options treat a decoding error, or a decoder that throws, as a miss. With
 * `"fail"`, errors are kept.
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
  isEnded: false
})

/** The entries that were read. Each stamp that may have invalidated them is read once; if it cannot be, they get its error. */
export const examine = <A, R>(
  db: GhostDBService,
  entries: Entries<A, R>,
  read: ReadonlyArray<Read>
): Effect.Effect<ReadonlyArray<FindResult>> => {
  const { format, stampKeys } = entries
  const found = read.map((one) => Either.map(one, (found) => Fence.map(found, (json) => entryOf(entries, json))))
  if (format.name === "server") return Effect.succeed(found)
  const stampsOf = (one: FindResult): ReadonlyArray<string> =>
    Either.isRight(one) && Option.isSome(one.right) && Either.isRight(one.right.value.entry)
      ? stampKeys(one.right.value.entry.right.tags)
      : []
  const wanted = new Set(found.flatMap(stampsOf))
  if (wanted.size === 0) return Effect.succeed(found)
  return Effect.map(Stamps.readKeptMany(db, [...wanted]), (stamps) =>
    found.map((one) => {
      const keys = stampsOf(one)
      if (keys.length === 0) return one
      const own = Either.all(keys.map((key) => stamps.get(key) ?? Either.right(Option.none())))
      return Either.flatMap(own, (own) =>
        Either.map(
          one,
          Option.map((found) => {
            const loadedAt = Either.match(found.entry, {
              onLeft: () => Number.POSITIVE_INFINITY,
              onRight: ({ loadedAt }) => loadedAt
            })
            return { ...found, isEnded: own.some((stamp) => Stamps.hasEnded(stamp, loadedAt)) }
          })
        )
      )
    })
  )
}

/** The entry of a key. */
export const find = <A, R>(
  db: GhostDBService,
  entries: Entries<A, R>,
  key: string
): Effect.Effect<Option.Option<EntryFormat.Found>, NoMoreServers | KeyError> =>
  Effect.flatMap(db.get(key), (json) => ManyKeys.only(examine(db, entries, [Either.right(json)])))

type Errors = NoMoreServers | KeyError | ParseResult.ParseError

/** Only fresh values count. */
const lasting = { failureLifetime: 0, refreshAhead: 0, staleFor: 0 }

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

/** The values of what was read. Reuses the array: JSON that has been decoded can be collected, which saves a sixth of the time. */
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

/** When values were loaded, and how long that took, in milliseconds; 0 if it does not matter. */
export interface LoadTime {
  readonly start: Stamps.LoadStart
  readonly took: number
}

/** A value's JSON, and the entry to write. */
export interface Prepared {
  readonly json: Json
  readonly entry: ManyKeys.Entry
  /** The keys of the stamps that can invalidate the entry, and the time that they are compared with. */
  readonly stamps: ReadonlyArray<string>
  readonly loadedAt: number
}

/**
 * The entries to write, in the order of the values; undefined for a value whose lifetime is 0. If a function of the options
 * throws, that is a defect of its value.
 */
export const prepare = <A, R>(
  db: GhostDBService,
  entries: Entries<A, R>,
  values: ReadonlyArray<readonly [key: string, value: A]>,
  freshness: Freshness.Freshness<A>,
  { start, took }: LoadTime
): Effect.Effect<ReadonlyArray<Exit.Exit<Prepared | undefined, ParseResult.ParseError>>, never, R> =>
  Effect.flatMap(Effect.clock, (clock) => {
    const plans = values.map(([key, value]) =>
      Either.try({
        try: () => {
          const lifetime = freshness.lifetimeOf(value)
          return lifetime === 0 ? undefined : { key, value, lifetime, tags: freshness.tagsOf(value) }
        },
        catch: (defect) => defect
      })
    )
    const lifetimeOf = (plan: (typeof plans)[number]) => (Either.isRight(plan) ? (plan.right?.lifetime ?? 0) : 0)
    const encoding = plans.map((plan) =>
      Either.isRight(plan) && plan.right !== undefined
        ? entries.encode(plan.right.key, plan.right.value)
        : Fibers.succeed(null)
    )
    return Effect.flatMap(ManyKeys.eithers(encoding), (encoded) => {
      const now = clock.unsafeCurrentTimeMillis()
      const toExit = (plan: (typeof plans)[number], at: number, lifetime: number) => {
        if (Either.isLeft(plan)) return Exit.die(plan.left)
        if (plan.right === undefined) return Exit.succeed(undefined)
        const json = encoded[at] ?? Either.right(null)
        if (Either.isLeft(json)) return Exit.fail(json.left)
        const { key, tags } = plan.right
        const stamps = entries.stampKeys(tags)
        const loadedAt = Stamps.loadedAt(db, start, stamps)
        const entry = { _tag: "Value", json: json.right, expiresAt: now + lifetime, loadedAt, tags, took } as const
        const ttl = entries.format.ttl(lifetime, freshness.staleFor)
        return Exit.succeed({
          json: json.right,
          entry: { key, value: entries.format.write(entry), ttl },
          stamps,
          loadedAt
        })
      }
      return freshness.jitter === 0
        ? Effect.succeed(plans.map((plan, at) => toExit(plan, at, lifetimeOf(plan))))
        : Effect.forEach(plans, (plan, at) =>
            Effect.map(Freshness.jittered(lifetimeOf(plan), freshness), (lifetime) => toExit(plan, at, lifetime))
          )
    })
  })

const write = <A, R>(
  db: GhostDBService,
  commands: ManyKeys.ManyKeys,
  command: "put" | "add",
  entries: Entries<A, R>,
  values: ReadonlyArray<readonly [key: string, value: A]>,
  ttl: Ttl | undefined
): Effect.Effect<Array<Either.Either<StoreResult, Errors>>, never, R> =>
  Effect.flatMap(Stamps.begin(db), (start) => {
    const lifetime = ttl === undefined ? undefined : Ttl.toMillis(ttl)
    const freshness = lifetime === undefined ? entries.freshness : { ...entries.freshness, lifetimeOf: () => lifetime }
    return Effect.flatMap(prepare(db, entries, values, freshness, { start, took: 0 }), (prepared) => {
      const results: Array<Either.Either<StoreResult, Errors>> = []
      const writes: Array<ManyKeys.Entry> = []
      const places: Array<number> = []
      for (const [at, exit] of prepared.entries()) {
        if (Exit.isFailure(exit)) {
          const error = Cause.failureOrCause(exit.cause)
          if (Either.isRight(error)) return Effect.failCause(error.right)
          results.push(Either.left(error.left))
        } else {
          results.push(Either.right("NOT_STORED"))
          if (exit.value === undefined) continue
          writes.push(exit.value.entry)
          places.push(at)
        }
      }
      const written = reporting(
        db,
        writes.map(({ key }) => key),
        commands[command](writes)
      )
      return Effect.map(written, (answers) => {
        for (const [i, answer] of answers.entries()) results[places[i] ?? 0] = answer
        return results
      })
    })
  })

/** Stores values with the store's options; a `ttl` overrides the store's. The results are in the order of the values. */
export const put = <A, R>(
  db: GhostDBService,
  commands: ManyKeys.ManyKeys,
  entries: Entries<A, R>,
  values: ReadonlyArray<readonly [key: string, value: A]>,
  ttl: Ttl | undefined
): Effect.Effect<ReadonlyArray<Either.Either<StoreResult, Errors>>, never, R> =>
  write(db, commands, "put", entries, values, ttl)

/** {@link put} for keys without an entry. One that has expired or was invalidated, and a cached failure, is replaced. */
export const add = <A, R>(
  db: GhostDBService,
  commands: ManyKeys.ManyKeys,
  entries: Entries<A, R>,
  values: ReadonlyArray<readonly [key: string, value: A]>,
  ttl: Ttl | undefined
): Effect.Effect<ReadonlyArray<Either.Either<StoreResult, Errors>>, never, R> =>
  Effect.gen(function* () {
    const results = yield* write(db, commands, "add", entries, values, ttl)
    if (entries.format.name === "server") return results
    const refused = values.flatMap(([key, value], at) => {
      const result = results[at]
      return result?._tag === "Right" && result.right === "NOT_STORED" ? [{ at, key, value }] : []
    })
    if (refused.length === 0) return results
    const found = yield* examine(db, entries, yield* commands.get(refused.map(({ key }) => key)))
    const now = yield* Clock.currentTimeMillis
    const over = refused.filter(({ at }, i) => {
      const one = found[i]
      if (one?._tag === "Left") results[at] = Either.left(one.left)
      return one?._tag === "Right" && Option.exists(one.right, (found) => isOver(found, now))
    })
    const removed = yield* remove(
      db,
      commands,
      over.map(({ key }) => key)
    )
    const free = over.filter(({ at }, i) => {
      const one = removed[i]
      if (one?._tag === "Left") results[at] = Either.left(one.left)
      return one?._tag === "Right"
    })
    const added = yield* write(
      db,
      commands,
      "add",
      entries,
      free.map(({ key, value }) => [key, value]),
      ttl
    )
    for (const [i, { at }] of free.entries()) results[at] = added[i] ?? Either.right("NOT_STORED")
    return results
  })

/** Whether an entry counts as absent although the server still has it. */
const isOver = ({ entry, isEnded }: EntryFormat.Found, now: number): boolean =>
  Either.isRight(entry) && (isEnded || entry.right._tag === "Failure" || entry.right.expiresAt <= now)

/** Removes keys. The results are in their order. */
export const remove = (
  db: GhostDBService,
  commands: ManyKeys.ManyKeys,
  keys: ReadonlyArray<string>
): Effect.Effect<ReadonlyArray<ManyKeys.KeyResult<DeleteResult>>> => reporting(db, keys, commands.delete(keys))

/** Reports writes of the user's, unless the client itself reports its writes. */
const reporting = <A, E, R>(
  db: GhostDBService,
  keys: ReadonlyArray<string>,
  write: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> => {
  const { shared } = PerClient.of(db)
  return shared.scope === undefined ? Effect.suspend(() => PerClient.writing(shared, keys, () => write)) : write
}
