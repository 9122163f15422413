/**
 * Asks PostgreSQL whether a load's `where` covers the rows that its statements read, for audits in tests. The queries
 * run again in one snapshot of a read-only transaction, after the load's own settings. Whatever fails, gives no answer.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import type { Ask, Difference, Statement } from "../../audit/UndeclaredRows.js"
import { type Connection, hasCode, type Pool } from "../connection/Pool.js"
import * as RealTime from "../connection/RealTime.js"
import { codeOf, split } from "../connection/Tokens.js"
import { firstWordOf } from "../connection/WriteDetection.js"
import { qualified } from "../declare/Quote.js"
import type { Rule } from "../declare/Rule.js"
import * as Secrets from "../declare/Secrets.js"
import * as TableTags from "../declare/TableTags.js"
import * as Narrowing from "./Narrowing.js"
import * as Shadows from "./Shadows.js"

/** The time limits in milliseconds, for one statement and for all statements of a load together. */
const limits = { statement: 2000, all: 10_000 }

/**
 * The settings of the transaction. Fewer digits hide the order in which floats were summed, and a merge join would undo
 * the orders that `Narrowing.ts` tries.
 */
const settings = Object.entries({
  statement_timeout: limits.statement,
  jit: "off",
  max_parallel_workers_per_gather: 0,
  extra_float_digits: -3,
  enable_mergejoin: "off"
}).map(([name, value]) => `set_config('${name}', '${value}', true)`)

/** A table's quoted name, and the rows of it that a load has declared. */
interface Declared {
  readonly id: string
  readonly where: TableTags.Values | undefined
}

const declaredBy = (tags: ReadonlyArray<string>, rules: ReadonlyArray<Rule>): ReadonlyArray<Declared> => {
  const ids = new Map(rules.map(({ schema, table }) => [TableTags.ofTable(schema, table), qualified(schema, table)]))
  return [...ids].flatMap(([tag, id]): ReadonlyArray<Declared> => {
    if (tags.includes(tag)) return [{ id, where: undefined }]
    const where = TableTags.valuesIn(tags, tag)
    return where.size === 0 ? [] : [{ id, where }]
  })
}

/** Joins declarations with what the catalog says. Two that share rows, as with a partition, each count as `all`. */
const tablesOf = (declared: ReadonlyArray<Declared>, catalog: string): ReadonlyArray<Shadows.Table> => {
  const relations: ReadonlyArray<Shadows.Relation | null> = JSON.parse(catalog)
  const tables = relations.flatMap((relation, at) => (relation ? [{ ...relation, where: declared[at]?.where }] : []))
  const overlaps = (one: Shadows.Table) =>
    tables.some((other) => other !== one && (other.family.includes(one.oid) || one.family.includes(other.oid)))
  return tables.map((table) => (overlaps(table) ? { ...table, where: undefined } : table))
}

/** An expression for `Difference.state`, without the declarations. Each version of a row has its own `xmin` and `ctid`. */
const stateOf = (tables: ReadonlyArray<Shadows.Table>): string => {
  const versions = tables.map(
    ({ name, schema }) =>
      `(select coalesce(sum(('x' || left(md5(xmin::text || ctid::text), 15))::bit(60)::bigint), 0) from ${qualified(schema, name)})`
  )
  return `case when not exists (select from pg_locks where mode = 'RowExclusiveLock' and relation in (${tables.map(({ oid }) => oid).join(", ")})
    and database = (select oid from pg_database where datname = current_database())) then concat_ws(' ', ${versions.join(", ")}) end`
}

/** Matches the locking clause at a query's end, which a read-only transaction refuses. */
const locking = /\bfor\s+(?:update|no\s+key\s+update|share|key\s+share)\b[\w\s",.]*$/i

const kindOf = ({ parameters, text }: Statement): "setting" | "query" | "other" => {
  const word = firstWordOf(text)
  // A rollback does not release a session's advisory lock.
  if (/advisory/i.test(text)) return "other"
  if (word === "set") return /^\s*set\s+(?:transaction|constraints)\b/i.test(codeOf(text)) ? "other" : "setting"
  if (word === "reset" || (word === "select" && /\bset_config\b/i.test(text))) return "setting"
  // The hook of postgres.js gives null for all parameters if it does not know them.
  const isKnown = parameters.length === 0 || parameters.some((value) => value !== null)
  return isKnown && ["select", "with", "table"].includes(word) ? "query" : "other"
}

const inTransaction = (
  { run }: Connection,
  statements: ReadonlyArray<Statement>,
  declared: ReadonlyArray<Declared>,
  { isLate, seed }: { readonly isLate: () => boolean; readonly seed: number }
) =>
  Effect.gen(function* () {
    const valuesOf = (expressions: ReadonlyArray<string>, parameters: ReadonlyArray<unknown> = []) =>
      Effect.map(
        run<{ readonly list: string }>(`select json_build_array(${expressions.join(", ")})::text as list`, parameters),
        ([row]): ReadonlyArray<string> => JSON.parse(row?.list ?? "[]")
      )
    yield* Effect.acquireRelease(run("begin isolation level repeatable read read only"), () =>
      Effect.ignore(run("rollback"))
    )
    const [catalog = "[]"] = yield* valuesOf([Shadows.catalog(declared.map(({ id }) => id)), ...settings])
    let tables = tablesOf(declared, catalog)
    let [hasSavepoint, hasSettings] = [false, false]
    for (const statement of statements) {
      const { parameters, text } = statement
      if (isLate()) break
      if (kindOf(statement) === "setting") {
        yield* run(text, parameters)
        // The role and the `search_path` decide which policies apply, and which table a name means.
        const known = tables.map(({ name, schema, where }) => ({ id: qualified(schema, name), where }))
        const [again = "[]"] = yield* valuesOf([Shadows.catalog(known.map(({ id }) => id))])
        tables = tablesOf(known, again)
        hasSavepoint = false
        hasSettings = true
        continue
      }
      const named = tables.filter((table) => Shadows.isIn(text, table))
      // Policies may show the application's sessions fewer rows than this one, unless the load has set them up itself.
      const maySeeMore = named.some(({ policies }) => policies === "skipped" || (policies === "active" && !hasSettings))
      if (maySeeMore || named.every(({ where }) => where === undefined)) continue
      if (!hasSavepoint) yield* run("savepoint attempt")
      hasSavepoint = true
      let isSlow = false
      const undo = Effect.ignore(run("rollback to savepoint attempt"))
      const evaluate: Narrowing.Evaluate = (expressions, zone) => {
        if (isSlow || isLate()) return Effect.succeed(undefined)
        const values = valuesOf(expressions, parameters)
        const inZone = () => Effect.zipLeft(Effect.zipRight(run(`set local timezone = '${zone}'`), values), undo)
        return Effect.catchAll(zone === undefined ? values : inZone(), (error) => {
          isSlow = hasCode(error, /^57014$/)
          return Effect.as(undo, undefined)
        })
      }
      const found = yield* Narrowing.tablesOf(evaluate, text.replace(locking, ""), named, seed)
      if (found.length === 0) continue
      const [rows] = yield* valuesOf([stateOf(tables)])
      const values = named.map(({ where = new Map() }) => [...where].map((some) => some.flat().sort()).sort())
      return {
        tables: found.map(({ shown, where = new Map() }) => ({
          name: shown,
          columns: Array.from(where.keys(), (noted) => Secrets.columnOf(noted).column)
        })),
        state: rows ? JSON.stringify([rows, found.map(({ oid }) => oid), values]) : undefined
      } satisfies Difference
    }
    return undefined
  }).pipe(Effect.scoped)

/** Makes the function that asks about a load's rows. `rules` are the outbox's declared tables. */
export const make = (pool: Pool, rules: ReadonlyArray<Rule>): Ask => {
  // However many loads end at once, their questions take only one connection of the pool.
  const inTurn = Effect.unsafeMakeSemaphore(1).withPermits(1)
  let seed = 0
  return Effect.fnUntraced(function* (sent, tags) {
    const declared = declaredBy(tags, rules)
    if (declared.every(({ where }) => where === undefined)) return undefined
    const statements = sent
      .flatMap(({ parameters, text }) => split(text).map((text) => ({ text, parameters })))
      .filter((statement) => kindOf(statement) !== "other")
    if (statements.length === 0) return undefined
    const end = RealTime.now() + limits.all
    const options = { isLate: () => RealTime.now() > end, seed: seed++ }
    const asked = Effect.suspend(() =>
      options.isLate()
        ? Effect.succeed(undefined)
        : Effect.scoped(Effect.flatMap(pool, (own) => inTransaction(own, statements, declared, options)))
    )
    // An interruption would leave the connection in the midst of a query, so the transaction always runs to its end.
    const fiber = yield* Effect.forkDaemon(inTurn(Effect.catchAll(asked, () => Effect.succeed(undefined))))
    return Option.getOrUndefined(yield* RealTime.timeoutOption(Fiber.join(fiber), limits.all))
  })
}
