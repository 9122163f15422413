/** Makes the entries for what a load gave: its values, the absence of values, or its failure. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import type { ParseError } from "effect/ParseResult"
import * as Batch from "../../backend/Batch.js"
import * as Outage from "../../backend/Outage.js"
import * as Prepare from "../entry/Prepare.js"
import type { Loading, Lookup } from "./Lookup.js"

/** A run of the source that has ended. */
export interface Loaded<A, E> extends Prepare.LoadRecord {
  readonly keys: ReadonlyArray<Loading>
  readonly exit: Exit.Exit<ReadonlyMap<string, A>, E>
}

/** A key with its entry. */
export interface Write extends Pick<Loading, "key" | "found">, Prepare.Prepared {}

export interface LoadedEntries {
  readonly writes: ReadonlyMap<string, Write>
  /** These keys have a value that the schema cannot encode, which is a defect for their callers. */
  readonly unencodable: ReadonlyMap<string, ParseError>
}

export const prepare = <A, E, R>(
  lookup: Lookup<A, E, R>,
  load: Loaded<A, E>
): Effect.Effect<LoadedEntries, never, R> =>
  Exit.isSuccess(load.exit)
    ? ofValues(lookup, load, load.exit.value)
    : Effect.map(ofFailure(lookup, load, load.exit.cause), (writes) => ({
        writes: byKey(writes),
        unencodable: new Map()
      }))

const writeOf = ({ found, key }: Loading, { entry, json, loadedAt, seen, tagKeys }: Prepare.Prepared): Write => ({
  key,
  found,
  entry,
  json,
  loadedAt,
  seen,
  tagKeys
})

const byKey = (writes: ReadonlyArray<Write>) => new Map(writes.map((write) => [write.key, write]))

const ofValues = Effect.fnUntraced(function* <A, E, R>(
  lookup: Lookup<A, E, R>,
  load: Loaded<A, E>,
  values: ReadonlyMap<string, A>
) {
  const { backend, entries, settings, source } = lookup
  const present = load.keys.filter(({ key }) => values.has(key))
  // The map has these keys, so their values have the type `A`.
  const keyed = present.map(({ key }) => ({ key, id: source.idOf(key), value: values.get(key) as A }))
  const writes: Array<Write> = []
  const unencodable = new Map<string, ParseError>()
  for (const [one, exit] of Batch.zip(present, yield* Prepare.values(entries, keyed, settings, load))) {
    if (Exit.isSuccess(exit)) {
      if (exit.value !== undefined) writes.push(writeOf(one, exit.value))
      continue
    }
    const error = Cause.failureOption(exit.cause)
    if (Option.isSome(error)) unencodable.set(one.key, error.value)
    else yield* Outage.recordNotStored(backend.context, one.key, exit.cause)
  }
  const isAbsent = ({ key }: Loading) => !values.has(key) && source.isDoubtful?.(key) !== true
  const absent = settings.absenceLifetime === 0 ? [] : load.keys.filter(isAbsent)
  const absence = { _tag: "Absence", json: null, lifetime: settings.absenceLifetime } as const
  if (absent.length > 0)
    for (const write of yield* withoutValues(lookup, { ...load, keys: absent }, absence)) writes.push(write)
  return { writes: byKey(writes), unencodable }
})

/** A failure is cached only if the settings say so, and never in place of a value that may still be served. */
const ofFailure = <A, E, R>(
  lookup: Lookup<A, E, R>,
  load: Loaded<A, E>,
  cause: Cause.Cause<E>
): Effect.Effect<ReadonlyArray<Write>, never, R> => {
  const { backend, settings, source } = lookup
  const { failures } = settings
  const [error, [first]] = [Cause.failureOption(cause), load.keys]
  if (failures === undefined || Option.isNone(error) || first === undefined) return Effect.succeed([])
  if (first.isServed === true || !source.isOwnFailure) return Effect.succeed([])
  return Effect.suspend(() => failures.encode(error.value)).pipe(
    Effect.flatMap((json) =>
      Option.isNone(json)
        ? Effect.succeed([])
        : withoutValues(lookup, load, { _tag: "Failure", json: json.value, lifetime: failures.lifetime })
    ),
    Effect.catchAllCause((cause) =>
      Cause.isInterruptedOnly(cause)
        ? Effect.interrupt
        : Effect.as(Outage.recordNotStored(backend.context, first.key, cause), [])
    )
  )
}

/** Keys without a value get only the tags that do not depend on one. */
const withoutValues = <A, E, R>(
  { entries, settings }: Lookup<A, E, R>,
  { dependencies, keys }: Loaded<A, E>,
  content: Pick<Prepare.Content, "_tag" | "json" | "lifetime">
): Effect.Effect<ReadonlyArray<Write>> => {
  const contents = keys.map(({ key }) => ({ ...content, key, tags: settings.fixedTags, staleFor: 0, took: 0 }))
  return Effect.map(Prepare.wrap(entries, contents, dependencies), (prepared) =>
    [...Batch.zip(keys, contents)].flatMap(([one, content]) => {
      const entry = prepared.get(content)
      return entry === undefined ? [] : writeOf(one, entry)
    })
  )
}
