/**
 * The entry formats for a store's option `version`, for processes whose schemas differ. The versions of a value lie
 * side by side under one key, so that a `put` or a `delete` by any process ends them all: with a key for each, other
 * processes would go on reading the value that the write has replaced. Over two deploys, a key may hold:
 *
 *     v1 puts     { ...outer, versions: { v1: A } }
 *     v2 loads    { ...outer, versions: { v1: { ...A, rank: 1 }, v2: B } }
 *     v3 loads    { ...outer, versions: { v1: { ...A, rank: 2 }, v2: { ...B, rank: 1 }, v3: C } }
 *
 * A, B, C and `outer` are entries in the format `exact`, and `rank` orders them by age. `outer` belongs to stores
 * without a version. If those have stored nothing, it is the constant `nothing`, which every release reads as a miss. A
 * put replaces all versions, and a load keeps the others (`OtherVersions.ts`).
 */
import * as Result from "effect/Result"
import type * as SchemaAST from "effect/SchemaAST"
import type { Json } from "../../core/model/Json.ts"
import * as SchemaKey from "../codec/SchemaKey.ts"
import {
  exact,
  type Format,
  holdsWritten,
  isEnvelope,
  membersOf,
  nothing,
  type StoredEntry,
  versionsIn
} from "./EntryFormat.ts"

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

/** The entries under a key, each with the name of its version. That of `outer` is "". */
export const entriesIn = (json: Json) => {
  const { versions: _, ...outer } = membersOf(json)
  return Object.entries<Json>({ ...versionsIn(json), "": outer }).filter(([, entry]) => isEnvelope(entry))
}

/** The newest entry has the rank 0. The order of JSON members cannot tell the age, since servers may reorder them. */
export const rankOf = (entry: Json): number => Number(membersOf(entry).rank ?? 0)

/**
 * The version under a key that may come from a `put`: the oldest without the flag `loaded`. The format does not require
 * that flag, so several may lack it. But a `put` removes all other versions, so any later ones were loaded.
 */
export const writtenVersion = (json: Json) =>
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

export const fixed = (name: string): Format => formatOf(() => name)

/** The format of a store with `version: "auto"`. If it `onlyLoads`, nobody puts, so it never reads other versions. */
export const automatic = (ast: SchemaAST.AST, onlyLoads: boolean): Format =>
  formatOf(() => SchemaKey.version(ast), onlyLoads ? undefined : writtenIn)

/**
 * A cached function's result may depend on the order of its arguments' properties, which the key ignores. Each order is
 * a version, so that a write of the key removes them all.
 */
export const ofOrder = ({ version }: Format, order: string): Format => formatOf(() => `${version?.() ?? ""}${order}`)
