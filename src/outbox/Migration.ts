/** The statements that install the outbox and remove a rule. Any driver can run one statement, and it is atomic. */
import * as Names from "./Names.js"
import * as Noter from "./Noter.js"
import { body, identifier, literal } from "./Quote.js"
import type { Rule } from "./Rule.js"
import * as Table from "./Table.js"
import * as Triggers from "./Triggers.js"

/**
 * Runs the steps for the schema. All later statements on a table queue behind one that waits for a lock. So an attempt
 * waits for 100 ms, then gives up all its locks and lets them pass. The advisory lock makes migrations take turns.
 */
const statement = (schema: string | undefined, rules: ReadonlyArray<string>, steps: (schema: string) => string) => {
  const block = `do ${body(`declare
  root regclass;
  packs boolean;
  turn int;
  step record;
begin${steps(schema ?? Names.unknownSchema)}
end`)}`
  const own = literal(Names.ownSchema)
  const run =
    schema === undefined
      ? `execute format(${body(block.replaceAll("%", "%%").replaceAll(Names.unknownSchema, "%1$s"))}, coalesce((${Names.findSchema(rules)}
      ), case when has_database_privilege(current_database(), 'create') or has_schema_privilege(to_regnamespace(${own}), 'create')
        then ${own} else 'public' end));`
      : `${block};`
  return `do ${body(`declare
  usual text := current_setting('lock_timeout');
begin
  perform pg_advisory_xact_lock(hashtext('ghostdb_outbox'));
  perform set_config('lock_timeout', '100ms', true);
  for attempt in 1..120 loop
    begin
      ${run}
      perform set_config('lock_timeout', usual, true);
      return;
    exception when lock_not_available or deadlock_detected then
      perform pg_sleep(0.4);
    end;
  end loop;
  raise lock_not_available using message =
    'GhostDB outbox: another transaction has kept a table locked for a minute, so nothing is changed: try again later';
end`)}`
}

/** Everybody may look into the schema, as into `public`. The table has rights of its own. */
const createSchema = (schema: string) => `
  if to_regnamespace(${literal(identifier(schema))}) is null then
    create schema ${identifier(schema)};
    grant usage on schema ${identifier(schema)} to public;
  end if;`

/** PostgreSQL checks the unused query but does not plan it. That would run a policy, which may need a writer's setting. */
const probe = (schema: string, rule: Rule) =>
  `with unused as (select ${Noter.dataOf("r", rule)} from ${Names.table(rule)} as r)
  insert into ${Names.notes(schema)} (data) select null where false`

const install = (schema: string, rule: Rule, notifies: boolean) =>
  [
    `\n  root := ${literal(Names.table(rule))}::regclass;`,
    // A wrong column, or a missing right, must fail the migration.
    `\n  execute ${literal(probe(schema, rule))};`,
    Triggers.check(schema, rule),
    Noter.create(schema, rule, notifies),
    Triggers.replaceOthers(schema, rule),
    Triggers.create(schema, rule)
  ].join("")

/**
 * On busy tables, an attempt gets its locks only if it takes them in the same order as the writers do. So each attempt
 * tries the rules in another order, and the table of notes comes last, as it does in a write.
 */
const installAll = (schema: string, rules: ReadonlyArray<Rule>, notifies: boolean) => {
  const steps = rules.map((rule, at) => `\n  if turn = ${at} then${install(schema, rule, notifies)}\n  end if;`)
  return `${createSchema(schema)}${Table.create(schema)}
  for turn in select at from generate_series(0, ${rules.length - 1}) as at order by random() loop${steps.join("")}
  end loop;${Table.upgrade(schema)}`
}

/** Creates what is missing of the table of notes and of the rules' triggers. */
export const up = (schema: string | undefined, rules: ReadonlyArray<Rule>, notifies: boolean): string =>
  statement(
    schema,
    rules.map(({ name }) => name),
    (home) => installAll(home, rules, notifies)
  )

const drop = (schema: string, name: string) => `
  drop function if exists ${Names.noter(schema, name)}, ${Names.formerNoter(schema, name)} cascade;
  if to_regclass(${literal(Names.notes(schema))}) is not null then
    delete from ${Names.notes(schema)} where rule = ${literal(name)};
  end if;`

/** Drops the triggers and the notes of a rule. */
export const down = (schema: string | undefined, name: string): string =>
  statement(schema, [name], (home) =>
    // A process of 0.2.0 may have installed the rule a second time.
    schema === undefined
      ? `${drop(home, name)}
  if to_regprocedure(${literal(Names.formerNoter("public", name))}) is not null then${drop("public", name)}
  end if;`
      : drop(home, name)
  )
