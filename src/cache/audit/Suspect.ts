/** An entry that is being audited, with what the loads of its audit have given so far. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as JsonValue from "../../core/model/JsonValue.js"
import * as ValueCodec from "../codec/ValueCodec.js"
import type { Found, StoredEntry } from "../entry/EntryFormat.js"
import * as KeyContents from "../keys/KeyContents.js"
import * as KeyOrder from "../keys/KeyOrder.js"
import type { Call } from "../lookup/Call.js"
import * as Compare from "./Compare.js"

/** What a load has given for a key. A `"Failure"` is one that the store would cache, and any other is an `"Error"`. */
export interface Content {
  readonly _tag: StoredEntry["_tag"] | "Error"
  readonly json: unknown
}

export interface Suspect {
  readonly key: string
  readonly found: Found
  readonly entry: StoredEntry
  readonly loads: Array<Content>
  /** The entry differs from all loads in these parts. */
  paths: ReadonlyArray<Compare.Path>
}

export const suspectOf = (found: Found, entry: StoredEntry): Suspect => ({
  key: found.key,
  found,
  entry,
  loads: [],
  paths: []
})

type Store<A, E, R> = Pick<Call<A, E, R>, "entries" | "settings">

/** Adds the result of a load, which is undefined for a key that was left out. It says whether the entry still differs. */
export const differsAfter = <A, E, R>(
  store: Store<A, E, R>,
  suspect: Suspect,
  exit: Exit.Exit<A, unknown> | undefined
): Effect.Effect<boolean, never, R> => {
  const differs = Effect.gen(function* () {
    suspect.loads.push(yield* contentOf(store, suspect.key, exit))
    suspect.paths = yield* pathsOf(store, suspect)
    return suspect.paths.length > 0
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
  const error = Cause.failureOption(exit.cause)
  const cached = Option.isSome(error) ? settings.failures?.encode(key, error.value) : undefined
  if (cached === undefined) return Effect.succeed({ _tag: "Error", json: null })
  return Effect.map(cached, (json) =>
    Option.isSome(json) ? { _tag: "Failure", json: JsonValue.copy(json.value) } : { _tag: "Error", json: null }
  )
}

const whole: ReadonlyArray<Compare.Path> = [[]]

/** The parts in which the entry differs from all loads so far. */
const pathsOf = <A, E, R>(
  store: Store<A, E, R>,
  suspect: Suspect
): Effect.Effect<ReadonlyArray<Compare.Path>, unknown, R> => {
  const { entry, loads } = suspect
  const kind = loads[0]?._tag
  if (loads.some(({ _tag }) => _tag !== kind)) return Effect.succeed([])
  // A failure and an absence both say that there is no value.
  if (kind !== entry._tag) return Effect.succeed(kind === "Value" || entry._tag === "Value" ? whole : [])
  const paths = Compare.differences(
    entry.json,
    loads.map(({ json }) => json)
  )
  const mayDiffer = paths.length > 0 || store.settings.audit.equivalence !== undefined
  return kind === "Value" && mayDiffer ? pathsOfDecoded(store, suspect) : Effect.succeed(paths)
}

/** Compares the values that callers get, which may be equal although their JSON is not. */
const pathsOfDecoded = <A, E, R>(
  { entries, settings }: Store<A, E, R>,
  { entry, key, loads }: Suspect
): Effect.Effect<ReadonlyArray<Compare.Path>, unknown, R> =>
  Effect.gen(function* () {
    const { equivalence } = settings.audit
    const cached = yield* entries.decode(entry.json)
    const fresh = yield* Effect.forEach(loads, ({ json }) => entries.decode(json))
    if (equivalence !== undefined && fresh.some((value) => equivalence(cached, value))) return []
    // Encoding the values again drops the members that another program has stored, and that no caller gets.
    const [own, ...others] = yield* Effect.forEach([cached, ...fresh], (value) =>
      Effect.map(entries.encode(key, value), JsonValue.copy)
    )
    // The order of a Set or a Map does not count. In JSON they are lists, which only their lengths tell from others.
    const { sizes } = KeyContents.of(cached)
    const sorted = (json: unknown) => KeyOrder.sorted(json, sizes, () => true)
    const paths = Compare.differences(own, others)
    if (paths.length > 0 && Compare.differences(sorted(own), others.map(sorted)).length > 0) return paths
    // The equivalence may see a difference that the JSON hides, as when encryption changes all of it each time.
    const loadsAgree =
      equivalence !== undefined && fresh.every((one) => fresh.every((other) => equivalence(one, other)))
    return loadsAgree ? whole : []
  })
