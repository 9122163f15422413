/**
 * `Outbox.query`: a cached function whose option `reads` says which database rows it depends on, so that no load can
 * forget to. The rows become tags of the entry, which a change of them expires.
 */
import * as Effect from "effect/Effect"
import type * as Schema from "effect/Schema"
import * as Defaults from "../../cache/options/Defaults.ts"
import * as Arguments from "../../cache/store/Arguments.ts"
import * as Internals from "../../cache/store/Internals.ts"
import * as Stores from "../../cache/store/Store.ts"
import * as misuse from "../../core/model/misuse.ts"
import { illegal, shown } from "../../core/model/shown.ts"
import { type GhostDB, tag } from "../../GhostDB.ts"
import * as DeclaredTable from "../../tables/declare/DeclaredTable.ts"
import * as QueryRows from "../../tables/declare/QueryRows.ts"
import type { Query } from "./QueryOptions.ts"

type Args = Arguments.Args

interface Store<Self> {
  getOrElse<A, E, R>(key: unknown, load: Effect.Effect<A, E, R>): Effect.Effect<A, E, R | Self>
  readonly bound: Effect.Effect<Store<never>, never, Self>
}

type UntypedOptions = Readonly<Record<string, unknown>>

/**
 * Makes the test of whether an entry's tags cover all rows that `reads` names now, so that each change of those rows
 * would invalidate the entry. An entry that was stored before `reads` named further rows fails it, and is a miss. An
 * entry in memory keeps the same array of tags, and so is tested once.
 */
const coverageBy = (rowsOf: (key: unknown) => ReadonlyArray<DeclaredTable.Rows>) => {
  const covering = new WeakSet<ReadonlyArray<string>>()
  return (tags: ReadonlyArray<string>, key: unknown): boolean => {
    if (covering.has(tags)) return true
    try {
      if (!DeclaredTable.areCovered(rowsOf(key), tags)) return false
    } catch {
      // The load calls `reads` too, and reports the defect.
      return false
    }
    covering.add(tags)
    return true
  }
}

/** Makes a query. Throws if the arguments are invalid. */
export const make = <A, E, R>(
  name: string,
  f: (...args: Args) => Effect.Effect<A, E, R>,
  { args, local = false, reads, schema, ...others }: UntypedOptions
): Query<Args, A, E, R> => {
  if (typeof f !== "function") throw illegal(`it takes a name, a function and its options, not ${shown(f)}`)
  const options = Defaults.ofNamedStore(name, { ...others, key: args })
  const [argsShape, rowsOf] = [Arguments.ofQuery(args), QueryRows.make("Outbox.query", name, reads)]
  if (others.prefix === "") throw illegal('each function needs a prefix of its own, as "todos:"')
  if (typeof local !== "boolean") throw illegal(`local is true or false, not ${shown(local)}`)
  if (local && others.lock !== undefined && others.lock !== false)
    throw illegal("lock cannot be combined with local, since each process loads for itself")

  // The key is the list of arguments, or the only one.
  const isCovered = coverageBy((key) => rowsOf(argsShape.isList ? (key as Args) : [key]))
  // `Stores.make` checks the schema, and leaves the store's type to its caller.
  const store = Stores.make(tag, schema as Schema.Codec<A>, options, {
    // A read fails only as its load does, and a miss gives the same decoded value as a hit.
    isTransparent: true,
    // The user cannot `put`.
    onlyLoads: true,
    query: { isCovered, isLocal: local }
  }) as Store<GhostDB>
  // `DeclaredTable.reads` gives the running load the rows' tags, before the user's function runs.
  const load = (...args: Args) =>
    Effect.flatMap(DeclaredTable.reads(rowsOf(args)), () =>
      misuse.effect("a cached function returns an effect", f(...args))
    )
  // `withKey(use)` is a function with the parameters of `f`, which calls `use` with the key and the load of its call.
  const withKey = Arguments.withKeyAndLoad(load, argsShape, f)
  const cachedIn = <Self>(store: Store<Self>) => {
    // A variant is what a result may depend on although the key does not show it: further arguments, or the order of
    // the arguments' properties.
    const storeOf = Internals.byVariant(store)
    return withKey((key, loadOfCall, variant) => storeOf(variant).getOrElse(key, loadOfCall))
  }
  return Object.assign(cachedIn(store), { bound: Effect.map(store.bound, cachedIn) })
}
