/** A cached function that declares its rows itself, so that no load can forget to. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { List, Shape } from "../../cache/codec/Shape.js"
import { shapeOf } from "../../cache/codec/shapeOf.js"
import * as KeyEncoding from "../../cache/keys/KeyEncoding.js"
import * as Defaults from "../../cache/options/Defaults.js"
import * as CachedFunction from "../../cache/store/CachedFunction.js"
import * as Stores from "../../cache/store/Store.js"
import * as misuse from "../../core/model/misuse.js"
import { refuseOldSchema } from "../../core/model/oldSchema.js"
import { illegal, shown } from "../../core/model/shown.js"
import { type GhostDB, tag } from "../../GhostDB.js"
import * as DeclaredTable from "./DeclaredTable.js"
import type { Query } from "./QueryOptions.js"

type Args = ReadonlyArray<unknown>

/** The methods that a query uses of its store. */
interface Store<Self> {
  getOrElse<A, E, R>(key: unknown, load: Effect.Effect<A, E, R>): Effect.Effect<A, E, R | Self>
  readonly bound: Effect.Effect<Store<never>, never, Self>
}

/** The options, as untyped code may give them. */
type Given = Readonly<Record<string, unknown>>

const isTuple = (shape: Shape): shape is List => shape._tag === "List" && shape.rest.length === 0

/** The schema of the list of arguments, and their number. Only a tuple without a rest stands for such a list. */
const argumentsOf = (args: unknown) => {
  refuseOldSchema(args)
  if (!Schema.isSchema(args)) throw illegal("args is the Schema of its argument, or a Schema.Tuple of several")
  const shape = shapeOf(args.ast)
  // The type of `Schema.Data` around a tuple is that tuple, so the compiler would let several arguments pass.
  if (shape._tag === "Declared" && shape.parameters.map(shapeOf).some(isTuple))
    throw illegal("args wraps a tuple, and may mean one argument or several: for one, put it into a Schema.Tuple")
  const isList = isTuple(shape)
  const list: unknown = isList ? args : Schema.Tuple(args)
  // The signature of `Outbox.query` lets the schema need no services.
  return { isList, arity: isList ? shape.elements.length : 1, list: list as Schema.Schema<Args, unknown> }
}

/** Makes the function that gives the rows of some arguments, and throws unless there are any. */
const rowsBy = (name: string, reads: unknown) => {
  if (typeof reads !== "function") throw illegal("reads is required, as { reads: (id) => [todos.where({ id })] }")
  return (args: Args): ReadonlyArray<DeclaredTable.Rows> => {
    const all: ReadonlyArray<unknown> = [reads(...args)].flat()
    if (all.length > 0 && all.every(DeclaredTable.isRows)) return all
    throw illegal(
      `Outbox.query of ${shown(name)}: reads returns at least one table.all or table.where({ column: value })`
    )
  }
}

/** Makes the test of an entry's tags. An entry in memory keeps its list of tags, and so is tested once. */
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
  { args, local = false, reads, schema, ...others }: Given
): Query<Args, A, E, R> => {
  if (typeof f !== "function") throw illegal(`it takes a name, a function and its options, not ${shown(f)}`)
  const options = Defaults.ofNamedStore(name, { ...others, key: args })
  const [{ arity, isList, list }, rowsOf] = [argumentsOf(args), rowsBy(name, reads)]
  if (others.prefix === "") throw illegal('each function needs a prefix of its own, as "todos:"')
  if (typeof local !== "boolean") throw illegal(`local is true or false, not ${shown(local)}`)
  if (local && others.lock !== undefined && others.lock !== false)
    throw illegal("lock cannot be combined with local, since each process loads for itself")

  // The key is the list of arguments, or the only one.
  const isCovered = coverageBy((key) => rowsOf(isList ? (key as Args) : [key]))
  // `Stores.make` checks the schema, and leaves the store's type to its caller.
  const store = Stores.make(tag, schema as Schema.Schema<A>, options, true, {
    isCovered,
    isLocal: local
  }) as Store<GhostDB>
  const load = (...args: Args) =>
    Effect.flatMap(DeclaredTable.reads(rowsOf(args)), () =>
      misuse.effect("a cached function returns an effect", f(...args))
    )
  const taking = CachedFunction.takingArguments(load, arity, KeyEncoding.make(list))
  const on = <Self>(store: Store<Self>) => taking((args, result) => store.getOrElse(isList ? args : args[0], result))
  return Object.assign(on(store), { bound: Effect.map(store.bound, on) })
}
