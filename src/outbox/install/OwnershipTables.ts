/**
 * The SQL that makes the ownership tables, which say which cache takes each table's queue of change records (the
 * triggers' log of changed rows). A record is deleted once its entries are invalidated, so a queue can serve only one
 * cache. The SQL calls an ownership a claim, and the table of records `notes`.
 *
 * The tables are unlogged, so that no publication includes them. Layers (each running `Outbox.layer`) use them only
 * through two functions, and so need no grant. Row-level security could also spare the grants, but it fails the
 * `pg_dump` of a role that only reads.
 *
 * | column         | meaning                                                                                 |
 * | -------------- | --------------------------------------------------------------------------------------- |
 * | `claims.state` | as `{ holders: [{ cache: ID, … }, …], … }`. The last holder owns the queue              |
 * | `claims.heir`  | the id of the cache to which an administrator hands the queue                           |
 * | `claims.epoch` | a number that grows with each change of a `state`. The highest is the outbox's epoch    |
 * | `layers.held`  | for each queue that a running layer owns, the id by which its cache counts as running   |
 * | `layers.place` | the oids of the database and the table, so that rows in a copy of either do not count   |
 * | `layers.seen`  | when the layer has last reported                                                        |
 * | `layers.until` | when the layer counts as ended, unless it reports again                                 |
 */

import { dollarQuoted, literal, qualified } from "../../tables/declare/Quote.ts"
import * as Names from "../declare/Names.ts"

const layersTable = (schema: string) => qualified(schema, Names.ownershipTables[1])

const tablesIn = (schema: string) => [Names.ownershipTable(schema), layersTable(schema)]

const signaturesIn = (schema: string) => [`${Names.ownershipFunction(schema)}(jsonb)`, Names.epoch(schema)]

const asOwner = "returns text language plpgsql security definer set search_path = pg_catalog, pg_temp set jit = off"

/** Returns null unless the caller may delete all records, by its privileges and by any row security policy. */
const requireDeleteRight = (schema: string) => `
  if not exists (
    select from pg_class as notes, pg_roles where notes.oid = to_regclass(${literal(Names.records(schema))}) and rolname = caller
      and has_table_privilege(caller, notes.oid, 'delete')
      and (not relrowsecurity or rolbypassrls or pg_has_role(caller, relowner, 'usage') or exists (
        select from pg_policy, unnest(polroles) as member
        where polrelid = notes.oid and polpermissive and polcmd in ('d', '*') and pg_get_expr(polqual, polrelid) = 'true'
          and (member = 0 or pg_has_role(caller, member, 'usage'))))
  ) then
    return null;
  end if;`

/**
 * Stores the layer's `changes`, unless the epoch shows that another layer has changed an ownership meanwhile. An `heir`
 * that takes over becomes the only holder, and so the first, and is then cleared.
 */
const storeChanges = (schema: string, claims: string) => `
  if $1 -> 'changes' <> '{}' then
    lock table ${claims} in exclusive mode;
    if ${Names.epoch(schema)} = $1 ->> 'epoch' then
      insert into ${claims} as claim (queue, state, epoch)
      select key, value, greatest(($1 ->> 'epoch')::bigint + 1, (extract(epoch from now()) * 1000000)::bigint) from jsonb_each($1 -> 'changes')
      on conflict (queue) do update
      set state = excluded.state, epoch = excluded.epoch, heir = nullif(claim.heir, excluded.state #>> '{holders,0,cache}');
    end if;
  end if;`

/** Registers the layer as running for the interval `lease` if it owns a queue, and drops layers that have lapsed. */
const reportRunning = (layers: string) => `
  if current_setting('transaction_read_only')::boolean then null;
  elsif $1 -> 'held' = '{}' then
    delete from ${layers} where id = $1 ->> 'layer';
  else
    insert into ${layers} values ($1 ->> 'layer', $1 -> 'held', here, now(), now() + ($1 ->> 'lease')::interval)
    on conflict (id) do update set held = excluded.held, place = excluded.place, seen = excluded.seen, until = excluded.until;
    delete from ${layers} where id in (select id from ${layers} where until < now() for update skip locked);
  end if;`

const returnQueues = (claims: string, layers: string) => `
  return (
    with running as materialized (
      select held, floor(extract(epoch from max(seen)) * 1000) as seen from ${layers} where until > now() and place = here group by held)
    select json_build_object('epoch', coalesce(max(epoch), 0)::text, 'now', floor(extract(epoch from now()) * 1000), 'queues',
      json_object_agg(queue, json_build_object('claim', state, 'heir', heir,
        'running', array(select json_build_object('cache', held ->> queue, 'seen', seen) from running where jsonb_exists(held, queue))))
        filter (where jsonb_exists($1 -> 'queues', queue)))
    from ${claims});`

/**
 * The body of the function that a layer calls. Its JSON argument and its result, with times in milliseconds:
 *
 *     { layer: "x", lease: "15200 milliseconds", held: { Q: ID }, queues: [Q], epoch: OLD, changes: { Q: STATE } }
 *     { epoch: NEW, now: 1700000000000, queues: { Q: { claim: STATE, heir: null, running: [{ cache: ID, seen }] } } }
 */
const ownershipBody = (schema: string) => {
  const [claims, layers] = [Names.ownershipTable(schema), layersTable(schema)]
  return `declare
  caller name := coalesce(nullif(current_setting('role'), 'none'), session_user);
  here text := (select concat(oid, '/', to_regclass(${literal(layers)})::oid) from pg_database where datname = current_database());
begin${requireDeleteRight(schema)}${storeChanges(schema, claims)}${reportRunning(layers)}${returnQueues(claims, layers)}
end`
}

/** Replaces a new table's default privileges: those who may read the records may read it, as a backup needs. */
const restrict = (schema: string, table: string) => {
  const grantees = (name: string) =>
    `select distinct case grantee when 0 then 'public' else grantee::regrole::text end as name
        from pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner))) where oid = ${literal(name)}::regclass`
  return `
      for step in ${grantees(table)} and grantee <> relowner loop
        execute ${literal(`revoke all on ${table} from `)} || step.name;
      end loop;
      for step in ${grantees(Names.records(schema))} and privilege_type = 'SELECT'
          and (not relrowsecurity or grantee = relowner or grantee in (select oid from pg_roles where rolbypassrls)) loop
        execute ${literal(`grant select on ${table} to `)} || step.name;
      end loop;`
}

/** The PL/pgSQL that creates what is missing. If its role may not, the layers go on without owners. */
export const create = (schema: string): string => {
  const [tables, signatures] = [tablesIn(schema), signaturesIn(schema)]
  const found = [
    ...tables.map((name) => `to_regclass(${literal(name)})`),
    ...signatures.map((name) => `to_regprocedure(${literal(name)})`)
  ]
  const epochBody = `begin return (select coalesce(max(epoch), 0) from ${Names.ownershipTable(schema)}); end`
  return `
  if num_nulls(${found.join(", ")}) > 0
    and (select pg_has_role(relowner, 'member') from pg_class where oid = ${literal(Names.records(schema))}::regclass)
  then
    begin
      create unlogged table if not exists ${Names.ownershipTable(schema)} (
        queue text primary key, state jsonb not null, heir text, epoch bigint not null) with (vacuum_truncate = false);
      create unlogged table if not exists ${layersTable(schema)} (
        id text primary key, held jsonb not null, place text not null, seen timestamptz not null, until timestamptz not null
      ) with (vacuum_truncate = false);${tables.map((table) => restrict(schema, table)).join("")}
      create or replace function ${signatures[0]} ${asOwner} as ${dollarQuoted(ownershipBody(schema))};
      create or replace function ${signatures[1]} ${asOwner} as ${dollarQuoted(epochBody)};
      grant execute on function ${signatures.join(", ")} to public;
    exception when insufficient_privilege then null;
    end;
  end if;`
}

/** The PL/pgSQL that drops the tables and the functions, if `condition` holds and its role owns them. */
export const drop = (schema: string, condition: string): string => `
  if to_regclass(${literal(Names.ownershipTable(schema))}) is not null and ${condition} then
    begin
      drop function if exists ${signaturesIn(schema).join(", ")};
      drop table if exists ${tablesIn(schema).join(", ")};
    exception when insufficient_privilege then null;
    end;
  end if;`

/**
 * The condition that the ownership tables are installed beside the table of records with this oid, by a role that has
 * its owner's rights. Anybody else's functions could keep the layers from their records.
 */
export const areInstalled = (records: string): string => `exists (
  select from pg_class as notes where oid = ${records}
    and 2 = (select count(*) from pg_class where relname in (${Names.ownershipTables.map(literal)}) and relnamespace = notes.relnamespace)
    and 2 = (select count(*) from pg_proc where proname in (${Names.ownershipFunctions.map(literal)}) and pronamespace = notes.relnamespace
      and has_function_privilege(oid, 'execute') and pg_has_role(proowner, notes.relowner, 'member')))`
