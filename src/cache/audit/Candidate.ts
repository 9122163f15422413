/**
 * A candidate is a cache entry that is being audited: it is compared with several fresh loads, and is outdated if it
 * differs from all of them. This file records each load's result, and finds the differences.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as JsonValue from "../../core/model/JsonValue.ts"
import * as ValueCodec from "../codec/ValueCodec.ts"
import type { Found, StoredEntry } from "../entry/EntryFormat.ts"
import * as KeyContents from "../keys/KeyContents.ts"
import * as KeyOrder from "../keys/KeyOrder.ts"
import type { Call } from "../lookup/Call.ts"
import * as Compare from "./Compare.ts"

/** One key's result of an audit's load. `"Failure"` is an error that the store would cache, and `"Error"` any other. */
export interface Content {
  readonly _tag: StoredEntry["_tag"] | "Error"
  readonly json: unknown
}

export interface Compared {
  readonly key: string
  readonly entry: Content
  readonly loads: Array<Content>
  /** The entry differs from all loads in these parts. */
  paths: ReadonlyArray<Compare.Path>
}

export interface Candidate extends Compared {
  readonly found: Found
  readonly entry: StoredEntry
}

export const candidateOf = (found: Found, entry: StoredEntry): Candidate => ({
  key: found.key,
  found,
  entry,
  loads: [],
  paths: []
})

interface Store<A, E, R> extends Pick<Call<A, E, R>, "entries"> {
  readonly settings: Pick<Call<A, E, R>["settings"], "audit" | "failures">
}

/**
 * Records a load's result in the candidate, and returns whether its entry still differs from all loads. `exit` is
 * undefined if the load left the key out.
 */
export const differsAfter = <A, E, R>(
  store: Store<A, E, R>,
  candidate: Compared,
  exit: Exit.Exit<A, unknown> | undefined
): Effect.Effect<boolean, never, R> => {
  const differs = Effect.gen(function* () {
    candidate.loads.push(yield* contentOf(store, candidate.key, exit))
    candidate.paths = yield* pathsOf(store, candidate)
    return candidate.paths.length > 0
  })
  // A value that cannot be encoded cannot be compared.
  return ValueCodec.orElse(
    () => differs,
    () => Effect.succeed(false)
  )
}

const contentOf = <A, E, R>(
  { entries, settings }: Store<A, E, R>,
  key: string,
  exit: Exit.Exit<A, unknown> | undefined
): Effect.Effect<Content, unknown, R> => {
  if (exit === undefined) return Effect.succeed({ _tag: "Absence", json: null })
  if (Exit.isSuccess(exit))
    return Effect.map(entries.encode(key, exit.value), (json) => ({ _tag: "Value", json: JsonValue.copy(json) }))
  const error = Cause.findErrorOption(exit.cause)
  const cached = Option.isSome(error) ? settings.failures?.encode(key, error.value) : undefined
  if (cached === undefined) return Effect.succeed({ _tag: "Error", json: null })
  return Effect.map(cached, (json) =>
    Option.isSome(json) ? { _tag: "Failure", json: JsonValue.copy(json.value) } : { _tag: "Error", json: null }
  )
}

const wholeValue: ReadonlyArray<Compare.Path> = [[]]

const pathsOf = <A, E, R>(
  store: Store<A, E, R>,
  candidate: Compared
): Effect.Effect<ReadonlyArray<Compare.Path>, unknown, R> => {
  const { entry, loads } = candidate
  const kind = loads[0]?._tag
  if (loads.some(({ _tag }) => _tag !== kind)) return Effect.succeed([])
  // Different kinds of result count only if one is a value, since a failure and an absence both mean "no value".
  if (kind !== entry._tag) return Effect.succeed(kind === "Value" || entry._tag === "Value" ? wholeValue : [])
  const paths = Compare.differences(
    entry.json,
    loads.map(({ json }) => json)
  )
  const mayDiffer = paths.length > 0 || store.settings.audit.equivalence !== undefined
  return kind === "Value" && mayDiffer ? pathsOfDecoded(store, candidate) : Effect.succeed(paths)
}

/** Like `pathsOf`, but compares the decoded values that callers get, which may be equal although their JSON is not. */
const pathsOfDecoded = Effect.fnUntraced(function* <A, E, R>(
  { entries, settings }: Store<A, E, R>,
  { entry, key, loads }: Compared
): Effect.fn.Return<ReadonlyArray<Compare.Path>, unknown, R> {
  const { equivalence } = settings.audit
  const cached = yield* entries.decode(entry.json)
  const fresh = yield* Effect.forEach(loads, ({ json }) => entries.decode(json))
  if (equivalence !== undefined && fresh.some((value) => equivalence(cached, value))) return []
  // Encoding the values again drops the members that another program has stored, and that no caller gets.
  const [own, ...others] = yield* Effect.forEach([cached, ...fresh], (value) =>
    Effect.map(entries.encode(key, value), JsonValue.copy)
  )
  // The order within a Set or a Map is ignored. In JSON they are plain lists, so every list that has the size of one
  // of the value's Sets or Maps is sorted.
  const { sizes } = KeyContents.of(cached)
  const sorted = (json: unknown) => KeyOrder.sorted(json, sizes, () => true)
  const paths = Compare.differences(own, others)
  if (paths.length > 0 && Compare.differences(sorted(own), others.map(sorted)).length > 0) return paths
  // The JSON shows no difference, but it can hide one, as when encryption gives different JSON for every load. If the
  // user's `equivalence` finds the fresh values equal to each other, and none equal to the cached value (checked
  // above), the whole entry is reported.
  const loadsAgree = equivalence !== undefined && fresh.every((one) => fresh.every((other) => equivalence(one, other)))
  return loadsAgree ? wholeValue : []
})
