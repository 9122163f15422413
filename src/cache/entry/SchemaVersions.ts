/**
 * Implements a store's option `version`, for processes whose schemas differ. The versions of a value lie side by side
 * under one key, so that a `put` or a `delete` by any process ends them all: with a key for each, other processes would
 * go on reading the value that the write has replaced. A **written** version comes from a `put`, not from a load.
 *
 * The JSON under a key is `{ ...outer, versions: { v1: entry, v2: entry } }`. Each entry, and `outer` too, is an
 * **envelope**: a value with its expiry, in the format `exact`. `outer` belongs to stores without a version. If those
 * have stored nothing, it is the constant `nothing`, an expired failure that every release of this package reads as a
 * miss.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type * as SchemaAST from "effect/SchemaAST"
import type { Backend, Entry, KeyResult } from "../../core/backend/Backend.ts"
import * as Batch from "../../core/backend/Batch.ts"
import type { Written } from "../../core/model/Answer.ts"
import type { Json } from "../../core/model/Json.ts"
import { ttlForServer } from "../../core/model/Ttl.ts"
import * as SchemaKey from "../codec/SchemaKey.ts"
import type { Fill } from "../flight/Fill.ts"
import * as ArgumentOrder from "../keys/ArgumentOrder.ts"
import type { Name } from "../stats/StoreStats.ts"
import * as Warnings from "../Warnings.ts"
import {
  exact,
  expiryOf,
  type Format,
  type Found,
  holdsWritten,
  isEnvelope,
  membersOf,
  nothing,
  type StoredEntry,
  versionsIn
} from "./EntryFormat.ts"

/**
 * At most this many other schema versions are kept beside a newly written one. Without a limit, a value that never
 * expires would gain a version with each deploy.
 */
const maxOthers = 2

/**
 * The entry format of a store with a schema version. Whatever else is stored under a key counts as a miss, unless
 * `otherwise` finds an entry in it.
 */
const formatOf = (version: () => string, otherwise?: (json: Json) => StoredEntry | undefined): Format => {
  let name: string | undefined
  const { expiresAt, failure } = nothing
  return {
    ...exact,
    version,
    read: (json) => {
      name ??= version()
      const versions = versionsIn(json)
      if (Object.hasOwn(versions, name)) return exact.read(versions[name] ?? nothing)
      const other = otherwise?.(json)
      return other === undefined ? exact.read(nothing) : Result.succeed(other)
    },
    write: (entry) => ({ failure, expiresAt, versions: { [version()]: exact.write(entry) } })
  }
}

/**
 * Tells the names of `version: "auto"`, 32-bit hashes in base 36, from names that users chose, which are often shorter.
 * One hash in 90,000 has fewer than four characters, and is mistaken for a user's name.
 */
const automaticName = /^[\da-z]{4,7}$/

/**
 * How many versions were stored under a key after this one. The order of JSON members cannot tell that, since servers
 * may reorder them.
 */
const rankOf = (entry: Json): number => Number(membersOf(entry).rank ?? 0)

/**
 * The version under a key that may come from a `put`: the oldest that is not flagged as loaded. A loaded version may
 * lack that flag, so there can be several. But a `put` removes all other versions, so any that were stored later were
 * loaded.
 */
const writtenVersion = (json: Json) =>
  entriesIn(json)
    .filter(([, entry]) => holdsWritten(entry))
    .sort(([, one], [, other]) => rankOf(other) - rankOf(one))[0]

/**
 * The value that was put under another automatic version. No load may be able to bring it back, so the reader takes it
 * if its own schema decodes it without loss.
 */
const writtenIn = (json: Json): StoredEntry | undefined => {
  const written = writtenVersion(json)
  if (written === undefined || !automaticName.test(written[0])) return undefined
  const entry = Result.getOrUndefined(exact.read(written[1]))
  return entry && { ...entry, isOfOtherVersion: true }
}

/** The format of a store whose user has named its version. */
export const fixed = (name: string): Format => formatOf(() => name)

/** The format of a store with `version: "auto"`. If it `onlyLoads`, nobody puts, so it never reads other versions. */
export const automatic = (ast: SchemaAST.AST, onlyLoads: boolean): Format =>
  formatOf(() => SchemaKey.version(ast), onlyLoads ? undefined : writtenIn)

/** The entries under a key, each with its version. That of stores without a version gets the name "". */
const entriesIn = (json: Json) => {
  const { versions: _, ...unnamed } = membersOf(json)
  return Object.entries<Json>({ ...versionsIn(json), "": unnamed }).filter(([, entry]) => isEnvelope(entry))
}

/**
 * A cached function's result may depend on the order of its arguments' properties, which the key ignores. Each order is
 * a version, so that a write of the key removes them all.
 */
export const ofOrder = ({ version }: Format, order: string): Format => formatOf(() => `${version?.() ?? ""}${order}`)

/** The other schema versions in a stored entry that expire later than `after`, the latest first. */
const othersIn = (json: Json, version: string, after: number) =>
  entriesIn(json)
    .filter(([name, entry]) => name !== version && expiryOf(entry) > Math.max(after, nothing.expiresAt))
    .sort(([, one], [, other]) => rankOf(one) - rankOf(other))

/** The other versions that stay beside a new one. A written one is among them, since no load would bring it back. */
const keptOf = (json: Json, others: ReturnType<typeof othersIn>) => {
  const [name] = writtenVersion(json) ?? []
  const written = others.slice(maxOthers).filter(([other]) => other === name)
  return [...others.slice(0, maxOthers - written.length), ...written]
}

/** The entry of a loaded value, with what the lookup before the load has found under its key. */
interface Write {
  readonly key: string
  readonly found?: Found | undefined
  readonly entry: Entry & { readonly value: Json }
}

/**
 * Adds to each new entry the other schema versions that are stored under its key. If the lookup found some, they are
 * read again: the store is conditional on a token (a fence), which only detects writes after it was handed out, so
 * versions from the earlier lookup could bring back a value that was deleted in between.
 */
const withOtherVersions = Effect.fnUntraced(function* (
  backend: Backend,
  store: string,
  version: string,
  writes: ReadonlyArray<Write>,
  staleFor: number
) {
  // A version that expired before this time cannot even be served as stale, and is dropped.
  const oldest = (yield* Clock.currentTimeMillis) - staleFor
  const keys = writes.flatMap(({ found, key }) =>
    othersIn(found?.json ?? null, version, oldest).length > 0 ? key : []
  )
  if (keys.length === 0) return writes
  const read = Batch.zip(keys, yield* backend.getMany(keys, { fresh: true }))
  let dropsOrder = false
  const merged = writes.map((write): Write => {
    const found = read.get(write.key)
    const json = found?._tag === "Success" && found.success._tag === "Hit" ? found.success.value : null
    const others = othersIn(json, version, oldest)
    if (others.length === 0) return write
    // Siblings are the versions of one schema for different orders of a function's arguments: see `ofOrder`.
    dropsOrder ||= others.filter(([name]) => ArgumentOrder.isSibling(name, version)).length > maxOthers
    const ranked = keptOf(json, others).map(
      ([name, entry], at) => [name, { ...membersOf(entry), rank: at + 1 }] as const
    )
    const { "": unnamed = nothing, ...named } = Object.fromEntries(ranked)
    const value = { ...unnamed, versions: { ...named, ...versionsIn(write.entry.value) } }
    return { ...write, entry: { ...write.entry, value, ttl: ttlForServer(expiryOf(value) - oldest) } }
  })
  if (dropsOrder) yield* Warnings.manyOrders(backend.context, store)
  return merged
})

/**
 * Stores loaded values through `fill`, the load's conditional write, and keeps the other schema versions under their
 * keys. If a value is too large together with the other versions, it is stored alone, which costs their processes a
 * miss. But if one of them was written, they stay, and the value is not stored.
 */
export const store = (
  backend: Backend,
  fill: Fill,
  { format: { version }, name }: { readonly format: Format; readonly name: Name },
  writes: ReadonlyArray<Write>,
  staleFor: number
): ReturnType<Fill["store"]> => {
  const put = (writes: ReadonlyArray<Write>) => fill.store(writes.map(({ entry }) => entry))
  const reported = (answers: ReadonlyMap<string, KeyResult<Written>>) => {
    const large = writes.find(({ key }) => isTooLarge(answers.get(key)))
    return large === undefined
      ? Effect.succeed(answers)
      : Effect.as(Warnings.tooLarge(backend.context, name.text, large.key), answers)
  }
  const isAlone = version === undefined || writes.every(({ found }) => found === undefined)
  if (isAlone) return Effect.flatMap(put(writes), reported)
  return Effect.flatMap(withOtherVersions(backend, name.text, version(), writes, staleFor), (merged) =>
    Effect.flatMap(put(merged), (answers) => {
      const crowdedOut = writes.filter((write, at) => {
        const whole = merged[at] ?? write
        return whole !== write && isTooLarge(answers.get(write.key)) && !holdsWritten(whole.entry.value)
      })
      if (crowdedOut.length === 0) return reported(answers)
      return Effect.flatMap(put(crowdedOut), (again) => reported(new Map([...answers, ...again])))
    })
  )
}

const isTooLarge = (answer: KeyResult<Written> | undefined) =>
  answer?._tag === "Success" && answer.success === "TOO_LARGE"
