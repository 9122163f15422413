/** The stores of a program, and each way to read and write them, by the package's public functions. */

import { Duration, Effect, Option, Request, Schedule, Schema } from "effect"
import type { GhostDB, Invalidating } from "effect-ghostdb"
import * as Requests from "../../support/Requests.ts"
import type { Caller, Report } from "./History.ts"
import {
  effective,
  listedTag,
  type Program,
  prefixOf,
  type Read,
  type StorePlan,
  tagOfKey,
  type Write
} from "./Program.ts"
import type { Code } from "./Servers.ts"

/** A value says which load or write has made it. */
const Thing = Schema.Struct({
  id: Schema.Number,
  key: Schema.Number,
  isKept: Schema.Boolean,
  padding: Schema.String,
  empty: Schema.Struct({})
})
export type Thing = typeof Thing.Type

/** Stands for a key in a call that stores nothing. */
export const placeholder = (key: number): Thing => ({ id: -1, key, isKept: true, padding: "", empty: {} })

/** A value as the source gives it, with a column that the schema lacks. */
export const rowOf = (thing: Thing): Thing & { readonly extra: true } => ({ ...thing, extra: true })

/** The failure of a load names the values that it stands for, one for each key. */
export class Failed extends Schema.TaggedError<Failed>()("Failed", { ids: Schema.Array(Schema.Number) }) {}

/** Asks the source for some keys. It may leave them out if it is told so. */
export type Load = (
  keys: ReadonlyArray<number>,
  mayOmit: boolean
) => Effect.Effect<ReadonlyArray<Thing>, Failed, GhostDB>

class Ask extends Request.TaggedClass("Ask")<
  { readonly key: number; readonly load: Effect.Effect<Thing, Failed> },
  Thing,
  Failed
> {}

class Query extends Request.TaggedClass("Query")<{ readonly takes: number }, void, never> {}

const database = Requests.fromEffect(({ takes }: Query) => Effect.sleep(takes))

/** Takes some milliseconds in a resolver. */
export const query = (takes: number): Effect.Effect<void> => Effect.request(new Query({ takes }), database)

const keySchemas = {
  number: Schema.Number,
  struct: Schema.Struct({ id: Schema.Number }),
  arguments: Schema.Tuple([Schema.Number])
}

/** The number of a key in any of its forms. That of the way `wholeKey` has the store's prefix in front. */
const numberOf = (key: unknown) => Number(JSON.stringify(key).replace(/\D/g, "").slice(-1))

const millis = (value: number | undefined) => (value === undefined ? undefined : Duration.millis(value))

const inMillis = (time: Option.Option<Duration.Duration>) => Option.getOrUndefined(Option.map(time, Duration.toMillis))

const furtherTags = Array.from({ length: 10 }, (_, at) => `further:${at}`)

const optionsOf = (at: number, plan: StorePlan, version: number, hasManyTags = false) => {
  const {
    absenceTtl,
    audit,
    extraTags,
    failure,
    isNamed,
    key,
    readTimeout,
    reloadBackoff,
    replacesStale,
    staleFor,
    tags,
    timeout,
    ttl,
    ...same
  } = plan
  return {
    ...same,
    prefix: prefixOf(at, plan),
    key: key && keySchemas[key],
    ttl: ttl?.isFunction ? ({ isKept }: Thing) => (isKept ? ttl.millis / 1000 : 0) : millis(ttl?.millis),
    timeout: timeout && { soft: millis(timeout.soft), hard: millis(timeout.hard) },
    staleFor: millis(staleFor),
    failure:
      failure === undefined
        ? undefined
        : { schema: Failed, ttl: millis(failure), ...(replacesStale && { replacesStale }) },
    absenceTtl: millis(absenceTtl),
    tags: tags && (tags === "list" ? [listedTag] : (_: Thing, key: unknown) => [tagOfKey(numberOf(key))]),
    extraTags: hasManyTags && tags ? furtherTags.concat(extraTags ?? []) : extraTags && [extraTags],
    version: plan.version === "by client" ? version + 1 : plan.version,
    reloadBackoff: reloadBackoff && Schedule.spaced(reloadBackoff),
    ...(readTimeout && { readTimeout: millis(readTimeout) }),
    ...(audit && { audit: { share: 1, grace: millis(audit) } })
  }
}

/** The options are known only at run time, so every store has the type of one with exact expiry and keys that are texts. */
const typed = (code: Code, options: object) =>
  code.GhostDB.forSchema(Thing, options as { readonly prefix: string; readonly expiry: "exact" })

type Call<A> = Effect.Effect<A, unknown, GhostDB>

export interface Store {
  readonly plain: ReturnType<typeof typed>
  /** The way that a read really takes in this store. */
  readonly wayOf: (read: Read) => Read["do"]
  /** The values that were found for the keys. */
  readonly read: (
    read: Read,
    keys: ReadonlyArray<number>,
    load: Load,
    onReport?: (report: Report) => void
  ) => Call<ReadonlyArray<Thing>>
  readonly invalidating: (keys: ReadonlyArray<number>) => Invalidating<GhostDB>
  /** Gives the answers for the keys. */
  readonly write: (write: Write, things: ReadonlyArray<Thing>) => Call<ReadonlyArray<unknown>>
}

export const make = (code: Code, at: number, program: Program, { client }: Caller, mayLag: boolean): Store => {
  const given = program.stores[at] ?? {}
  const plan = effective(given)
  // In the previous release, only a named store inherits tags by default.
  const inherits = plan.isNamed || program.clients[client]?.isReleased !== true
  const options = {
    ...optionsOf(at, plan.isNamed ? given : plan, client % 2, program.hasManyTags),
    ...(inherits && { inheritTags: plan.inheritTags ? undefined : false }),
    ...(mayLag && { audit: false })
  }
  // A named store is told none of its defaults, and takes its prefix from its name if it can.
  const named = {
    ...({ ...options, prefix: given.prefix && options.prefix } as object),
    ttl: optionsOf(at, plan, 0).ttl as Duration.Duration
  }
  const store: Store["plain"] = plan.isNamed ? code.GhostDB.store(`s${at}`, Thing, named) : typed(code, options)
  const keyOf = (key: number) =>
    ({ text: `${key}`, number: key, struct: { id: key }, arguments: [key] })[plan.key ?? "text"] as string
  const only = (load: Load, key: number) => Effect.map(load([key], false), ([thing]) => thing!)

  const source = Requests.fromEffect(({ load }: Ask) => load)
  const resolver = code.Resolver.cached(source, { store, key: ({ key }) => keyOf(key) })

  const wayOf: Store["wayOf"] = ({ do: way }) =>
    (way === "wholeKey" && (plan.key !== undefined || plan.clearable || plan.isNamed)) ||
    (way === "memoize" && (plan.key !== "arguments" || !plan.isNamed))
      ? "getOrElse"
      : way

  const read: Store["read"] = (read, keys, load, onReport) => {
    const [first = 0] = keys
    const [key, all] = [keyOf(first), keys.map(keyOf)]
    const ofCall = plan.expiry === "exact" && read.extraTag !== undefined ? { extraTags: [read.extraTag] } : undefined
    const one = (call: Call<Thing>) => Effect.map(call, (thing) => [thing])
    const many = (call: Call<ReadonlyMap<string, Thing>>) => Effect.map(call, (found) => [...found.values()])
    const rows = (missing: ReadonlyArray<string>) => load(missing.map(numberOf), true)
    const { clearable, key: keySchema, prefix, ...others } = options
    switch (wayOf(read)) {
      case "getOrElse":
        return one(store.getOrElse(key, only(load, first), ofCall))
      case "lookup":
        return Effect.map(store.lookup(key, only(load, first), ofCall), ({ age, timeLeft, value, ...report }) => {
          onReport?.({ ...report, age: inMillis(age), timeLeft: inMillis(timeLeft) })
          return [value]
        })
      case "getOrElseMany":
        return many(
          store.getOrElseMany(
            all,
            (missing) =>
              Effect.map(rows(missing), (things) => things.map((thing) => [keyOf(thing.key), thing] as const)),
            ofCall
          )
        )
      case "rows":
        return many(store.getOrElseMany(all, { rows, key: (thing) => keyOf(thing.key) }, ofCall))
      case "wholeKey":
        return one(typed(code, { ...others, prefix: "" }).getOrElse(`${prefix}${first}`, only(load, first)))
      case "memoize": {
        const [f, schemas] = [(key: number) => only(load, key), { args: keySchemas.arguments, schema: Thing }]
        return one(code.GhostDB.memoize(`s${at}`, f, { ...named, ...schemas })(first))
      }
      case "resolver":
        return Effect.flatMap(code.GhostDB, (db) => {
          const ask = new Ask({ key: first, load: Effect.provideService(only(load, first), code.GhostDB, db) })
          return one(Effect.request(ask, resolver))
        })
      case "refresh":
        return one(store.refresh(key, only(load, first), ofCall))
      case "get":
        return Effect.map(store.get(key), Option.toArray)
      case "request":
        return Effect.map(store.request(key), Option.toArray)
      case "getSomes":
        return many(store.getSomes(all))
      case "getMany":
        return Effect.flatMap(store.getMany(all), (found) =>
          Effect.map(Effect.forEach(found.values(), Effect.fromResult), (all) => all.flatMap(Option.toArray))
        )
    }
  }

  const write: Store["write"] = ({ do: way, keepStale }, things) => {
    const entries = things.map((thing) => [keyOf(thing.key), thing] as const)
    const [key, thing] = entries[0]!
    switch (way) {
      case "put":
      case "add":
        return Effect.all([store[way](key, thing)])
      case "putMany":
      case "addMany":
        return Effect.flatMap(store[way](entries), (results) => Effect.forEach(results.values(), Effect.fromResult))
      case "delete":
        return Effect.all([store.delete(key)])
      case "deleteMany":
        return Effect.flatMap(store.deleteMany(entries.map(([key]) => key)), (results) =>
          Effect.forEach(results.values(), Effect.fromResult)
        )
      case "expire":
        return Effect.all([store.expire(key, { keepStale: plan.expiry && keepStale })])
    }
  }

  const takesRows = plan.key === "struct" && program.clients[client]?.isReleased !== true
  const rowFor = (key: number) => (takesRows ? ({ id: key, column: "further" } as never) : keyOf(key))
  const invalidating: Store["invalidating"] = (keys) =>
    keys.length === 1 ? store.invalidating(rowFor(keys[0]!)) : store.invalidatingMany(keys.map(rowFor))

  return { plain: store, wayOf, read, write, invalidating }
}
