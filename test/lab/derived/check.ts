/**
 * Checks the derived rows of random queries on one random schema, in two ways. In **other worlds**, all rows but the
 * derived ones are replaced, and so are their unread columns, and the result must stay. And under **writes**, some of which race with the loads and their
 * probes, each result that the process would still serve must be right. Both are tried again **without primary keys**.
 */
import { Effect } from "effect"
import * as PgCache from "effect-ghostdb/PgCache"
import * as Sha256 from "../../../src/core/model/Sha256.ts"
import { plainOf } from "../../../src/pgcache/memory/TagConditions.ts"
import * as TableTags from "../../../src/tables/declare/TableTags.ts"
import type * as Derive from "../../../src/tables/derive/Derive.ts"
import { bare, pool } from "../../pgcache/log/world.ts"
import { processOn, type Read } from "../../tables/derive/support.ts"
import * as Dice from "./dice.ts"
import * as Functions from "./functions.ts"
import * as Queries from "./queries.ts"
import * as Schemas from "./schemas.ts"

export interface Options {
  readonly seed: number
  readonly queries: number
  /** How many rounds of writes follow. */
  readonly rounds: number
  /** Another derivation than the package's, which lacks a rule. The check then ends with its first old value. */
  readonly make?: typeof Derive.make
  /** Only the queries that match this are tried. */
  readonly only?: RegExp | undefined
}

export interface Report {
  /** A description of each old value. */
  readonly old: Array<string>
  /** The queries that were refused, with the reasons. */
  readonly refused: Array<string>
  /** How many queries depend on no whole table. */
  narrowed: number
  /** How many results were kept beyond a write, and compared. */
  compared: number
  /** How many values of unread columns were replaced in the other worlds. */
  updated: number
}

interface Case extends Queries.Query {
  readonly defers?: boolean
  readonly settings: Derive.Settings
  readonly hasOutput: boolean
}

const worlds = 4

const printed = (rows: Read["result"], columns?: number) =>
  rows.map((row) => JSON.stringify(row.slice(0, columns))).sort()

/** The tags that a change of this row expires. It has each column in each form that a note may. */
const tagsOf = (table: string, row: Schemas.Row) => {
  const forms = Object.entries(row).flatMap(([name, value]) => {
    const [text, hash] = value === null ? [null, null] : [String(value), Sha256.hex(String(value))]
    return [
      [name, text],
      [`sha256(${name})`, hash],
      [`digest(${name})`, hash?.slice(0, 16) ?? null]
    ]
  })
  return TableTags.expired(TableTags.ofTable(undefined, table), Object.fromEntries(forms), [])
}

export const check = Effect.fnUntraced(function* ({ make, only, queries, rounds, seed }: Options) {
  const report: Report = { old: [], refused: [], narrowed: 0, compared: 0, updated: 0 }
  const w = yield* bare
  const hasIcu = (yield* w.sql.count("pg_collation where collname ~ '-x-icu$'")) > 0
  const [dice, schema] = [Dice.make(seed, "derived"), Schemas.make(Dice.make(seed, "schema"), hasIcu)]
  const ids = Array.from({ length: Schemas.range }, (_, at) => at + 1)
  const someRows = () => ids.filter(() => dice.chance(0.9)).map((id) => Schemas.rowOf(dice, id))
  const rows = new Map(Schemas.tables.map((table) => [table, someRows()]))
  const role = yield* w.role("reader")
  // The other worlds have a schema of their own, without triggers.
  yield* w.sql(`alter database ${w.database} set jit = off; create schema twin; grant usage on schema twin to public;
    set search_path = twin; ${schema.sql}; reset search_path; ${schema.sql};
    ${Array.from(rows, ([table, some]) => Schemas.insertion(table, some)).join(";")}; ${dice.chance(0.7) ? `analyze ${Schemas.tables}` : ""}`)
  yield* w.sql(PgCache.migration(schema.declarations))
  const process = yield* processOn(w, schema.declarations, yield* pool(w.port, w.database, { max: 3 }), { make })
  const twin = yield* processOn(w, [], yield* pool(w.port, w.database, { max: 1, options: "-c search_path=twin" }))

  /** Among rows that tie in a page's order, any may be on it. */
  const judge = Effect.fnUntraced(function* (how: string, one: Case, { result }: Read, ask: typeof process.fresh) {
    const { page, parameters, settings, text } = one
    const fresh = yield* ask(text, parameters, settings)
    if (String(printed(result)) === String(printed(fresh))) return
    if (page !== undefined && String(printed(result, page.keys)) === String(printed(fresh, page.keys))) {
      const all = printed(yield* ask(page.all, parameters, settings))
      if (printed(result).every((row) => all.includes(row))) return
    }
    report.old.push(
      `seed ${seed}, ${how}: ${text} with ${JSON.stringify([parameters, settings])} gave ${printed(result)} for ${printed(fresh)}`
    )
  })
  const load = (one: Case) => process.read(one.text, one.parameters, one)

  const draw = (): Queries.Query => {
    for (;;) {
      const query = Queries.make(dice)
      if (only?.test(query.text) !== false) return query
    }
  }

  /**
   * Fills the twin with the rows that these tags name, and with others. The named ones get each update of a column that
   * would not end the tags. Unless it `hasKeys`, ids repeat among them.
   */
  const replace = (tags: ReadonlyArray<string>, hasKeys: boolean) => {
    const byPlain = Map.groupBy(tags, plainOf)
    const replaced = Array.from(rows, ([table, own]) => {
      const isNamed = (row: Schemas.Row, kept?: ReadonlySet<string>) => {
        const changed = { tags: tagsOf(table, row), kept }
        return changed.tags.some((plain) =>
          byPlain.get(plain)?.some((tag) => process.log.conditions.ends(tag, [changed]))
        )
      }
      const updated = (row: Schemas.Row, column: keyof Schemas.Row) => {
        const next = { ...row, [column]: Schemas.rowOf(dice, 0)[column] }
        const kept = new Set(Schemas.columns).difference(new Set([column]))
        if (isNamed(row, kept) || isNamed(next, kept)) return row
        report.updated++
        return next
      }
      const kept = own.filter((row) => isNamed(row)).map((row) => Schemas.columns.slice(1).reduce(updated, row))
      const all = [...[...someRows(), ...someRows()].filter((row) => !isNamed(row)), ...kept]
      const some = hasKeys ? [...new Map(all.map((row) => [row.id, row])).values()] : all
      return `delete from ${table}; ${Schemas.insertion(table, some)}`
    })
    return twin.fresh(replaced.join(";"))
  }

  const cases: Array<Case> = []
  const reads = new Map<Case, Read>()
  for (let at = 0; at < queries && (make === undefined || report.old.length === 0); at++) {
    const settings: Derive.Settings = dice.chance(0.2)
      ? [
          ["role", role],
          ["app.key", String(dice.upTo(Schemas.range))]
        ]
      : []
    const one: Case = { ...draw(), settings, hasOutput: dice.chance(0.8) }
    // PostgreSQL refuses a few, such as a full join by a condition that it cannot hash.
    const read = yield* Effect.catchDefect(load(one), (error) =>
      Object(error).code === "0A000" ? Effect.undefined : Effect.die(error)
    )
    if (read === undefined) continue
    if (read.refusal !== undefined) report.refused.push(`${one.text}: ${read.refusal.message}`)
    if (read.refusal !== undefined) continue
    cases.push(one)
    reads.set(one, read)
    if (read.whole.length === 0) report.narrowed++
    for (let world = 0; world < worlds; world++) {
      yield* replace(read.conditional, true)
      yield* judge("in another world", one, read, twin.fresh)
    }
    if (at % 20 === 19) yield* twin.fresh(`vacuum ${Schemas.tables}`)
  }

  // Plans outlast a change of the catalog, but not those that read the view which it replaces.
  yield* Effect.andThen(twin.fresh(Functions.viewBy("y")), w.sql(Functions.viewBy("y")))
  yield* process.deriver.refresh
  for (const one of cases.filter(({ text }) => text.includes("some_rows"))) {
    const read = yield* load(one)
    reads.set(one, read)
    yield* replace(read.conditional, true)
    yield* judge("after a view was replaced", one, read, twin.fresh)
  }

  // The outbox heeds no definitions, and takes the omitted tables instead. Its pages do rely on unique indexes.
  const dropKeys = Schemas.tables.map((table) => `alter table ${table} drop constraint ${table}_pkey`).join(";")
  yield* twin.fresh(dropKeys)
  for (const [one, read] of reads) {
    if (one.text.includes("limit")) continue
    yield* replace([...read.conditional, ...read.omitted.flatMap(({ tagsFor }) => tagsFor(new Set()))], false)
    yield* judge("in a world without keys", one, read, twin.fresh)
  }

  const writers = yield* Effect.replicateEffect(w.session(), rounds > 0 ? 2 : 0)
  const write = (writer: (typeof writers)[number], texts: ReadonlyArray<string>) =>
    Effect.forEach(texts, (text) =>
      Effect.catchIf(
        writer(text),
        ({ code }) => code === "23505" || code === "40P01",
        () => Effect.void
      )
    )
  for (let round = 0; round < rounds; round++) {
    const batch = Array.from({ length: 8 }, () => dice.pick(cases))
    // Some writers hold their commits back, so that a statement and its key lookup see different rows.
    const racing = writers.map((writer) =>
      write(
        writer,
        Array.from({ length: round % 2 }, () => `${Schemas.writeOf(dice)}; select pg_sleep(0.00${dice.upTo(9)})`)
      )
    )
    const loads = Effect.forEach(
      batch,
      (one) => Effect.map(load({ ...one, defers: round % 4 < 3 }), (read) => ({ one, read })),
      { concurrency: 3 }
    )
    const [loaded] = yield* Effect.all([loads, Effect.all(racing, { concurrency: 2 })], { concurrency: 2 })
    for (const writer of [...writers, ...writers]) {
      yield* write(writer, [Schemas.writeOf(dice)])
      for (const { one, read } of loaded) {
        if (!(yield* read.isKept)) continue
        report.compared++
        yield* judge("after writes", one, read, process.fresh)
      }
    }
  }
  if (rounds === 0) return report

  const last = yield* Effect.forEach(cases, (one) => Effect.map(load(one), (read) => ({ one, read })))
  const repeated = dice.pick(Schemas.tables)
  yield* w.sql(`${dropKeys}; ${Schemas.insertion(repeated, someRows())}`)
  yield* process.log.deriver.refresh
  for (const { one, read } of last)
    if (yield* read.isKept) yield* judge("after keys were dropped", one, read, process.fresh)
  return report
}, Effect.scoped)
