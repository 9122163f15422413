/** Makes the entries for what a load gave: its values, the absence of values, or its failure. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Batch from "../../backend/Batch.js"
import * as Outage from "../../backend/Outage.js"
import * as Prepare from "../entry/Prepare.js"
import * as KeyTags from "../tags/KeyTags.js"
import type { Loading, Lookup } from "./Lookup.js"

/** A run of the source that has ended. */
export interface Loaded<A, E> extends Prepare.LoadRecord {
  readonly keys: ReadonlyArray<Loading>
  readonly exit: Exit.Exit<ReadonlyMap<string, A>, E>
}

/** A key with its entry. */
export interface Write extends Pick<Loading, "key" | "found">, Prepare.Prepared {}

/** The entries by their keys. A value that cannot be stored has none. */
export type Writes = ReadonlyMap<string, Write>

export const prepare = <A, E, R>(lookup: Lookup<A, E, R>, load: Loaded<A, E>): Effect.Effect<Writes, never, R> =>
  Exit.isSuccess(load.exit)
    ? ofValues(lookup, load, load.exit.value)
    : Effect.map(ofFailure(lookup, load, load.exit.cause), byKey)

const writeOf = (
  { found, key }: Loading,
  { entry, expiresAt, json, loadedAt, seen, tagKeys }: Prepare.Prepared
): Write => ({
  key,
  found,
  entry,
  expiresAt,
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
  const { entries, settings, source } = lookup
  const present = load.keys.filter(({ key }) => values.has(key))
  // The map has these keys, so their values have the type `A`.
  const keyed = present.map(({ key }) => ({ key, id: source.idOf(key), value: values.get(key) as A }))
  const writes: Array<Write> = []
  for (const [one, prepared] of Batch.zip(present, yield* Prepare.loaded(entries, keyed, settings, load))) {
    if (prepared !== undefined) writes.push(writeOf(one, prepared))
  }
  const isAbsent = ({ key }: Loading) => !values.has(key) && source.isDoubtful?.(key) !== true
  const absent = settings.absenceLifetime === 0 ? [] : load.keys.filter(isAbsent)
  const absence = { _tag: "Absence", json: null, lifetime: settings.absenceLifetime } as const
  if (absent.length > 0)
    for (const write of yield* withoutValues(lookup, { ...load, keys: absent }, absence)) writes.push(write)
  return byKey(writes)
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
  return Effect.suspend(() => failures.encode(first.key, error.value)).pipe(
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

/** Entries without a value get the tags of their keys. */
const withoutValues = <A, E, R>(
  { entries, settings, source }: Lookup<A, E, R>,
  { dependencies, keys }: Loaded<A, E>,
  content: Pick<Prepare.Content, "_tag" | "json" | "lifetime">
): Effect.Effect<ReadonlyArray<Write>> => {
  const tagsOf = (key: string) => KeyTags.of(settings, source.idOf(key)).tags
  const contents = keys.map(({ key }) => ({ ...content, key, tags: tagsOf(key), staleFor: 0, took: 0 }))
  return Effect.map(Prepare.wrap(entries, contents, dependencies), (prepared) =>
    [...Batch.zip(keys, contents)].flatMap(([one, content]) => {
      const entry = prepared.get(content)
      return entry === undefined ? [] : writeOf(one, entry)
    })
  )
}
