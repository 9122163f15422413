/**
 * The rules of `Outbox.rule`, which say which cache keys and tags a changed row invalidates. This module checks them,
 * and decodes the rows in the change records that their triggers write.
 */

import * as Predicate from "effect/Predicate"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type * as Types from "effect/Types"
import * as Owners from "../../cache/context/Owners.ts"
import * as Border from "../../cache/store/Border.ts"
import * as Internals from "../../cache/store/Internals.ts"
import { unknownOptions } from "../../core/model/GhostDBConfig.ts"
import { refuseOldSchema } from "../../core/model/oldSchema.ts"
import { illegal, shown } from "../../core/model/shown.ts"
import * as Redaction from "../../core/telemetry/Redaction.ts"
import { checkName, checkRuleName, type Entries, type Rule } from "../../tables/declare/Rule.ts"

/**
 * The columns that a rule needs, each with a schema that decodes its text: `Schema.String`, `Schema.NumberFromString`,
 * or `Schema.NullOr` of one for a column that may be null.
 *
 * @category models
 * @since 0.2.0
 */
export type Columns = Readonly<Record<string, { readonly Type: unknown; readonly Encoded: string | null }>>

/**
 * The decoded columns of a row, before or after its change.
 *
 * @category models
 * @since 0.2.0
 */
export type Row<C extends Columns> = { readonly [Name in keyof C]: C[Name]["Type"] }

/**
 * A store with keys of the type `K`, or a cached function with the arguments `K`. Its member `bound` tells such a
 * function from a plain one.
 *
 * @category models
 * @since 0.2.0
 */
export type Target<K> =
  | { readonly deleteMany: (keys: Iterable<K>) => unknown }
  | ({ readonly bound: unknown } & ((...args: K & ReadonlyArray<unknown>) => unknown))

/**
 * A key of the type `K`. No value has the type `[never]`: it only makes the compiler infer a list of arguments as a
 * tuple.
 *
 * @category models
 * @since 0.2.0
 */
export type Key<K> = Types.NoInfer<K | Readonly<K>> | readonly [never]

/**
 * Which table invalidates which keys of a store, which tags, or both.
 *
 * @category options
 * @since 0.2.0
 */
export interface RuleOptions<C extends Columns, K> {
  /**
   * Names the rule's triggers and change records, in at most 40 bytes. All processes that know a name must derive the
   * same keys and tags from a row, so a rule gets a new name when they change.
   */
  readonly name: string
  /** The name of the table, without quotes and in its exact case. */
  readonly table: string
  /** The schema of the table. Default: the one that the `search_path` finds. */
  readonly schema?: string | undefined
  /** The columns from which `keys` and `tags` are derived. Default: none. */
  readonly columns?: C | undefined
  /** The store or cached function that `keys` are removed from. */
  readonly store?: Target<K> | undefined
  /** The keys that a change of the row invalidates; for a cached function, the lists of arguments. */
  readonly keys?: ((row: Row<C>) => ReadonlyArray<Key<K>>) | undefined
  /** The tags that a change of the row expires. */
  readonly tags?: ((row: Row<C>) => ReadonlyArray<string>) | undefined
  /**
   * The namespace in which the row's keys and tags are invalidated, or null for none. With `"acme"`, the key 7 ends
   * that tenant's entry 7. Without a namespace, the tags invalidate the entries of all namespaces, and the keys act
   * like a `delete` outside any namespace. Unless the store has the option `namespace`, that is taken to be meant for
   * the tenants too: it ends each tenant's entry 7 that was loaded, but none that was put, which may be an only copy.
   *
   * @since 0.4.0
   */
  readonly namespace?: ((row: Row<C>) => string | number | bigint | null) | undefined
}

const optionNames: { readonly [Name in keyof RuleOptions<Columns, unknown>]-?: true } = {
  name: true,
  table: true,
  schema: true,
  columns: true,
  store: true,
  keys: true,
  tags: true,
  namespace: true
}

const check = <C extends Columns, K>({ columns, keys, name, schema, table, tags }: RuleOptions<C, K>) => {
  checkRuleName(name)
  checkName("table", table)
  if (schema !== undefined) checkName("schema", schema)
  for (const [column, decoder] of Object.entries(columns ?? {})) {
    checkName("a column", column)
    refuseOldSchema(decoder)
    if (!Schema.isSchema(decoder)) throw illegal("columns has a schema for each name, as { id: Schema.String }")
  }
  const given = [keys, tags].filter((derive) => derive !== undefined)
  if (given.length === 0 || !given.every(Predicate.isFunction)) {
    throw illegal("a rule has keys, tags or both, as functions of a row")
  }
}

const listOf = <A>(what: string, list: ReadonlyArray<A>): ReadonlyArray<A> => {
  if (Array.isArray(list)) return list
  throw illegal(`${what} returns an array, not ${shown(list)}`)
}

/** Makes a rule. Throws if the options are invalid. */
export const make = <C extends Columns, K>(options: RuleOptions<C, K>): Rule => {
  check(options)
  const { columns = {}, keys, name, namespace, schema, store, table, tags } = options
  // Each column has been checked to be a schema, and the struct of them decodes to a row.
  const Row = Schema.Struct(columns)
  const decode = (json: unknown) =>
    Result.getOrThrowWith(Schema.decodeUnknownResult(Row)(json), (error) =>
      Redaction.withoutValue(error, Row.ast)
    ) as Row<C>
  // The private side of the store or cached function. Its `views` encode keys for each tenant's namespace.
  const internals = Internals.of<unknown, unknown, unknown>(Object(store))
  if (keys !== undefined && internals === undefined) {
    throw illegal(`keys need a store of GhostDB.store or GhostDB.forSchema, or a cached function, not ${shown(store)}`)
  }
  if (namespace !== undefined && typeof namespace !== "function")
    throw illegal(`namespace is a function of a row, not ${shown(namespace)}`)
  /** The store's views, if the rule removes keys without saying in which namespace. */
  const unscopedViews = keys !== undefined && namespace === undefined ? internals?.views : undefined
  const storeNamespaceOption = unscopedViews?.rule
  if (storeNamespaceOption === "required")
    throw illegal("its store demands a namespace, so it needs namespace: (row) => ...")
  // A rule always gives a cached function's arguments as a list, but some functions are keyed by their only argument.
  const idOf = (key: unknown) => (internals?.isKeyedByArgument === true && Array.isArray(key) ? key[0] : key)
  /** The servers' keys for the entries and tags that a changed row invalidates, in its tenant's namespace if any. */
  const entriesOf = (json: string): Entries => {
    const row = decode(JSON.parse(json))
    const tenant = namespace === undefined ? null : namespace(row)
    const owner = tenant === null ? Owners.nobody : Owners.named(tenant)
    return {
      keys:
        keys && internals
          ? listOf("keys", keys(row)).map((key) => internals.views.of(owner).encodeKey(idOf(key)).key)
          : [],
      tags: tags ? Owners.expired(owner, listOf("tags", tags(row))) : []
    }
  }
  return {
    name,
    table,
    schema,
    columns: Object.keys(columns),
    client: internals?.client,
    store: keys && internals?.entries.name.text,
    entriesOf: (json) => Result.try({ try: () => entriesOf(json), catch: String }),
    // Tenants turn out to use the store, so the rule may miss their entries, and the layer warns.
    lacksNamespace: (context) => unscopedViews?.expectsNamespace(context) === true,
    // A key can also have an entry outside any namespace, as a session does before its tenant is known. This wraps the
    // back end so that the removal of a tenant's key crosses that border, and ends that entry too.
    crossing: internals && namespace && ((backend) => Border.backendForOutbox(internals, backend)),
    warnings: unknownOptions(options, (option) => Object.hasOwn(optionNames, option), `tags in the rule ${shown(name)}`)
  }
}
