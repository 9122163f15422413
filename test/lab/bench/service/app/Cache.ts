/** What the service asks of a cache. Each contender implements it, and the rest of the service is the same for all. */

import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type * as Schema from "effect/Schema"
import type * as SqlClient from "effect/sql/SqlClient"
import type { Rows } from "./tables.ts"

/** A cached read by its name, and one of its keys. */
export type Entry = readonly [name: string, key: string]

/** Returns the cached rows of a key, or else runs the load and caches its rows. */
export type Store<A> = (key: string, load: Effect.Effect<ReadonlyArray<A>>) => Effect.Effect<ReadonlyArray<A>>

/** Makes a cached function of a load, for a cache that takes the rows which a key names by itself. */
export type Query = <A, I, K extends ReadonlyArray<string>>(
  name: string,
  schema: Schema.Codec<ReadonlyArray<A>, I>,
  named: (...key: K) => ReadonlyArray<Rows>,
  load: (...key: K) => Effect.Effect<ReadonlyArray<A>>
) => (...key: K) => Effect.Effect<ReadonlyArray<A>>

export interface Cache {
  /** The SQL client, with the services that the cache needs. */
  readonly layer: Layer.Layer<SqlClient.SqlClient, unknown>
  readonly store: <A, I>(name: string, schema: Schema.Codec<ReadonlyArray<A>, I>) => Store<A>
  /** It takes the place of `store`. */
  readonly query?: Query
  /** Says what a load depends on. A cache that does not need to know never runs the argument, which may be a query. */
  readonly reads: (rows: Effect.Effect<ReadonlyArray<Rows>>) => Effect.Effect<void>
  /** Says which entries a write has made old. A cache that finds that out by itself never runs the argument. */
  readonly remove: (entries: Effect.Effect<ReadonlyArray<Entry>>) => Effect.Effect<void>
  /** Wraps each request. */
  readonly middleware?: <A, E, R>(request: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>
}

export const ignored = (): Effect.Effect<void> => Effect.void

/** How long every store keeps an entry, and how many entries it may hold in memory. No run reaches either limit. */
export const ttlMillis = 3_600_000
export const capacity = 10_000
