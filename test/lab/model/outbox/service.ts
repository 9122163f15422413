/** The code of a process, as the guide has it written: its declared tables, rules, stores and layers. */
import type { Duplex } from "node:stream"
import { PgClient } from "@effect/sql-pg"
import { Context, Duration, Effect, Layer, Redacted, Schema } from "effect"
import { SqlClient } from "effect/sql"
import * as Package from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import * as Redis from "effect-ghostdb/Redis"
import { backendOf } from "../../../../src/core/backend/Service.ts"
import type { Cache, Code as CacheCode } from "../Servers.ts"
import * as Driver from "./driver.ts"
import {
  briefTtl,
  columnOfRule,
  keys,
  namedSources,
  nearTtl,
  type ProcessPlan,
  type Program,
  type ReloadPlan,
  type Selection,
  type Source,
  schemaOf,
  selectionOf,
  sourcesOf,
  type Table,
  tables
} from "./Program.ts"

/** The package, from the sources or from a release. */
export type Code = CacheCode & { readonly Outbox: typeof Outbox }

export const sources: Code = { ...Package, Outbox, Redis }

/** The text of the rows of each source, and the number of the load that has read them. */
const Value = Schema.Struct({ rows: Schema.Array(Schema.String), load: Schema.Number, isBrief: Schema.Boolean })
export type Value = typeof Value.Type

/** Only this failure fits the option `failure`. */
const Gone = Schema.Struct({ failure: Schema.Literal("Gone"), value: Value })

export const isFailure = Schema.is(Schema.Struct({ failure: Schema.Literals(["Gone", "Down"]), value: Value }))

const optionsForReloads = ({ failureTtl = 0, replacesStale, ...limit }: ReloadPlan) => ({
  ...limit,
  ttl: ({ isBrief }: Value) => Duration.millis(isBrief ? briefTtl : 3_600_000),
  staleFor: "1 hour" as const,
  failure: { schema: Gone, ttl: Duration.millis(failureTtl), ...(replacesStale && { replacesStale }) }
})

/** The load of a query. Its caller provides it, since the history records each load with its read. */
export class Loader extends Context.Service<
  Loader,
  (key: number) => Effect.Effect<Value, unknown, Package.GhostDB | SqlClient.SqlClient>
>()("model/Loader") {}

export const tagOf = (source: Source, key: unknown): string => `${source.table}.${columnOfRule(source)}:${key}`

export const make = (program: Program, plan: ProcessPlan, released: Code | undefined) => {
  const code = plan.isReleased ? released : sources
  if (code === undefined) throw new Error("the program needs the code of a release")
  const { GhostDB, Outbox } = code
  const stores = program.stores.map(({ hasAbsences, lock }, at) =>
    GhostDB.store(`s${at}`, Value, {
      key: Schema.Number,
      ttl: "1 hour",
      namespace: "optional",
      lock,
      absenceTtl: hasAbsences && "1 hour"
    })
  )
  const columns = { id: "integer", org: "integer", team: plan.hasSecret ? "secret" : "text" } as const
  const declared = (table: Table): Outbox.Table =>
    Outbox.table(table, plan.isEarlier ? { id: "integer" } : columns, {
      schema: plan.isNeighbour && plan.namesSchema && schemaOf(plan),
      ignoredColumns: plan.ignoredColumns
    })

  const where = (table: Table, { team, ...rest }: Selection) =>
    declared(table).where({
      ...rest,
      ...(team && { team: team.map((name) => (plan.hasSecret && name !== null ? Redacted.make(name) : name)) })
    })

  const rowsOf = (source: Source, key: number) =>
    source.by ? where(source.table, selectionOf(source, key, undefined)) : declared(source.table).all

  const queries = program.stores.map((store, at) => {
    const [{ lock, query }, [first, ...rest]] = [store, namedSources(store)]
    if (query === undefined || first === undefined) return undefined
    const load = (key: number) => Effect.flatMap(Loader, (load) => load(key))
    const { reloads } = query
    const reading = (reads: Outbox.QueryOptions<[number]>["reads"]) => {
      const usual = { args: Schema.Number, schema: Value, ttl: "1 hour", namespace: "optional", reads } as const
      const options = { ...usual, ...(reloads && optionsForReloads(reloads)) }
      return query.isLocal
        ? Outbox.query(`s${at}`, load, { ...options, local: true })
        : Outbox.query(`s${at}`, load, { ...options, lock })
    }
    return {
      correct: reading((key) => [rowsOf(first, key), ...rest.map((source) => rowsOf(source, key))]),
      misdeclared: reading((key) => [
        rest.length > 0 ? rowsOf(first, key) : where(first.table, { id: [(key % keys.length) + 1] })
      ])
    }
  })

  const rulesOf = (store: (typeof stores)[number], at: number) =>
    sourcesOf(program, at).flatMap((source, place) => {
      const column = columnOfRule(source)
      const rule = {
        name: `${schemaOf(plan)}_s${at}_${place}`,
        table: source.table,
        columns: {
          id: Schema.NumberFromString,
          org: Schema.NullOr(Schema.NumberFromString),
          team: Schema.NullOr(Schema.String)
        }
      }
      if (source.rule === "keys")
        return [Outbox.rule({ ...rule, store, keys: (row) => [row[column] ?? 0], namespace: (row) => row.team })]
      // The tags of a part are inherited, so they need no second rule.
      const isOwn = place < (program.stores[at]?.sources.length ?? 0)
      return source.rule === "tags" && isOwn
        ? [Outbox.rule({ ...rule, tags: (row) => [tagOf(source, row[column])] })]
        : []
    })

  const isDeclared = (table: Table) =>
    program.stores.some(({ sources }) => sources.some((source) => source.table === table && !source.rule))
  // A store's rules come after those of its part.
  const rules = [
    ...tables.filter((table) => isDeclared(table) && table !== plan.lacks).map(declared),
    ...stores.map(rulesOf).reverse().flat()
  ]
  return { code, stores, queries, rowsOf, rules, trustRestarts: program.trustsRestarts }
}

export type Service = ReturnType<typeof make>

/** The `stream` is part of a client's address, so a transaction finds only the layer of its own process. */
export const pool = (stream: () => Duplex, maxConnections = 4, port = 5432) =>
  PgClient.layer({ stream, port, username: "postgres", maxConnections })

export const layer = (plan: ProcessPlan, service: Service, cache: Cache, stream: () => Duplex) => {
  const { code, rules, trustRestarts } = service
  const { GhostDB, GhostDBMemory, NearCache, Outbox, Transactions } = code
  const { failOpen, isNeighbour, lacksSingleWrites, near, ownClient, pollInterval } = plan
  const client = Layer.effect(GhostDB, cache.client(code, { layers: [], ...(failOpen && { failOpen }) }))
  const nearCache = NearCache.layer({
    capacity: 100,
    ttl: near?.listens ? "1 hour" : `${nearTtl} millis`,
    shareValues: near?.shareValues,
    ...(!(near?.listens && near.consistent) && { consistent: false }),
    invalidations: near?.listens && cache.invalidations(code)
  })
  const Cache = isNeighbour ? GhostDBMemory() : near ? Layer.provide(nearCache, client) : client
  const Database = pool(stream).pipe(Transactions.track(SqlClient.SqlClient, { singleWrites: !lacksSingleWrites }))
  const polls = pollInterval === undefined ? {} : { pollInterval: `${pollInterval} millis` as const, listen: false }
  const options = { ...polls, trustRestarts }
  if (plan.hasDriver) {
    const { driver, ofLayer } = Driver.poolsOf(Outbox.driver, stream, plan.hasOwnPool === true)
    // The SQL client gets no statement, and only gives all processes one type.
    const services = Layer.mergeAll(Driver.layer(driver), Database, Cache)
    return Layer.provideMerge(Outbox.layer(rules, { ...options, driver: ofLayer }), services)
  }
  const OfLayer = ownClient ? pool(stream, 2, ownClient.hasOtherAddress ? 6432 : 5432) : Database
  return Outbox.layer(rules, options).pipe(
    Layer.provide(OfLayer),
    Layer.provideMerge(Database),
    Layer.provideMerge(Cache)
  )
}

/** The layers of a program's `secondCache`. Unless it is off, its memory passes for servers, so that it takes claims. */
export const secondCache = (program: Program, stream: () => Duplex) => {
  const { GhostDB, GhostDBMemory, GhostDBOff } = sources
  const { lacks, isReleased, ...plan } = program.processes[0] ?? {}
  const declared = make(program, plan, undefined).rules.filter(({ kinds }) => kinds)
  const isOff = program.secondCache?.isOff === true
  const disguise = Effect.map(GhostDB, (client) => Object.assign(backendOf(client).context, { isInProcess: isOff }))
  return Outbox.layer(declared).pipe(
    Layer.provide(Layer.effectDiscard(disguise)),
    Layer.provide([pool(stream, 2), isOff ? GhostDBOff : GhostDBMemory()])
  )
}
