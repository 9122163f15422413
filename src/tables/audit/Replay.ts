/**
 * Goes through a load's statements again, for audits in tests. That happens in one snapshot of a read-only transaction,
 * where each query is examined under the load's own settings. Whatever fails, gives no answer.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Semaphore from "effect/Semaphore"
import type { Statement } from "../../cache/audit/UndeclaredRows.ts"
import type { Connection, Failure, Pool } from "../connection/Pool.ts"
import * as RealTime from "../connection/RealTime.ts"
import { timeLimits } from "../connection/TimeLimits.ts"
import { qualified } from "../declare/Quote.ts"
import type { Rule } from "../declare/Rule.ts"
import * as Secrets from "../declare/Secrets.ts"
import * as TableTags from "../declare/TableTags.ts"
import { codeOf, split } from "../text/Tokens.ts"
import { firstWordOf } from "../text/WriteDetection.ts"
import * as Shadows from "./Shadows.ts"

/**
 * The settings of the transaction. Fewer digits hide the order in which floats were summed, and a merge join would undo
 * the orders that `Narrowing.ts` tries.
 */
const settings = () =>
  Object.entries({
    statement_timeout: timeLimits.auditStatement,
    jit: "off",
    max_parallel_workers_per_gather: 0,
    extra_float_digits: -3,
    enable_mergejoin: "off"
  }).map(([name, value]) => `set_config('${name}', '${value}', true)`)

/** A table that a load has declared, by its quoted name. */
export interface Declared extends Pick<Shadows.Table, "where" | "ignored"> {
  readonly id: string
}

/**
 * The columns whose changes do not reach a reader. A layer may have several declarations of one table, and the triggers
 * of each expire only the tags of its own columns.
 */
const ignoredFor = (where: TableTags.Values | undefined, declarations: ReadonlyArray<Rule>) => {
  const recording = (noted: string) =>
    declarations.filter(({ columns }) => columns.includes(Secrets.columnOf(noted).column))
  const ignoredByAll = (some: ReadonlyArray<Rule>) =>
    some[0]?.ignoredColumns?.filter((column) => some.every((rule) => rule.ignoredColumns?.includes(column))) ?? []
  return [...new Set((where ? Array.from(where.keys(), recording) : [declarations]).flatMap(ignoredByAll))]
}

/** The tables among `rules` that a load with these tags has declared. */
export const declaredBy = (tags: ReadonlyArray<string>, rules: ReadonlyArray<Rule>): ReadonlyArray<Declared> => {
  const tagOf = ({ schema, table }: Rule) => TableTags.ofTable(schema, table)
  const ids = new Map(rules.map((rule) => [tagOf(rule), qualified(rule.schema, rule.table)]))
  return [...ids].flatMap(([tag, id]) => {
    const where = tags.includes(tag) ? undefined : TableTags.valuesIn(tags, tag)
    const declarations = rules.filter((rule) => tagOf(rule) === tag)
    return where?.size === 0 ? [] : [{ id, where, ignored: ignoredFor(where, declarations) }]
  })
}

/** Joins declarations with what the catalog says. Two that share rows, as with a partition, each count as `all`. */
const tablesOf = (declared: ReadonlyArray<Declared>, catalog: string): ReadonlyArray<Shadows.Table> => {
  const relations: ReadonlyArray<Shadows.Relation | null> = JSON.parse(catalog)
  const tables = declared.flatMap(({ ignored, where }, at) => {
    const relation = relations[at]
    return relation ? [{ ...relation, ignored, where }] : []
  })
  const overlaps = (one: Shadows.Table) =>
    tables.some((other) => other !== one && (other.family.includes(one.oid) || one.family.includes(other.oid)))
  return tables.map((table) => (overlaps(table) ? { ...table, where: undefined } : table))
}

/** Matches the locking clause at a query's end, which a read-only transaction refuses. */
const locking = /\bfor\s+(?:update|no\s+key\s+update|share|key\s+share)\b[\w\s",.]*$/i

const kindOf = ({ text }: Statement): "setting" | "query" | "other" => {
  const word = firstWordOf(text)
  // A rollback does not release a session's advisory lock.
  if (/advisory\w*"?\s*\(/i.test(text)) return "other"
  if (word === "set") return /^\s*set\s+(?:transaction|constraints)\b/i.test(codeOf(text)) ? "other" : "setting"
  if (word === "reset" || (word === "select" && /\bset_config\b/i.test(text))) return "setting"
  return ["select", "with", "table", "values"].includes(word) ? "query" : "other"
}

/** One query of a load, with what is needed to examine it. */
export interface Query extends Statement, Pick<Connection, "run"> {
  /** The tables that the load has declared. */
  readonly tables: ReadonlyArray<Shadows.Table>
  /** Those of them that the query may name. */
  readonly named: ReadonlyArray<Shadows.Table>
  /** Whether the load has changed a setting before the query. */
  readonly hasSettings: boolean
  /** Undoes the statements that have examined the query. After a failed one, nothing else works. */
  readonly undo: Effect.Effect<void>
  readonly isLate: () => boolean
}

type Examine<A> = (query: Query) => Effect.Effect<A | undefined, Failure>

/** The texts of some expressions. */
export const valuesOf = (
  run: Connection["run"],
  expressions: ReadonlyArray<string>,
  parameters: ReadonlyArray<unknown> = []
): Effect.Effect<ReadonlyArray<string>, Failure> =>
  Effect.map(
    run<{ readonly list: string }>(`select json_build_array(${expressions.join(", ")})::text as list`, parameters),
    ([row]) => JSON.parse(row?.list ?? "[]")
  )

const inTransaction = Effect.fnUntraced(function* <A>(
  { run }: Connection,
  statements: ReadonlyArray<Statement>,
  declared: ReadonlyArray<Declared>,
  examine: Examine<A>,
  isLate: () => boolean
) {
  yield* Effect.acquireRelease(run("begin isolation level repeatable read read only"), () =>
    Effect.ignore(run("rollback"))
  )
  const [catalog = "[]"] = yield* valuesOf(run, [Shadows.catalog(declared.map(({ id }) => id)), ...settings()])
  const undo = Effect.ignore(run("rollback to savepoint attempt"))
  let tables = tablesOf(declared, catalog)
  let [hasSavepoint, hasSettings] = [false, false]
  for (const statement of statements) {
    const { parameters, text } = statement
    if (isLate()) break
    if (kindOf(statement) === "setting") {
      yield* run(text, parameters)
      // The role and the `search_path` decide which policies apply, and which table a name means.
      const known = tables.map((table) => ({ ...table, id: qualified(table.schema, table.name) }))
      const [again = "[]"] = yield* valuesOf(run, [Shadows.catalog(known.map(({ id }) => id))])
      tables = tablesOf(known, again)
      hasSavepoint = false
      hasSettings = true
      continue
    }
    const named = tables.filter((table) => Shadows.isIn(text, table))
    if (named.length === 0) continue
    if (!hasSavepoint) yield* run("savepoint attempt")
    hasSavepoint = true
    const unlocked = text.replace(locking, "")
    const found = yield* examine({ text: unlocked, parameters, run, tables, named, hasSettings, undo, isLate })
    if (found !== undefined) return found
  }
  return undefined
}, Effect.scoped)

/** Examines the queries among a load's statements in their order, and gives the first finding. */
export type Replay = <A>(
  sent: ReadonlyArray<Statement>,
  declared: ReadonlyArray<Declared>,
  examine: Examine<A>
) => Effect.Effect<A | undefined>

export const make = (pool: Pool): Replay => {
  // However many loads end at once, their questions take only one connection of the pool.
  const inTurn = Semaphore.makeUnsafe(1).withPermits(1)
  return Effect.fnUntraced(function* (sent, declared, examine) {
    const statements = sent
      .flatMap(({ parameters, text }) => split(text).map((text) => ({ text, parameters })))
      .filter((statement) => kindOf(statement) !== "other")
    if (statements.length === 0) return undefined
    const end = RealTime.now() + timeLimits.auditDetails
    const isLate = () => RealTime.now() > end
    const asked = Effect.suspend(() =>
      isLate()
        ? Effect.succeed(undefined)
        : Effect.scoped(Effect.flatMap(pool, (own) => inTransaction(own, statements, declared, examine, isLate)))
    )
    // An interruption would leave the connection in the midst of a query, so the transaction always runs to its end.
    const fiber = yield* Effect.forkDetach(inTurn(Effect.catch(asked, () => Effect.succeed(undefined))))
    return Option.getOrUndefined(yield* RealTime.joinWithin(fiber, timeLimits.auditDetails))
  })
}
