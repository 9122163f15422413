/**
 * Asks PostgreSQL which tables some statements read, for audits in tests. The statements run again in a read-only
 * transaction, whose locks then name the tables, including tables behind views, policies and functions.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Predicate from "effect/Predicate"
import type * as Scope from "effect/Scope"
import type { Answer, Database, Statements } from "../../cache/audit/UndeclaredTables.ts"
import { type Connection, driverErrorOf, type Failure, type Pool } from "../connection/Pool.ts"
import * as RealTime from "../connection/RealTime.ts"
import { timeLimits } from "../connection/TimeLimits.ts"
import * as TablesReadCache from "./TablesReadCache.ts"

const oidsOf = (names: string) =>
  `array(select to_regclass(name)::oid from json_array_elements_text(${names}::text::json) as name)::text`

/**
 * The transaction's first query. It sets the timeout, and resolves the table names in `$1` and `$2` to oids before a
 * load's statement can change the `search_path`. A statement that exceeds the timeout is only planned instead.
 */
const setupSql = () => `select ${oidsOf("$1")} as declared, ${oidsOf("$2")} as listed,
  set_config('statement_timeout', '${timeLimits.auditStatement}', true), set_config('jit', 'off', true)`

/**
 * A query for the tables that this transaction has locked for reading, except PostgreSQL's own and those that the load
 * has declared (`$1`). `listed` says whether a table is one of the outbox's (`$2`). A table's triggers cover its
 * partitions and children, so a partition or child counts as its ancestors do. Before PGlite 0.4, the only backend has
 * the id 0, and its locks have no `pid`.
 */
const locked = `with recursive read(member) as (
    select relation from pg_locks where coalesce(pid, 0) = pg_backend_pid() and locktype = 'relation' and relation >= 16384
      and mode in ('AccessShareLock', 'RowShareLock')),
  family(member, ancestor) as (
    select member, member from read union select member, inhparent from family join pg_inherits on inhrelid = ancestor)
select member::regclass::text as name, coalesce(bool_or(ancestor = any($2::text::oid[])), false)::text as listed
  from family join pg_class on oid = member and relkind in ('r', 'p', 'm', 'f') and relpersistence <> 't'
  group by member having not bool_or(
    coalesce(ancestor = any($1::text::oid[]), false) or ancestor <> member and ancestor in (select member from read))`

/**
 * The texts to try, in order, to make a statement take its locks: `explain analyze`, then plain `explain`, which does
 * not look into functions. The list is empty if the statement is not safe to repeat.
 */
const attemptsOf = (text: string, parameters: ReadonlyArray<unknown>): ReadonlyArray<string> => {
  // A text without parameters may have several statements, and the later statements would run without `explain`.
  if (parameters.length === 0 && /;.*(\b(commit|end|rollback|abort|prepare)\b|advisory)/is.test(text)) return []
  if (/^\s*set\s/i.test(text)) return [text]
  // A rollback does not release a session's advisory lock.
  return [...(/advisory/i.test(text) ? [] : [`explain (analyze, timing off) ${text}`]), `explain ${text}`]
}

/**
 * The codes of bad data, raised exceptions and syntax errors. Their messages may quote a value, which may be a secret.
 */
const quotesValues = /^(?:22|P0|42601)/

/** Describes the driver's own error. If its message may quote a value, only the code is given. */
const reasonOf = (failure: Failure): string => {
  const error = driverErrorOf(failure)
  const code = Predicate.hasProperty(error, "code") ? String(error.code) : ""
  return quotesValues.test(code) ? `it fails with PostgreSQL's error ${code}` : String(error)
}

/**
 * Whether a statement may read a table. Other statements, such as `lock` and `show`, cannot be planned, and give no
 * rows of a table. An unknown text is empty, and counts as a read.
 */
const mayRead = (text: string) => /^$|\bselect\b|^\s*(?:copy|execute)\b/i.test(text)

const inTransaction = Effect.fnUntraced(function* (
  { run }: Connection,
  statements: Statements,
  names: { readonly declared: ReadonlyArray<string>; readonly listed: ReadonlyArray<string> }
): Effect.fn.Return<Answer, Failure, Scope.Scope> {
  yield* Effect.acquireRelease(run("begin read only"), () => Effect.ignore(run("rollback")))
  const lists = [names.declared, names.listed].map((list) => JSON.stringify(list))
  const [oids] = yield* run<Record<keyof typeof names, string>>(setupSql(), lists)
  const unknown = new Map<string, string>()
  for (const [text, parameters] of statements) {
    let reason: string | undefined = "its text may have several statements, of which one outlasts the transaction"
    for (const attempt of attemptsOf(text, parameters)) {
      yield* run("savepoint attempt")
      reason = yield* Effect.match(run(attempt, parameters), { onFailure: reasonOf, onSuccess: () => undefined })
      if (reason === undefined) break
      yield* run("rollback to savepoint attempt")
    }
    if (reason !== undefined && mayRead(text)) unknown.set(text, reason)
  }
  const rows = yield* run<{ name: string; listed: string }>(locked, [oids?.declared, oids?.listed])
  return { tables: rows.map(({ listed, name }) => ({ name, isListed: listed === "true" })), unknown }
}, Effect.scoped)

/**
 * Makes the function that asks which tables a load's statements read. `listed` are the outbox's tables and `declared`
 * the load's tables, by their quoted names.
 */
export const make = (pool: Pool, listed: ReadonlyArray<string>): Database["ask"] => {
  const kept = TablesReadCache.make()
  return Effect.fnUntraced(function* (statements, declared) {
    const without = (reason: string): Answer => ({
      tables: [],
      unknown: new Map(Array.from(statements.keys(), (text) => [text, reason]))
    })
    const asked = pool.pipe(
      Effect.flatMap((own) =>
        kept(own, { statements, declared }, inTransaction(own, statements, { declared, listed }))
      ),
      Effect.scoped,
      Effect.catch((error) => Effect.succeed(without(reasonOf(error))))
    )
    // An interruption would leave the connection in the midst of a query, so the transaction always runs to its end.
    const fiber = yield* Effect.forkDetach(asked)
    const answer = yield* RealTime.joinWithin(fiber, timeLimits.auditTables)
    return Option.getOrElse(answer, () => without("the database has not answered in time"))
  })
}
