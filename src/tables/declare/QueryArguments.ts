/** The parameters of a cached query, as its option `args` describes them. */

/**
 * The parameters of a query whose option `args` has the type `K`: the elements of a tuple, or else one argument.
 *
 * @category types
 * @since 0.10.0
 */
export type QueryArguments<K> = Uninferred<ListOf<K>>

/** Keeps the function's parameters from deciding `K`. With `NoInfer`, error messages would not show them one by one. */
type Uninferred<P> = P extends infer List extends ReadonlyArray<unknown> ? List : never

type ListOf<K, Whole = K> = [K] extends [ReadonlyArray<unknown>]
  ? number extends K["length"]
    ? readonly [K]
    : // A union of tuples is one argument too.
      (K extends unknown ? ([Whole] extends [K] ? never : K) : never) extends never
      ? K
      : readonly [K]
  : readonly [K]
