/** The SQL of a program: its tables, the triggers by which the database records its own history, and its statements. */
import type { Touch } from "./History.ts"
import { type Alteration, counters, type Selection, type Statement, type Table, tables } from "./Program.ts"

/** Rows from this id on only make a statement large. Nobody reads them. */
const firstFiller = 100

const literal = (value: string | number | null) => (typeof value === "string" ? `'${value}'` : `${value}`)

/** The outbox's leases and marks go by these functions, so they give the program's times, which the sequences hold. */
export const virtualClock = `
  create schema model;
  create sequence model.time;
  create sequence model.start;
  select setval('model.start', 1);
  ${Object.entries({ now: "time", clock_timestamp: "time", pg_postmaster_start_time: "start" })
    .map(
      ([name, sequence]) => `
        alter function pg_catalog.${name}() rename to real_${name};
        create function pg_catalog.${name}() returns timestamptz language plpgsql stable
          as 'begin return to_timestamp(pg_sequence_last_value(''model.${sequence}'') / 1000.0); end';`
    )
    .join("")}`

export const recorder = `
  create table model.touches ("table" text, "row" jsonb, note text, changed text[], statement timestamptz);
  create function model.is_noting() returns boolean language sql
    as $$select current_setting('model.loses_notes', true) is distinct from 'on'$$;
  create function model.touch() returns trigger language plpgsql as $$begin
    insert into model.touches select tg_argv[0], "row", case when model.is_noting() then 'written' else 'lost' end,
        case when tg_op = 'UPDATE' then array(select key from jsonb_each(to_jsonb(new)) where value <> to_jsonb(old) -> key) end,
        statement_timestamp()
      from (values (to_jsonb(old)), (to_jsonb(new))) as changed ("row") where "row" is not null or tg_op = 'TRUNCATE';
    return null;
  end$$;
  create function model.rows_of(name text, out rows json) language plpgsql as $$begin
    execute format('select to_json(array(select r from %s as r where id < ${firstFiller}))', name) into rows;
  end$$;`

const columns = `id int not null, org int, team text, stamp int not null, ${counters.map((name) => `${name} int default 0`)}`

export const tablesIn = (schema: string): string => `
  create schema ${schema};
  set search_path = ${schema};
  create table users (${columns}, primary key (id));
  create table todos (${columns}, foreign key (org) references users on delete cascade on update cascade);
  create table events (${columns}) partition by list (org);
  create table events_1 partition of events for values in (1);
  create table events_2 partition of events for values in (2);
  create table events_rest partition of events default;
  ${tables
    .map(
      (table) => `
        insert into ${table} values (1, 1, 'x', 0), (2, 2, 'y', 0), (3, 3, null, 0);
        create trigger touch after insert or update or delete on ${table}
          for each row execute function model.touch('${schema}.${table}');
        create trigger touch_all after truncate on ${table} execute function model.touch('${schema}.${table}');`
    )
    .join("")}`

/** After `lose notes`, the table of notes refuses a transaction's rows, as a damaged one would. */
export const losesNotes = "alter table ghostdb.ghostdb_outbox add check (model.is_noting())"

/** Drops the function that runs the layers' frequent queries. */
export const dropQueryFunction =
  "do $$begin execute 'drop function ' || (select oid::regprocedure from pg_proc where proname ^@ 'ghostdb_queries_'); end$$"

/** Records a change that no trigger sees. */
export const touchesAll = (table: string, note: Touch["note"] = "none"): string =>
  `insert into model.touches values (${table}, null, '${note}')`

/**
 * Gives the `touches` since its last run, the `rows` of their tables, and the `disabled` tables. It leaves other tables
 * alone, since a transaction that is still open may have locked them.
 */
export const observation = `
  with touches as (delete from model.touches returning *)
  select array(select to_json(touches) from touches) as touches,
    (select json_object_agg("table", model.rows_of("table")) from (select distinct "table" from touches) as tables) as rows,
    array(select relnamespace::regnamespace || '.' || relname from pg_class
      where oid in (select tgrelid from pg_trigger where tgenabled = 'D')) as disabled`

export const query = (table: Table, selections: ReadonlyArray<Selection>): string => {
  const matches = (selection: Selection) =>
    Object.entries(selection)
      .map(([column, values]) =>
        values.map((value) => (value === null ? `${column} is null` : `${column} = ${literal(value)}`)).join(" or ")
      )
      .reduce((all, one) => `${all} and (${one})`, `id < ${firstFiller}`)
  return `select id, org, team, stamp from ${table} where ${selections.map(matches).join(" or ")}`
}

export const statement = (
  { do: kind, filler, id, increments, keepsStamp, set, table }: Statement,
  stamp: number
): string => {
  const changes = [
    ...Object.entries({ ...set }).map(([column, value]) => `${column} = ${literal(value)}`),
    ...(increments ? [`${increments} = ${increments} + 1`] : []),
    `stamp = ${keepsStamp ? "stamp" : stamp}`
  ]
  const update = `update ${table} set ${changes.join(", ")} where id = ${id}`
  const row = Object.values({ id, org: id, team: null, ...set, stamp }).map(literal)
  const insert = `insert into ${table} select ${row.join(", ")}`
  const fillers = `select ${firstFiller} + n, null::int, 'z', 0 from generate_series(1, ${filler}) as n`
  switch (kind) {
    case "update":
      return update
    case "put":
      return `with changed as (${update} returning 1) ${insert} where not exists (table changed)`
    case "merge":
      return `merge into ${table} using (select) as one on id = ${id} when matched then update set ${changes.join(", ")}`
    case "delete":
      return `delete from ${table} where id = ${id}`
    case "insert":
      return filler === undefined ? insert : `${insert} union all ${fillers} on conflict do nothing`
    case "truncate":
      return `truncate ${table} cascade`
  }
}

export const alteration = ({ do: kind, table }: Alteration): string => {
  const block = (name: Table, ...statements: ReadonlyArray<string>) =>
    `do $$begin ${statements.join("; ")}; ${touchesAll(`current_schema || '.${name}'`)}; end$$`
  switch (kind) {
    case "lose notes":
      return "set local model.loses_notes = 'on'"
    case "enable triggers":
      return block(table, `alter table ${table} enable trigger user`)
    case "disable triggers":
      return block(table, `alter table ${table} disable trigger user, enable trigger touch, enable trigger touch_all`)
    case "drop partition":
      return block("events", "drop table events_1")
  }
}
