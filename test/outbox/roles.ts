/** A service that caches the role of a user, for the tests in which a declared table misses a change. */
import { Effect, Layer, Schema } from "effect"
import { GhostDB } from "effect-ghostdb"
import * as Outbox from "effect-ghostdb/Outbox"
import { until } from "../support/until.ts"
import { isStarted, noPolls, run, value } from "./support.ts"

export const members = Outbox.table("members", { id: "integer" })

export const create = (role = "reader") =>
  run("create table members (id int, role text)", `insert into members values (7, '${role}')`)

const roles = GhostDB.store("role", Schema.Tuple([Schema.String, Schema.Number]), { ttl: "365 days" })

let loads = 0

const read = (key: string, rows: Outbox.Rows) =>
  roles.getOrElse(
    key,
    Effect.andThen(
      Outbox.reads(rows),
      Effect.map(value("select coalesce(min(role), 'nobody') from members"), (role) => [role, ++loads] as const)
    )
  )

/** Each reader's role, with the number of its load. */
export const entriesOf = (table: typeof members = members) =>
  Effect.all([
    read("where", table.where({ id: 7 })),
    read("all", table.all),
    GhostDB.withNamespace(read("where", table.where({ id: 7 })), "tenant")
  ]).pipe(GhostDB.withoutNamespace)

export const entries = entriesOf()

/** The different roles that the readers get. */
export const role = Effect.map(entries, (all) => [...new Set(all.map(([role]) => role))].join())

/** Whether a second read of each reader is a hit. */
export const isCached = (table: typeof members = members) =>
  Effect.zipWith(entriesOf(table), entriesOf(table), (first, second) => String(first) === String(second))

const probe = GhostDB.withoutNamespace(Effect.map(read("probe", members.all), String))

/** Whether the table is cached. It has its own key, since a miss just before caching resumes replaces the entry. */
export const isProbeCached = Effect.zipWith(probe, probe, (first, second) => first === second)

/** Migrates, and runs the layer until the scope closes. */
export const serve = (tables: ReadonlyArray<Outbox.Rule> = [members], options: Outbox.LayerOptions = noPolls) =>
  Effect.andThen(run(Outbox.migration(tables, options)), Layer.build(Outbox.layer(tables, options)))

/** The entries, once they are cached. */
export const warm = Effect.andThen(Effect.all([isStarted, Outbox.awaitApplied, until(isCached())]), entries)

/** Runs an effect in a process that ends afterwards. */
export const inService = <A, E, R>(effect: Effect.Effect<A, E, R>, tables?: ReadonlyArray<Outbox.Rule>) =>
  Effect.scoped(Effect.andThen(serve(tables), effect))
