/** The entries of one store: how its values are encoded and decoded, and how its entries are read with their tags. */
import * as Effect from "effect/Effect"
import * as Either from "effect/Either"
import * as ParseResult from "effect/ParseResult"
import * as Schema from "effect/Schema"
import type { Backend, CommandError, KeyResult, Miss, Read, ReadOptions } from "../../backend/Backend.js"
import * as Batch from "../../backend/Batch.js"
import * as ReservedKeys from "../../backend/ReservedKeys.js"
import type { Json } from "../../model/Json.js"
import * as Losses from "../../model/Losses.js"
import { shown } from "../../model/shown.js"
import * as Fibers from "../../runtime/Fibers.js"
import type { Settings } from "../options/Settings.js"
import type { Name } from "../stats/StoreStats.js"
import * as SeenVersions from "../tags/SeenVersions.js"
import type { Format, Found } from "./EntryFormat.js"
import * as SafeDecode from "./SafeDecode.js"
import * as SchemaKey from "./SchemaKey.js"

export interface Entries<A, R> {
  readonly name: Name
  readonly format: Format
  /** These are the store's own settings. A call may have others. */
  readonly settings: Settings<A>
  /** Stores whose entries are interchangeable have the same shape, and their callers share flights. */
  readonly shape: () => string
  /** Gives the keys of all versions that can invalidate an entry with these tags, the store's own included. */
  readonly tagKeys: (tags: ReadonlyArray<string>) => ReadonlyArray<string>
  /** Fails if JSON cannot represent the value exactly, with an error that names the key and the path. */
  readonly encode: (key: string, value: A) => Effect.Effect<Json, ParseResult.ParseError, R>
  readonly decode: (json: unknown) => Effect.Effect<A, ParseResult.ParseError, R>
  /** An ordinary read of the store has these options. */
  readonly readOptions: ReadOptions
}

/** `clearKey` is the key of the version that clears the store, if it can be cleared. */
export const make = <A, I, R>(
  schema: Schema.Schema<A, I, R>,
  format: Format,
  settings: Settings<A>,
  clearKey: string | undefined,
  name: Name
): Entries<A, R> => {
  const encode = Schema.encode(schema)
  const ownKeys = clearKey === undefined ? [] : [clearKey]
  let shape: string | undefined
  return {
    name,
    format,
    settings,
    shape: () => {
      shape ??= `${format.isExact}:${format.version}:${SchemaKey.of(schema.ast)}`
      return shape
    },
    tagKeys: (tags) => (tags.length === 0 ? ownKeys : [...tags.map(ReservedKeys.tag), ...ownKeys]),
    encode: (key, value) => {
      const check = (json: I): Effect.Effect<Json, ParseResult.ParseError> => {
        const wrong = Losses.unstorable(json)
        // The compiler has checked that the encoded type is JSON, and `unstorable` that the value is.
        if (wrong === undefined) return Fibers.succeed(json as Json)
        const message = `the value for the key ${shown(key)} cannot be stored: ${wrong.found} at ${Losses.showPath(wrong.path)}`
        return Fibers.fail(ParseResult.parseError(new ParseResult.Type(schema.ast, json, message)))
      }
      const encoded = encode(value)
      const result = Fibers.resultOf(encoded)
      return result?._tag === "Right" ? check(result.right) : Effect.flatMap(SafeDecode.withoutValue(encoded), check)
    },
    decode: SafeDecode.decoder(schema),
    // An entry that the server expires does not contain its expiry, so a near cache has to be told.
    readOptions: format.isExact ? {} : { holdFor: settings.longest }
  }
}

/** Reads the entry of a key, and checks it against its tags. */
export const find = <A, R>(
  backend: Backend,
  entries: Entries<A, R>,
  key: string,
  options = entries.readOptions
): Effect.Effect<Found | Miss, CommandError> =>
  Effect.flatMap(backend.get(key, options), (read) => {
    const found = parse(entries, read)
    return taggedOf(entries, found) === undefined
      ? Effect.succeed(found)
      : Batch.only(checkTags(backend, entries, [Either.right(found)]))
  })

/** {@link find} for many keys, in their order. */
export const findMany = <A, R>(
  backend: Backend,
  entries: Entries<A, R>,
  keys: ReadonlyArray<string>
): Effect.Effect<ReadonlyArray<KeyResult<Found | Miss>>> =>
  Effect.flatMap(backend.getMany(keys, entries.readOptions), (results) =>
    checkTags(
      backend,
      entries,
      results.map((result) => Either.map(result, (read) => parse(entries, read)))
    )
  )

const parse = <A, R>({ format }: Entries<A, R>, read: Read): Found | Miss => {
  if (read._tag === "Miss") return read
  const { origin, value: json } = read
  return { _tag: "Found", json, entry: format.read(json), origin, isInvalidated: false, staleSince: Infinity }
}

/** What the entry has recorded of its tags; undefined if no tag can invalidate it. */
const taggedOf = <A, R>(entries: Entries<A, R>, found: Found | Miss): SeenVersions.Tagged | undefined => {
  if (found._tag === "Miss" || Either.isLeft(found.entry)) return undefined
  const { loadedAt, seen, tags } = found.entry.right
  const tagKeys = entries.tagKeys(tags)
  return tagKeys.length === 0 ? undefined : { loadedAt, seen, tagKeys }
}

const checkTags = <A, R>(
  backend: Backend,
  entries: Entries<A, R>,
  results: ReadonlyArray<KeyResult<Found | Miss>>
): Effect.Effect<ReadonlyArray<KeyResult<Found | Miss>>> => {
  const tagged = results.map((result) => (Either.isRight(result) ? taggedOf(entries, result.right) : undefined))
  const toCheck = tagged.filter((one) => one !== undefined)
  if (toCheck.length === 0) return Effect.succeed(results)
  return Effect.map(SeenVersions.check(backend, toCheck), (checked) => {
    const validities = Batch.zip<SeenVersions.Tagged | undefined, (typeof checked)[number]>(toCheck, checked)
    return results.map((result, at) => {
      const validity = validities.get(tagged[at])
      if (validity === undefined) return result
      return Either.flatMap(result, (found) => Either.map(validity, (validity) => ({ ...found, ...validity })))
    })
  })
}
