/**
 * The PL/pgSQL function by which the cache runs `EXPLAIN` and its key lookups (queries for the keys of a join) on the
 * application's own connections. A call is one statement without `BEGIN`, so it suits a pooler in transaction mode. Its
 * block is read-only and always rolled back, with its settings and locks, and an error is a value. So it cannot end or
 * change a transaction that it happens to run in.
 *
 * It runs with its caller's rights and `search_path`, so everybody may call it. Its parameters have no names, which
 * keeps it out of the APIs that tools such as PostgREST make of a schema. Its signature and answer are a stored format.
 */
import * as Effect from "effect/Effect"
import { driverErrorOf } from "../connection/Pool.ts"
import { dollarQuoted, literal } from "../declare/Quote.ts"
import type { Settings, Source } from "./Statement.ts"

export const signatureOf = (name: string): string => `${name}(json, json, json)`

/** The name of the statement that the function prepares. */
export const prepared = "ghostdb_plan"

/** A prepared statement survives a rollback, and behind a pooler only this call can drop it. */
const deallocate = `if statement is not null and exists (select from pg_prepared_statements where name = '${prepared}') then
      deallocate ${prepared};
    end if;`

const source = `  declare
    statement text := $2 ->> 'text';
    step record;
    answer text;
    answers text[] := '{}';
    failure json;
  begin
    ${deallocate}
    begin
      perform set_config('transaction_read_only', 'on', true);
      for step in select * from json_array_elements($1) loop
        perform set_config(step.value ->> 0, step.value ->> 1, true);
      end loop;
      if statement is not null then
        execute format('prepare ${prepared} (%s) as %s', (select string_agg(format_type(value::oid, null), ', ' order by at)
          from json_array_elements_text($2 -> 'types') with ordinality as types (value, at)), statement);
      end if;
      for step in select * from json_array_elements_text($3) loop
        execute step.value into answer;
        answers := answers || answer;
      end loop;
      raise sqlstate 'GDB00';
    exception
      when sqlstate 'GDB00' then null;
      when query_canceled or others then failure := json_build_object('code', sqlstate, 'message', sqlerrm);
    end;
    ${deallocate}
    return json_build_object('answers', answers, 'failure', failure);
  end`

/** The PL/pgSQL that installs the function. It never replaces one, so a changed source needs another name. */
export const install = (name: string): string => `
  if to_regprocedure(${literal(signatureOf(name))}) is null then
    create function ${signatureOf(name)} returns json language plpgsql as ${dollarQuoted(source)};
    grant execute on function ${signatureOf(name)} to public;
  end if;`

export interface Call {
  readonly settings: Settings
  /** A statement to prepare, with the oids of its parameters' types. */
  readonly statement?: { readonly text: string; readonly types: ReadonlyArray<number> }
  /** Queries that each give one value. */
  readonly queries: ReadonlyArray<string>
  /** When its answer is of no more use, by the monotonic clock. */
  readonly deadline?: number
}

/** An error of PostgreSQL with its SQLSTATE, or one of the driver. */
export interface Failure {
  readonly code: string
  readonly message: string
}

/**
 * Those of the application's local settings that a plan or a key lookup needs. The others may differ in each request,
 * or cannot be made here.
 */
export const settingsForPlanning = (settings: Settings): Settings =>
  settings.filter(([name]) => !/^(?:\w+_timeout|transaction_\w+|application_name)$/i.test(name))

/** These are applied after the application's settings, so that those cannot undo them. */
const guards: Settings = [
  ["lock_timeout", "50"],
  ["jit", "off"],
  ["max_parallel_workers_per_gather", "0"],
  ["client_min_messages", "error"]
]

/** Calls the function of this quoted name on a pool, and gives the value of each query as a text. */
export const call = (
  name: string,
  { run }: Source,
  { deadline, queries, settings, statement }: Call
): Effect.Effect<ReadonlyArray<string>, Failure> => {
  const parameters = [[...settingsForPlanning(settings), ...guards], statement ?? {}, queries].map((value) =>
    JSON.stringify(value)
  )
  return Effect.suspend(() =>
    run(`select ${name}($1::text::json, $2::text::json, $3::text::json)::text as answer`, parameters, deadline)
  ).pipe(
    Effect.map((text): { answers: ReadonlyArray<string>; failure: Failure | null } => JSON.parse(text)),
    Effect.catchDefect(Effect.fail),
    Effect.mapError((error): Failure => {
      const { code = "", message = String(error) } = Object(driverErrorOf(error))
      return { code: String(code), message: String(message) }
    }),
    Effect.flatMap(({ answers, failure }) => (failure === null ? Effect.succeed(answers) : Effect.fail(failure)))
  )
}
