/** The columns of the table of reads: every way to read, behind one interface. */

import { Context, Effect, Option, Predicate, Request, Schema, SchemaGetter } from "effect"
import { GhostDB, Resolver } from "effect-ghostdb"
import { all } from "../../support/cache.ts"
import { inProcess } from "../../support/clusters.ts"
import * as Requests from "../../support/Requests.ts"
import { namesOf } from "./table.ts"

type Call<A> = Effect.Effect<A, unknown, GhostDB>

/** What the database answers: a row, or an effect that gives one. */
type Row = string | Call<string>

export const failure = { schema: Schema.Literal("gone"), ttl: "1 minute" } as const

/** A schema whose values are not there at once, as if it asked a service. */
export const slowToDecode = Schema.String.pipe(
  Schema.decodeTo(Schema.String, {
    decode: SchemaGetter.transformEffect((text) => Effect.as(Effect.yieldNow, text)),
    encode: SchemaGetter.transformEffect((text) => Effect.succeed(text))
  })
)

/** A rule gives a store these options at most. All others keep their defaults. */
export interface Options {
  readonly tags?: ReadonlyArray<string> | ((value: string, key: unknown) => ReadonlyArray<string>)
  readonly schema?: typeof slowToDecode
  readonly namespace?: "common" | "required"
  readonly failure?: typeof failure
  readonly absenceTtl?: "1 minute"
  readonly staleFor?: "1 hour"
  readonly timeout?: { readonly soft?: "1 second"; readonly hard?: "1 second" }
  readonly onOutage?: "fail"
  readonly transactional?: boolean
  readonly version?: number
  readonly clearable?: true
  readonly lock?: true
  readonly audit?: 1 | false
}

type OfCall = Pick<Options, "tags"> | undefined

/** Reads keys at once, and gives their values in that order. */
type Read = (keys: ReadonlyArray<string>, load: (key: string) => Call<string>, call: OfCall) => Call<Array<unknown>>

const ttl = "1 hour"
const schemaOf = (schema: Options["schema"]): Schema.Codec<string, string> => schema ?? Schema.String
const storeOf = ({ schema, ...options }: Options) => GhostDB.store("name", schemaOf(schema), { ttl, ...options })
type Store = ReturnType<typeof storeOf>

const effectOf = (row: Row) => (typeof row === "string" ? Effect.succeed(row) : row)

/** A read's error is shown as a text, so that a cell can list it among values. */
const shown = <A>(call: Call<A>) =>
  Effect.catch(call, (error) => Effect.succeed(`fails: ${Predicate.hasProperty(error, "_tag") ? error._tag : error}`))

/** `store` has the same entries as the way under test, and `key` is its name for the key "1". */
const readerOf = (read: Read, store: Store, key = "1") => {
  const readAll = (rows: Readonly<Record<string, Row>>, call?: OfCall) =>
    read(Object.keys(rows), (key) => effectOf(rows[key]!), call)
  return {
    /** Reads the key "1" in the way under test. It gives the row if it does not use the cache. */
    read: (row: Row, call?: OfCall) => shown(Effect.map(readAll({ 1: row }, call), String)),
    readAll: (rows: Readonly<Record<string, Row>>) => shown(Effect.map(readAll(rows), String)),
    /** Passes a whole row in place of its key, as untyped code may. */
    readUnfit: (row: string) =>
      shown(
        Effect.map(
          read([{ id: 1 } as never], () => effectOf(row), undefined),
          String
        )
      ),
    /** Reads the same entry by `getOrElse`. */
    fill: (row: Row) => shown(store.getOrElse(key, effectOf(row))),
    cached: Effect.map(store.get(key), Option.getOrNull),
    store,
    key
  }
}

export type Reader = ReturnType<typeof readerOf>

type Way = (options?: Options) => Effect.Effect<Reader, never, GhostDB>

const ofStore =
  (read: (store: Store) => Read): Way =>
  (options = {}) =>
    Effect.sync(() => {
      const store = storeOf(options)
      return readerOf(read(store), store)
    })

const eachKey =
  (read: (key: string, load: Call<string>, call: OfCall) => Call<string>): Read =>
  (keys, load, call) => {
    const one = (key: string) => read(key, load(key), call)
    return keys.length === 1
      ? Effect.forEach(keys, one)
      : Effect.forEach(keys, one, { ...all, concurrency: "unbounded" })
  }

const orElse = (found: Call<Option.Option<string>>, load: Call<string>) =>
  Effect.flatMap(found, (value) => (Option.isSome(value) ? Effect.succeed(value.value) : load))

/** After a miss of one of these, the caller asks the database itself. */
const lookingWays = {
  get: ofStore((store) => eachKey((key, load) => orElse(store.get(key), load))),
  request: ofStore((store) => eachKey((key, load) => orElse(store.request(key), load))),
  getMany: ofStore(
    (store) => (keys, load) =>
      Effect.flatMap(store.getMany(keys), (found) =>
        Effect.forEach(found, ([key, result]) => orElse(Effect.fromResult(result), load(key)))
      )
  ),
  getSomes: ofStore(
    (store) => (keys, load) =>
      Effect.flatMap(store.getSomes(keys), (found) =>
        Effect.forEach(keys, (key) => effectOf(found.get(key) ?? load(key)))
      )
  )
}

/** A cached function is made once, so each call brings its query as a service. */
class Query extends Context.Service<Query, { readonly load: Call<string> }>()("test/Query") {}

export const memoized = (options: Options) => {
  const query = (_: string) => Effect.flatMap(Query, ({ load }) => load)
  const nameOf = GhostDB.memoize("name", query, {
    ttl,
    ...options,
    args: Schema.Tuple([Schema.String]),
    schema: schemaOf(options.schema)
  })
  return {
    call: (key: string, load: Call<string>) => Effect.provideService(nameOf(key), Query, { load }),
    refresh: (key: string, load: Call<string>) => Effect.provideService(nameOf.refresh(key), Query, { load }),
    delete: nameOf.delete,
    invalidating: nameOf.invalidating
  }
}

const ofFunction =
  (method: "call" | "refresh"): Way =>
  (options = {}) =>
    Effect.sync(() => {
      const { tags } = options
      // A function's key is the JSON of its arguments.
      const twin = storeOf(
        typeof tags === "function" ? { ...options, tags: (value, key) => tags(value, JSON.parse(`${key}`)) } : options
      )
      return readerOf(eachKey(memoized(options)[method]), twin, '["1"]')
    })

class Ask extends Request.TaggedClass("Ask")<
  { readonly key: string; readonly answer: Effect.Effect<string, unknown> },
  string,
  unknown
> {}

const complete = (request: Ask) =>
  Effect.flatMap(Effect.exit(request.answer), (exit) => Requests.complete(request, exit))

/** A resolver with one body for the whole batch, which has the context of the first caller. */
const answering = () =>
  Requests.makeBatched((batch: ReadonlyArray<Ask>) => Effect.forEach(batch, complete, { ...all, discard: true }))

const ask = (key: string, answer: Call<string>) =>
  Effect.map(GhostDB, (db) => new Ask({ key, answer: inProcess(db)(answer) }))

const loadingWays = {
  getOrElse: ofStore((store) => eachKey((key, load, call) => store.getOrElse(key, load, call))),
  lookup: ofStore((store) =>
    eachKey((key, load, call) => Effect.map(store.lookup(key, load, call), ({ value }) => value))
  ),
  getOrElseMany: ofStore((store) => (keys, load, call) => {
    const pair = (key: string) => Effect.map(load(key), (row) => [key, row] as const)
    const found = store.getOrElseMany(keys, (missing) => Effect.forEach(missing, pair), call)
    return Effect.map(found, (values) => [...values.values()])
  }),
  "a bound store": (options: Options = {}) => {
    const store = storeOf(options)
    return Effect.map(store.bound, (bound) =>
      readerOf(
        eachKey((key, load) => bound.getOrElse(key, load)),
        store
      )
    )
  },
  memoize: ofFunction("call"),
  "Resolver.cached": ofStore((store) => {
    const resolver = Resolver.cached(answering(), { store, key: ({ key }) => key })
    return eachKey((key, load) => Effect.flatMap(ask(key, load), (request) => Effect.request(request, resolver)))
  }),
  "Resolver.cached in a service": (options: Options = {}) => {
    const store = storeOf(options)
    return Effect.map(Resolver.cached(answering(), { store, key: ({ key }) => key }), (resolver) =>
      readerOf(
        eachKey((key, load) => Effect.flatMap(ask(key, load), (request) => Effect.request(request, resolver))),
        store
      )
    )
  },
  "Resolver.forCallers": ofStore((store) => {
    const resolver = Resolver.forCallers(answering())
    return eachKey((key, load) =>
      Effect.flatMap(ask(key, store.getOrElse(key, load)), (request) => Effect.request(request, resolver))
    )
  })
}

const refreshingWays = {
  refresh: ofStore((store) => eachKey((key, load, call) => store.refresh(key, load, call))),
  "refresh of memoize": ofFunction("refresh")
}

export const readers = { ...lookingWays, ...loadingWays, ...refreshingWays }

export const [looking, loading, refreshing] = [namesOf(lookingWays), namesOf(loadingWays), namesOf(refreshingWays)]

/** The ways that may answer from the cache. */
export const serving = [...looking, ...loading]

/** The ways that store what they load. */
export const storing = [...loading, ...refreshing]
