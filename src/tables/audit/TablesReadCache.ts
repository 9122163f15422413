/**
 * Caches which tables `TablesRead.ts` has found for a list of statements. A test suite repeats a few queries very
 * often, and finding their tables takes at least six statements. A cached answer takes only one statement, which checks
 * that the schema, the roles and the `search_path` are unchanged.
 */
import * as Effect from "effect/Effect"
import type { Answer, Statements } from "../../cache/audit/UndeclaredTables.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import type { Connection, Failure } from "../connection/Pool.ts"

const maxEntries = 1000

/** The condition that an object is a user's. PostgreSQL's own objects have lower ids. */
const isUserObject = "oid >= 16384"

/**
 * A query for a hash of everything that decides which tables a statement locks: relations, views, policies, roles and
 * the `search_path`. It returns no row if the statements in `$1`, a view or a policy may call a function that reads a
 * table, since the locks then also depend on rows and parameters. A function counts as reading unless its source, in
 * SQL or PL/pgSQL, shows that it does not.
 */
const fingerprintQuery = `with recursive
  functions as (select oid, lower(proname) as name, lower(prosrc) as source, prolang from pg_proc
    where ${isUserObject} and prorettype <> 'trigger'::regtype and prolang not in (select oid from pg_language where lanname in ('c', 'internal'))),
  reading as (
    select oid, name from functions where source = '' or source ~ '\\m(from|table|execute|set|set_config)\\M'
      or prolang not in (select oid from pg_language where lanname in ('sql', 'plpgsql'))
    union select functions.oid, functions.name from functions join reading on strpos(source, reading.name) > 0)
select md5(concat(current_user, current_setting('search_path'),
  array(select (oid, relname, relnamespace, relowner, relrowsecurity, relforcerowsecurity) from pg_class
    where ${isUserObject} and relpersistence <> 't' order by oid),
  array(select (oid, xmin) from pg_rewrite where ${isUserObject} order by oid), array(select (oid, xmin) from pg_policy order by oid),
  array(select (inhrelid, inhparent) from pg_inherits order by 1), array(select (roleid, member) from pg_auth_members order by 1),
  array(select (oid, nspname) from pg_namespace order by oid), array(select (oid, rolsuper, rolbypassrls) from pg_roles order by oid))) as schema
where not exists (select from reading where strpos(lower($1::text), name) > 0
  or exists (select from pg_depend where refclassid = 'pg_proc'::regclass and refobjid = reading.oid))`

/**
 * Matches a statement whose parameters may set the role or the `search_path`. A program's own settings do not match,
 * since their names have a dot.
 */
const setsSession = /set_config\s*\((?!\s*'\w+\.)/i

/** Gives the answer for some statements and their declared tables. It runs `ask` unless it has kept an answer. */
export type TablesReadCache = (
  connection: Connection,
  question: { readonly statements: Statements; readonly declared: ReadonlyArray<string> },
  ask: Effect.Effect<Answer, Failure>
) => Effect.Effect<Answer, Failure>

export const make = (): TablesReadCache => {
  const answers = new Lru<string, Answer>(maxEntries)
  return Effect.fnUntraced(function* ({ run }, { declared, statements }, ask) {
    const [found] = yield* run<{ readonly schema: string }>(fingerprintQuery, [[...statements.keys()].join("\n")])
    if (found === undefined) return yield* ask
    const texts = Array.from(statements, ([text, values]) => [text, setsSession.test(text) ? values.map(String) : []])
    const key = JSON.stringify([found.schema, declared, texts])
    const answer = answers.use(key) ?? (yield* ask)
    if (answer.unknown.size === 0) answers.set(key, answer)
    return answer
  })
}
