/**
 * The proxy of the function `sql` of postgres.js, which makes queries of tagged templates. It hooks each query, so that
 * the cache sees its statement. The driver hides a query's text, so the proxy keeps the parts that it was written from,
 * its `Source`. `isRawSql` says that its text needs no placeholders added.
 */
import * as Facade from "./Facade.ts"
import * as Internals from "./PostgresJsInternals.ts"
import * as Query from "./PostgresJsQuery.ts"
import * as Source from "./PostgresJsSource.ts"

type QueryFactory = (...parts: Array<unknown>) => object

export interface Sql extends QueryFactory {
  readonly unsafe: QueryFactory
  readonly file: QueryFactory
  /** Only version 4 of postgres.js has these two. */
  readonly batch: QueryFactory
  readonly identifier: QueryFactory
}

export const isTemplate = (value: unknown): value is ReadonlyArray<string> => Array.isArray(value) && "raw" in value

const isObject = (value: unknown): value is object => typeof value === "object" && value !== null

/** Whether the argument of `sql(row)` or `sql(rows)` contains a query as a fragment. */
const hasFragment = (rows: unknown): boolean =>
  [rows]
    .flat()
    .some(
      (row) =>
        isObject(row) && !ArrayBuffer.isView(row) && [row, ...Object.values(row)].some((one) => one instanceof Promise)
    )

/** The parts of a helper such as `sql(name)`, if its text matters to the query that it is put into. */
const sourceOfHelper = (first: unknown, values: ReadonlyArray<unknown>): Source.Source | undefined => {
  if (hasFragment(first)) return { strings: undefined, values, isRawSql: true }
  // The values of a list are parameters, as in `in ${sql(ids)}`.
  if (Array.isArray(first) && !first.some(isObject)) return { strings: ["(null)"], values: first, isRawSql: true }
  // The text of `sql(name)` may name a function that writes.
  return typeof first === "string" && values.length === 0 ? { strings: [first], values, isRawSql: true } : undefined
}

/**
 * Wraps a client, a reserved connection or a transaction in a proxy whose queries go through the sender in `route`.
 * `more` has further members to replace, such as `begin` or `release`. `guard` gets each query first.
 */
export const hook = <A extends Sql>(
  sql: A,
  route: Query.Route,
  more: Facade.Members,
  guard?: (query: object) => object
): A => {
  const follow = (query: object, source: Source.Source) => Query.hookQuery(guard?.(query) ?? query, source, route)
  const hookUnsafe =
    (name: "unsafe" | "file") =>
    (first: unknown, ...rest: Array<unknown>) => {
      const strings = name === "unsafe" && typeof first === "string" ? [first] : undefined
      const source = { strings, values: Array.isArray(rest[0]) ? rest[0] : [], isRawSql: true }
      return follow(sql[name](first, ...rest), source)
    }
  const batch = (queries: Array<unknown>) => follow(sql.batch(queries), Source.ofBatch(queries))
  const identifier = (...names: Array<unknown>) =>
    Source.remember(sql.identifier(...names), { strings: [names.join(".")], values: [], isRawSql: true })
  const trap = (_: A, __: unknown, parts: Array<unknown>) => {
    const [made, first, values] = [sql(...parts), parts[0], parts.slice(1)]
    if (isTemplate(first)) {
      // Keeps the user's line in the stack of a query's error, from which the proxy's own frame would push it out.
      Internals.recordOrigin(made, first, trap)
      return follow(made, { strings: first, values, isRawSql: false })
    }
    const source = sourceOfHelper(first, values)
    return source === undefined ? made : Source.remember(made, source)
  }
  return Facade.make(sql, { unsafe: hookUnsafe("unsafe"), file: hookUnsafe("file"), batch, identifier, ...more }, trap)
}

/** Copies the methods `cancel` and `signal` of postgres.js 4 from `original` to the `promise` that wraps it. */
export const cancellable = <A>(promise: Promise<A>, original: object): Promise<A> => {
  const { cancel, signal } = Object(original)
  if (cancel === undefined) return promise
  const withSignal = (given: unknown) => {
    signal(given)
    return promise
  }
  return Object.assign(promise, { cancel, signal: withSignal })
}
