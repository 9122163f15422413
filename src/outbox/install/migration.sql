do $ghostdb___$
declare
  usual text := current_setting('lock_timeout');
  usual_jit text := current_setting('jit');
  usual_messages text := current_setting('client_min_messages');
  deadlock_timeout int := extract(epoch from current_setting('deadlock_timeout')::interval) * 1000;
  home text;
  locks text[];
  works text[];
  refusal text;
  may_commit boolean;
  is_stepwise boolean;
  done int := 0;
  last int;
  since timestamptz;
  wanted record;
  target regclass;
  tables regclass[];
  exclusive regclass[];
  vacuumed oid[];
  contested regclass[] := '{}';
  blockers text[];
  patience int := 100;
  is_patient boolean;
  began timestamptz;
  wait int;
begin
  perform pg_advisory_xact_lock(hashtext('ghostdb_outbox'));
  home := 'ghostdb';

  -- Each step has a query for the tables that it must lock, and its work.
  locks[1] := $ghostdb$

  select member, true as is_exclusive from to_regclass('"ghostdb"."ghostdb_outbox"') as member
  where member is not null and to_regclass('"ghostdb"."ghostdb_outbox_new"') is null
$ghostdb$;
  works[1] := $ghostdb__$
do $ghostdb_$
declare
  root regclass;
  packs boolean;
  step record;
begin
  if to_regnamespace('"ghostdb"') is null then
    create schema "ghostdb";
    grant usage on schema "ghostdb" to public;
  end if;
  if to_regclass('"ghostdb"."ghostdb_outbox"') is null then
    create table "ghostdb"."ghostdb_outbox" (
      id bigint generated always as identity,
      rule text not null,
      data jsonb not null,
      noted timestamptz not null default clock_timestamp(),
      due timestamptz not null default '-infinity',
      error text
    );
  end if;
  root := to_regclass('"users"');
  if root is null then
    raise undefined_table using message = 'GhostDB outbox: the rule "names" names the table ' || '"users"'
      || ', which does not exist. Create it before this migration. Name it as PostgreSQL does, without quotes and in its exact case, and give the option schema if the search_path does not find it';
  end if;
  for step in select name, (select min(attname::text) from pg_attribute
      where attrelid = root and lower(replace(attname, '_', '')) = lower(replace(name, '_', ''))) as meant
    from unnest(array['id']::name[] || array[]::name[]) as name
    where not exists (select from pg_attribute where attrelid = root and attname = name)
  loop
    raise undefined_column using message = 'GhostDB outbox: the rule "names" names the column "' || step.name || '", which the table '
      || '"users"' || ' lacks. Name it as PostgreSQL does, without quotes and in its exact case' || coalesce(': "' || step.meant || '"', '');
  end loop;
  for step in select attname from (with recursive tree (member) as (select root union select inhrelid::regclass from tree, lateral (select inhrelid
    from pg_inherits where inhparent = member and (select relpersistence from pg_class where oid = inhrelid) <> 't' offset 0) as children
  ) select member from tree) as members, lateral (select attname from pg_attribute
    where attrelid = member and attname = any (array['id']::name[]) and attgenerated = 'v' offset 0) as virtual
  where cardinality(array['id']::name[]::name[]) > 0 and current_setting('server_version_num')::int >= 180000 loop
    raise exception using message = 'GhostDB outbox: the rule "names" names the virtual column "' || step.attname || '" of ' || '"users"'
      || ', which is null in a trigger. Make it stored, or name the columns that it is made of';
  end loop;
  for step in select computed.attname from pg_attribute as computed
    join pg_attrdef on (adrelid, adnum) = (computed.attrelid, computed.attnum)
    join pg_depend on classid = 'pg_attrdef'::regclass and objid = pg_attrdef.oid and refclassid = 'pg_class'::regclass
    join pg_attribute as source on (source.attrelid, source.attnum) = (refobjid, refobjsubid)
    where cardinality(array[]::name[]::name[]) > 0 and current_setting('server_version_num')::int >= 180000 and computed.attrelid = root and computed.attgenerated = 'v'
      and source.attname = any (array[]::name[]) and computed.attname <> all (array[]::name[])
  loop
    raise exception using message = 'GhostDB outbox: the rule "names" ignores a column of ' || '"users"'
      || ' from which the virtual column "' || step.attname || '" is computed. Put both into ignoredColumns, or neither';
  end loop;
  execute 'with unused as (select jsonb_build_object(''id'', to_jsonb(r."id") #>> ''{}'') from "users" as r)
  insert into "ghostdb"."ghostdb_outbox" (data) select null where false';
  -- All triggers of a rule's name share one function.
  for step in select distinct tgrelid::regclass as other from pg_trigger
  where tgfoid in (to_regprocedure('"ghostdb"."ghostdb_note_names"()'), to_regprocedure('"ghostdb"."ghostdb_outbox_names"()')) loop
    if not array['id']::name[] <@ array(select attname from pg_attribute where attrelid = step.other) then
      raise exception using message = 'the rule "names" is also installed on the table ' || step.other || ', which lacks one of its columns: give the rule another name, or run the SQL of Outbox.removal("names") first';
    end if;
  end loop;
  if to_regclass('"ghostdb"."ghostdb_outbox_new"') is null then
    alter table "ghostdb"."ghostdb_outbox"
      drop constraint if exists ghostdb_outbox_pkey,
      add primary key (id, noted),
      add if not exists size int not null default 1,
      add if not exists xid bigint not null default 0,
      add if not exists postponed bigint,
      add if not exists replicas text,
      set (vacuum_truncate = false);
    alter table "ghostdb"."ghostdb_outbox" alter xid set default txid_current(), alter data set storage external;
    drop index if exists "ghostdb"."ghostdb_outbox_due", "ghostdb"."ghostdb_outbox_noted", "ghostdb"."ghostdb_outbox_postponed", "ghostdb"."ghostdb_outbox_rejected";
    create index ghostdb_outbox_new on "ghostdb"."ghostdb_outbox" (rule, xid, id) where error is null and postponed is null;
    create index ghostdb_outbox_postponed on "ghostdb"."ghostdb_outbox" (rule, postponed, id) where error is null and postponed is not null;
    create index ghostdb_outbox_rejected on "ghostdb"."ghostdb_outbox" (rule) where error is not null;
    for step in select pubname from pg_publication_tables where schemaname = 'ghostdb' and tablename = 'ghostdb_outbox' loop
      raise warning 'GhostDB outbox: the publication % includes ghostdb_outbox, so a subscriber that lacks this table stops replicating', step.pubname
        using hint = 'Run the SQL of Outbox.migration([], { schema: "ghostdb" }) on each subscriber.';
    end loop;
  end if;
  if to_regclass('"ghostdb"."ghostdb_outbox_last_loss"') is null then
    create sequence "ghostdb"."ghostdb_outbox_last_loss";
    grant select on "ghostdb"."ghostdb_outbox_last_loss" to public;
  end if;
  if to_regprocedure('"ghostdb"."ghostdb_queries_74143863"(text, text, text, text, text)') is null then
    begin
      create function "ghostdb"."ghostdb_queries_74143863"(text, text, text, text, text) returns text language plpgsql
      set plan_cache_mode = force_generic_plan set enable_seqscan = off set enable_bitmapscan = off set jit = off
      as $ghostdb$
declare
  answer record;
begin case
  when $5 = 'wait' then
    select current_setting('transaction_isolation') as level, txid_current_snapshot()::text as snapshot, concat(concat_ws(' ', case when has_schema_privilege(to_regnamespace('"ghostdb"'), 'usage') then
    concat(to_regclass('"ghostdb"."ghostdb_outbox"')::oid, '/', to_regclass('"ghostdb"."ghostdb_outbox_new"')::oid) end, case when has_schema_privilege(to_regnamespace('"public"'), 'usage') then
    concat(to_regclass('"public"."ghostdb_outbox"')::oid, '/', to_regclass('"public"."ghostdb_outbox_new"')::oid) end, (select sum(hashtext(xmin::text)) from pg_proc
    where proname > 'ghostdb_note_' and proname < 'ghostdb_outbox`' and pronamespace in (to_regnamespace('"ghostdb"'), to_regnamespace('"public"')))), '/', (extract(epoch from pg_postmaster_start_time()) * 1000000)::bigint) as rough_stamp, array_to_json(array(select found.* from jsonb_to_recordset($1::text::jsonb) as ranges (low bigint, high bigint, place bigint), lateral (
      select json_build_object('rule', rule,'xid', xid,'size', size,'postponed', postponed,'replicas', replicas,'content', case when postponed is null and due <= now() and size <= 100 then json_build_object('id', note.id::text, 'noted', noted, 'data', data::text) end) from "ghostdb"."ghostdb_outbox" as note, generate_series(note.id, note.id) where note.id between coalesce(low, (~((place & 34359738367) << 27)) - 134217727) and coalesce(high, (~((place & 34359738367) << 27))) and error is null and (low = 0 or jsonb_exists((select $2::text::jsonb), rule)) order by note.id limit 201
    ) as found
    where current_setting('transaction_isolation') <> 'serializable' and txid_visible_in_snapshot(coalesce(place, 0), txid_current_snapshot()) limit 201))::text as seen into answer;
  when $5 = 'remove' and current_setting('transaction_isolation') = 'repeatable read' then
    with found as materialized (
      select address from jsonb_to_recordset($1::text::jsonb)
          as given (id bigint, noted timestamptz, rule text, data jsonb, is_unleased boolean),
        lateral (select note.ctid as address from "ghostdb"."ghostdb_outbox" as note, generate_series(note.id, note.id) where note.id between given.id and given.id and coalesce(note.noted = given.noted, note.rule = given.rule and note.data = given.data)
    and (is_unleased is null or due <= now()) and (note.xmax = '0' or (
  select txid_visible_in_snapshot(horizon + ((note.xmax::text::bigint - horizon) << 32 >> 32), snapshot)
  from txid_current_snapshot() as snapshot, txid_snapshot_xmax(snapshot) as horizon)) order by note.id
          limit 1 for update of note skip locked) as one
      where given.id = given.id + 0
    ), gone as (delete from "ghostdb"."ghostdb_outbox" as note using found where current_setting('transaction_isolation') <> 'serializable' and ctid = address returning true)
    select current_setting('transaction_isolation') as level, (current_setting('transaction_isolation') <> 'serializable' and concat(set_config('ghostdb.reads_packs', 'on', true), set_config('synchronous_commit', 'off', true)) <> '')::text as is_fit, count(*)::text as gone from gone into answer;
  when $5 = 'remove' then
    with found as materialized (
      select address from jsonb_to_recordset($1::text::jsonb)
          as given (id bigint, noted timestamptz, rule text, data jsonb, is_unleased boolean),
        lateral (select note.ctid as address from "ghostdb"."ghostdb_outbox" as note, generate_series(note.id, note.id) where note.id between given.id and given.id and coalesce(note.noted = given.noted, note.rule = given.rule and note.data = given.data)
    and (is_unleased is null or due <= now()) order by note.id
          limit 1 for update of note skip locked) as one
      where given.id = given.id + 0
    ), gone as (delete from "ghostdb"."ghostdb_outbox" as note using found where current_setting('transaction_isolation') <> 'serializable' and ctid = address returning true)
    select current_setting('transaction_isolation') as level, (current_setting('transaction_isolation') <> 'serializable' and concat(set_config('ghostdb.reads_packs', 'on', true), set_config('synchronous_commit', 'off', true)) <> '')::text as is_fit, count(*)::text as gone from gone into answer;
  when $5 = 'lease' and current_setting('transaction_isolation') = 'repeatable read' then
    with seen as materialized (
      select *, case when is_wanted and is_new then
        (select ctid from "ghostdb"."ghostdb_outbox" as note where ctid = address and due <= now() and (note.xmax = '0' or (
  select txid_visible_in_snapshot(horizon + ((note.xmax::text::bigint - horizon) << 32 >> 32), snapshot)
  from txid_current_snapshot() as snapshot, txid_snapshot_xmax(snapshot) as horizon)) for update skip locked) end as locked
      from (select found.* from jsonb_to_recordset($1::text::jsonb) as ranges (low bigint, high bigint, place bigint), lateral (
      select json_build_object('rule', rule,'xid', xid,'size', size,'postponed', postponed,'replicas', replicas) as fields, note.ctid as address, xid as writer, size as weight,
    postponed is null as is_new, xid >= $3::text::bigint and xid < $4::text::bigint and jsonb_exists((select $2::text::jsonb), rule) as is_wanted from "ghostdb"."ghostdb_outbox" as note, generate_series(note.id, note.id) where note.id between coalesce(low, (~((place & 34359738367) << 27)) - 134217727) and coalesce(high, (~((place & 34359738367) << 27))) and error is null and (low = 0 or jsonb_exists((select $2::text::jsonb), rule)) order by note.id limit 201
    ) as found
    where (select (current_setting('transaction_isolation') <> 'serializable' and concat(set_config('ghostdb.reads_packs', 'on', true), set_config('synchronous_commit', 'off', true)) <> '')) and txid_visible_in_snapshot(coalesce(place, 0), txid_current_snapshot()) limit 201) as glance
    ), taken as (
      update "ghostdb"."ghostdb_outbox" as note set due = clock_timestamp() + interval '500 milliseconds' from seen where current_setting('transaction_isolation') <> 'serializable' and ctid = locked and weight = weight + 0
        and writer <> all (array(select writer from seen where is_wanted and locked is distinct from address))
        and (select count(*) <= 200 and sum(weight) filter (where is_wanted) <= 1000 from seen)
      returning json_build_object('rule', rule,'xid', xid,'size', size,'postponed', postponed,'replicas', replicas,'content', json_build_object('id', note.id::text, 'noted', noted, 'data', data::text)) as fields
    ) select current_setting('transaction_isolation') as level, txid_current_snapshot()::text as snapshot, concat(concat_ws(' ', case when has_schema_privilege(to_regnamespace('"ghostdb"'), 'usage') then
    concat(to_regclass('"ghostdb"."ghostdb_outbox"')::oid, '/', to_regclass('"ghostdb"."ghostdb_outbox_new"')::oid) end, case when has_schema_privilege(to_regnamespace('"public"'), 'usage') then
    concat(to_regclass('"public"."ghostdb_outbox"')::oid, '/', to_regclass('"public"."ghostdb_outbox_new"')::oid) end, (select sum(hashtext(xmin::text)) from pg_proc
    where proname > 'ghostdb_note_' and proname < 'ghostdb_outbox`' and pronamespace in (to_regnamespace('"ghostdb"'), to_regnamespace('"public"')))), '/', (extract(epoch from pg_postmaster_start_time()) * 1000000)::bigint) as rough_stamp, array_to_json(array(select fields from seen))::text as seen, array_to_json(array(select fields from taken))::text as taken into answer;
  when $5 = 'lease' then
    with seen as materialized (
      select *, case when is_wanted and is_new then
        (select ctid from "ghostdb"."ghostdb_outbox" as note where ctid = address and due <= now() for update skip locked) end as locked
      from (select found.* from jsonb_to_recordset($1::text::jsonb) as ranges (low bigint, high bigint, place bigint), lateral (
      select json_build_object('rule', rule,'xid', xid,'size', size,'postponed', postponed,'replicas', replicas) as fields, note.ctid as address, xid as writer, size as weight,
    postponed is null as is_new, xid >= $3::text::bigint and xid < $4::text::bigint and jsonb_exists((select $2::text::jsonb), rule) as is_wanted from "ghostdb"."ghostdb_outbox" as note, generate_series(note.id, note.id) where note.id between coalesce(low, (~((place & 34359738367) << 27)) - 134217727) and coalesce(high, (~((place & 34359738367) << 27))) and error is null and (low = 0 or jsonb_exists((select $2::text::jsonb), rule)) order by note.id limit 201
    ) as found
    where (select (current_setting('transaction_isolation') <> 'serializable' and concat(set_config('ghostdb.reads_packs', 'on', true), set_config('synchronous_commit', 'off', true)) <> '')) and txid_visible_in_snapshot(coalesce(place, 0), txid_current_snapshot()) limit 201) as glance
    ), taken as (
      update "ghostdb"."ghostdb_outbox" as note set due = clock_timestamp() + interval '500 milliseconds' from seen where current_setting('transaction_isolation') <> 'serializable' and ctid = locked and weight = weight + 0
        and writer <> all (array(select writer from seen where is_wanted and locked is distinct from address))
        and (select count(*) <= 200 and sum(weight) filter (where is_wanted) <= 1000 from seen)
      returning json_build_object('rule', rule,'xid', xid,'size', size,'postponed', postponed,'replicas', replicas,'content', json_build_object('id', note.id::text, 'noted', noted, 'data', data::text)) as fields
    ) select current_setting('transaction_isolation') as level, txid_current_snapshot()::text as snapshot, concat(concat_ws(' ', case when has_schema_privilege(to_regnamespace('"ghostdb"'), 'usage') then
    concat(to_regclass('"ghostdb"."ghostdb_outbox"')::oid, '/', to_regclass('"ghostdb"."ghostdb_outbox_new"')::oid) end, case when has_schema_privilege(to_regnamespace('"public"'), 'usage') then
    concat(to_regclass('"public"."ghostdb_outbox"')::oid, '/', to_regclass('"public"."ghostdb_outbox_new"')::oid) end, (select sum(hashtext(xmin::text)) from pg_proc
    where proname > 'ghostdb_note_' and proname < 'ghostdb_outbox`' and pronamespace in (to_regnamespace('"ghostdb"'), to_regnamespace('"public"')))), '/', (extract(epoch from pg_postmaster_start_time()) * 1000000)::bigint) as rough_stamp, array_to_json(array(select fields from seen))::text as seen, array_to_json(array(select fields from taken))::text as taken into answer;
  when $5 = 'poll' then
    select current_setting('transaction_isolation') as level, txid_current_snapshot()::text as snapshot, concat(concat_ws(' ', case when has_schema_privilege(to_regnamespace('"ghostdb"'), 'usage') then
    concat(to_regclass('"ghostdb"."ghostdb_outbox"')::oid, '/', to_regclass('"ghostdb"."ghostdb_outbox_new"')::oid) end, case when has_schema_privilege(to_regnamespace('"public"'), 'usage') then
    concat(to_regclass('"public"."ghostdb_outbox"')::oid, '/', to_regclass('"public"."ghostdb_outbox_new"')::oid) end, (select sum(hashtext(xmin::text)) from pg_proc
    where proname > 'ghostdb_note_' and proname < 'ghostdb_outbox`' and pronamespace in (to_regnamespace('"ghostdb"'), to_regnamespace('"public"')))), '/', (extract(epoch from pg_postmaster_start_time()) * 1000000)::bigint) as rough_stamp, array_to_json(array(select found.* from jsonb_to_recordset($1::text::jsonb) as ranges (low bigint, high bigint, place bigint), lateral (
      select json_build_object('rule', rule,'xid', xid,'size', size,'postponed', postponed,'replicas', replicas,'age', date_part('epoch', clock_timestamp() - noted)) from "ghostdb"."ghostdb_outbox" as note, generate_series(note.id, note.id) where note.id between coalesce(low, (~((place & 34359738367) << 27)) - 134217727) and coalesce(high, (~((place & 34359738367) << 27))) and error is null and (low = 0 or jsonb_exists((select $2::text::jsonb), rule)) order by note.id limit 201
    ) as found
    where current_setting('transaction_isolation') <> 'serializable' and txid_visible_in_snapshot(coalesce(place, 0), txid_current_snapshot()) limit 201))::text as seen into answer;
  end case;
  return to_json(answer);
end
$ghostdb$;
    exception when others then
      raise warning 'GhostDB outbox: writes cost more CPU time, because the function for the queries of its layer cannot be created: %', sqlerrm;
    end;
  end if;
end
$ghostdb_$
$ghostdb__$;

  locks[2] := $ghostdb$

  select member, is_exclusive from cast('"users"' as regclass) as root,
    lateral (select (
      not exists (select from pg_inherits where inhrelid = root)
      and case (select relkind from pg_class where oid = root)
        when 'r' then not exists (select from pg_inherits where inhparent = root)
        when 'p' then current_setting('server_version_num')::int >= 150000
          and not exists (select from (with recursive tree (member) as (select root union select inhrelid::regclass from tree, lateral (select inhrelid
    from pg_inherits where inhparent = member and (select relpersistence from pg_class where oid = inhrelid) <> 't' offset 0) as children
  ) select member from tree) as members, lateral (select relkind from pg_class where oid = member offset 0) as class where relkind = 'f')
        else false end) as packs) as way, lateral (
    select member, state is null as is_exclusive from (
    select member, due.*, tgenabled::text
    from (with recursive tree (member) as (select root union select inhrelid::regclass from tree, lateral (select inhrelid
    from pg_inherits where inhparent = member and (select relpersistence from pg_class where oid = inhrelid) <> 't' offset 0) as children
  ) select member from tree) as members, lateral (select relkind, relispartition from pg_class where oid = member offset 0) as class, lateral (values
      ('ghostdb_on_row_names', 'after insert or update or delete', 'for each row', case when packs and relkind = 'r' then 'R' else 'A' end),
      ('ghostdb_on_truncate_names', 'before truncate', 'for each statement', 'A'),
      ('ghostdb_on_insert_names', 'after insert', 'referencing new table as new_rows for each statement', case when packs then 'O' end),
      ('ghostdb_on_update_names', 'after update', 'referencing old table as old_rows new table as new_rows for each statement', case when packs then 'O' end),
      ('ghostdb_on_delete_names', 'after delete', 'referencing old table as old_rows for each statement', case when packs then 'O' end),
      ('ghostdb_on_merge_names', 'before update', E'for each statement when (set_config(''ghostdb.updating_aeb24056'', case when pg_trigger_depth() = 0 and current_query() ~* E''^\\\\s*update\\\\s+("?\\\\w+"?\\\\.)?"?users"?\\\\s[^;]*;?\\\\s*$'' and strpos(coalesce(current_setting(''ghostdb.updating_aeb24056'', true), ''''), extract(epoch from statement_timestamp())::text) = 0 then ''plain '' else '''' end || extract(epoch from statement_timestamp())::text, true) is null)',
        case when packs and (relkind = 'p') and (select has_function_privilege('public', 'set_config(text, text, boolean)', 'execute') and has_function_privilege('public', 'current_setting(text, boolean)', 'execute') and has_function_privilege('public', 'current_query()', 'execute') and has_function_privilege('public', 'statement_timestamp()', 'execute') and has_function_privilege('public', 'pg_trigger_depth()', 'execute')) then 'O' end),
      ('ghostdb_on_leave_names', 'after delete', 'for each row when (case when current_setting(''ghostdb.updating_aeb24056'', true) > '''' and current_setting(''ghostdb.updating_aeb24056'', true) = extract(epoch from statement_timestamp())::text then set_config(''ghostdb.moving_aeb24056'', extract(epoch from statement_timestamp())::text, true) > '''' end)',
        case when packs and (relkind = 'p' or relispartition) and (select has_function_privilege('public', 'set_config(text, text, boolean)', 'execute') and has_function_privilege('public', 'current_setting(text, boolean)', 'execute') and has_function_privilege('public', 'current_query()', 'execute') and has_function_privilege('public', 'statement_timestamp()', 'execute') and has_function_privilege('public', 'pg_trigger_depth()', 'execute')) then 'O' end),
      ('ghostdb_on_enter_names', 'after insert', 'for each row when (current_setting(''ghostdb.moving_aeb24056'', true) > '''' and current_setting(''ghostdb.moving_aeb24056'', true) = extract(epoch from statement_timestamp())::text)',
        case when packs and (relkind = 'p' or relispartition) and (select has_function_privilege('public', 'set_config(text, text, boolean)', 'execute') and has_function_privilege('public', 'current_setting(text, boolean)', 'execute') and has_function_privilege('public', 'current_query()', 'execute') and has_function_privilege('public', 'statement_timestamp()', 'execute') and has_function_privilege('public', 'pg_trigger_depth()', 'execute')) then 'O' end)
    ) as due (name, event, level, state)
    left join lateral (select tgname, tgenabled from pg_trigger where tgrelid = member and tgname = name offset 0) as has on true
    where (relkind <> 'f' or level = 'for each row')) as triggers where tgenabled is distinct from state
    union all select member, true from (with recursive tree (member) as (select root union select inhrelid::regclass from tree, lateral (select inhrelid
    from pg_inherits where inhparent = member and (select relpersistence from pg_class where oid = inhrelid) <> 't' offset 0) as children
  ) select member from tree) as members join pg_trigger on tgrelid = member
    join pg_proc on pg_proc.oid = tgfoid join pg_namespace on pg_namespace.oid = pronamespace
    where proname = any (array['ghostdb_note_names', 'ghostdb_outbox_names']::name[])
      and tgfoid is distinct from to_regprocedure('"ghostdb"."ghostdb_note_names"()')
  ) as changes order by member <> root
$ghostdb$;
  works[2] := $ghostdb__$
do $ghostdb_$
declare
  root regclass;
  packs boolean;
  step record;
begin
  root := '"users"'::regclass;
  create or replace function "ghostdb"."ghostdb_note_names"() returns trigger language plpgsql security definer
  set search_path = pg_catalog, pg_temp set lock_timeout = '5s' as $ghostdb$
  declare
    list text := coalesce(current_setting('ghostdb.notes_ghostdb', true), '');
    changes jsonb[];
    note jsonb;
    note_id bigint;
    added int;
    packs refcursor;
    detail text;
    ignored text;
  begin
    begin
      if tg_op = 'UPDATE' and tg_level = 'STATEMENT' then changes := array(select jsonb_build_object('id', to_jsonb(r."id") #>> '{}') from old_rows as r union all select jsonb_build_object('id', to_jsonb(r."id") #>> '{}') from new_rows as r limit 1001);
      elsif tg_level = 'ROW' then
        begin
          changes := case tg_op when 'INSERT' then array[jsonb_build_object('id', to_jsonb(new."id") #>> '{}')] when 'DELETE' then array[jsonb_build_object('id', to_jsonb(old."id") #>> '{}')]
            else array[jsonb_build_object('id', to_jsonb(old."id") #>> '{}'), jsonb_build_object('id', to_jsonb(new."id") #>> '{}')] end;
        exception when datatype_mismatch then
          -- A column's type has changed since this session made its plan.
          execute 'select case $3 when ''INSERT'' then array[jsonb_build_object(''id'', to_jsonb(($2)."id") #>> ''{}'')] when ''DELETE'' then array[jsonb_build_object(''id'', to_jsonb(($1)."id") #>> ''{}'')]
            else array[jsonb_build_object(''id'', to_jsonb(($1)."id") #>> ''{}''), jsonb_build_object(''id'', to_jsonb(($2)."id") #>> ''{}'')] end' into changes using old, new, tg_op;
        end;
      elsif tg_op = 'INSERT' then changes := array(select jsonb_build_object('id', to_jsonb(r."id") #>> '{}') from new_rows as r limit 1001);
      elsif tg_op = 'DELETE' then changes := array(select jsonb_build_object('id', to_jsonb(r."id") #>> '{}') from old_rows as r limit 1001);
      end if;
      if cardinality(changes) <= 2 and changes[1] = changes[cardinality(changes)] then
        note := changes[1];
        -- The short path: one row, and the transaction's first note.
        if list = '' and not (tg_level = 'ROW' and current_setting('session_replication_role') = 'replica') then
          lock table "ghostdb"."ghostdb_outbox" in row exclusive mode nowait;
          insert into "ghostdb"."ghostdb_outbox" (id, rule, data, size) overriding system value values ((~((txid_current() & 34359738367) << 27)), 'names', note, 1);
          list := set_config('ghostdb.notes_ghostdb', ',["names","' || (~((txid_current() & 34359738367) << 27))::text || '",' || note::text || ']', true);
          return null;
        end if;
      elsif cardinality(changes) = 0 then
        return null;
      elsif cardinality(changes) <= 1000 then
        select jsonb_agg(distinct change), count(distinct change) into note, added from unnest(changes) as change;
      end if;
    exception when others then
      -- A note that the short path could not write is tried again below.
      if note is null then
        raise warning using message = 'GhostDB outbox: a change is not noted for the rule "names": ' || sqlerrm;
        begin
          -- A sequence keeps its value even if the table is gone, and makes no writer wait for another.
          perform setval('"ghostdb"."ghostdb_outbox_last_loss"', (extract(epoch from clock_timestamp()) * 1000)::bigint);
        exception when others then
        end;
        return null;
      end if;
    end;
    -- Each turn writes one note. Only a large statement and TRUNCATE have several.
    loop
      if note is null or not ascii(list) > ascii(' ') then
        begin
          if note is null and packs is null then
            open packs no scroll for execute 'select jsonb_agg(jsonb_build_object(''id'', c0)), count(*)::int
              from (select *, (row_number() over () - 1) / 1000 as pack from (select distinct * from (' || 'select 0, to_jsonb(r."id") #>> ''{}'' from ' || case tg_op
              when 'UPDATE' then 'old_rows as r union all ' || 'select 0, to_jsonb(r."id") #>> ''{}'' from ' || 'new_rows'
              when 'INSERT' then 'new_rows' when 'DELETE' then 'old_rows' else tg_relid::regclass::text
            end || ' as r) as texts (nothing, c0)) as once) as packed group by pack';
            if tg_op = 'TRUNCATE' and row_security_active(tg_relid) then
              raise warning using message = 'GhostDB outbox: a change is not noted for the rule "names": ' || 'row-level security may hide truncated rows';
              begin
                -- A sequence keeps its value even if the table is gone, and makes no writer wait for another.
                perform setval('"ghostdb"."ghostdb_outbox_last_loss"', (extract(epoch from clock_timestamp()) * 1000)::bigint);
              exception when others then
              end;
            end if;
          end if;
          if note is null then
            fetch packs into note, added;
            exit when not found;
          end if;
          if not ascii(list) > ascii(' ') then
            perform set_config('lock_timeout', '250ms', true);
            if list = '' then
              lock table "ghostdb"."ghostdb_outbox" in row exclusive mode;
              perform set_config('lock_timeout', '5s', true);
              -- A subscriber may undo the list after each row, so there the table tells of an earlier note.
              if tg_level = 'ROW' and current_setting('session_replication_role') = 'replica' and current_setting('transaction_isolation') <> 'serializable' then
                execute 'select case when exists (select from "ghostdb"."ghostdb_outbox" where id = $1 and xid = txid_current()) then ''*1'' else '''' end' into list using (~((txid_current() & 34359738367) << 27));
              end if;
            else
              -- A transaction that has waited for the table in vain must not wait again for each row.
              lock table "ghostdb"."ghostdb_outbox" in row exclusive mode nowait;
            end if;
          end if;
          if not ascii(list) > ascii(' ') then
            note_id := (~((txid_current() & 34359738367) << 27)) - case when list ^@ '*' then substr(list, 2)::int else octet_length(list) end;
            insert into "ghostdb"."ghostdb_outbox" (id, rule, data, size) overriding system value values (note_id, 'names', note, coalesce(added, 1));
          end if;
        exception when others then
          -- PostgreSQL has already doomed this transaction, so it has no change that could be lost.
          get stacked diagnostics detail = pg_exception_detail;
          if sqlstate = '40001' and detail like '%during conflict % checking%' then raise; end if;
          raise warning using message = 'GhostDB outbox: a change is not noted for the rule "names": ' || sqlerrm;
          begin
            -- A sequence keeps its value even if the table is gone, and makes no writer wait for another.
            perform setval('"ghostdb"."ghostdb_outbox_last_loss"', (extract(epoch from clock_timestamp()) * 1000)::bigint);
          exception when others then
          end;
          if note is not null and octet_length(list) < 32768 then
            perform set_config('ghostdb.notes_ghostdb', ' ' || ',["names","' || ((~((txid_current() & 34359738367) << 27)) - case when list ^@ '*' then substr(list, 2)::int else octet_length(list) end)::text || '",' || note::text || ']' || list, true);
          end if;
          begin close packs; exception when others then end;
          return null;
        end;
      end if;
      if ascii(list) > ascii(' ') then
        -- Nothing would catch a timeout here. An assignment costs less than PERFORM.
        ignored := set_config('lock_timeout', '0', true);
        note_id := (~((txid_current() & 34359738367) << 27)) - case when list ^@ '*' then substr(list, 2)::int else octet_length(list) end;
        insert into "ghostdb"."ghostdb_outbox" (id, rule, data, size) overriding system value values (note_id, 'names', note, coalesce(added, 1));
      end if;
      list := set_config('ghostdb.notes_ghostdb', case when packs is not null or list ^@ '*' or octet_length(list) > 32768
        then '*' || ((~((txid_current() & 34359738367) << 27)) - note_id + 1) else ',["names","' || note_id::text || '",' || note::text || ']' || list end, true);
      if packs is null then return null; end if;
      note := null;
    end loop;
    close packs;
    return null;
  end
$ghostdb$;
  revoke all on function "ghostdb"."ghostdb_note_names"() from public;
  if exists (
    select from pg_attribute where attname = any (array['id']::name[])
    and (attrelid = root or attrelid in (select tgrelid from pg_trigger where tgfoid = to_regprocedure('"ghostdb"."ghostdb_note_names"()')))
    and atttypid <> all (array['int2', 'int4', 'int8', 'numeric', 'text', 'varchar', 'bpchar', 'uuid', 'bool']::regtype[])
  ) then
    alter function "ghostdb"."ghostdb_note_names"() set timezone = 'UTC' set datestyle = 'ISO' set intervalstyle = 'postgres' set bytea_output = 'hex' set extra_float_digits = 1;
  end if;
  for step in
    select tgfoid::regprocedure as noter, format('%I.ghostdb_outbox', nspname) as notes,
      array_agg(format('drop trigger if exists %I on %s', tgname, member) order by member <> root) as drops
    from (with recursive tree (member) as (select root union select inhrelid::regclass from tree, lateral (select inhrelid
    from pg_inherits where inhparent = member and (select relpersistence from pg_class where oid = inhrelid) <> 't' offset 0) as children
  ) select member from tree) as members join pg_trigger on tgrelid = member
    join pg_proc on pg_proc.oid = tgfoid join pg_namespace on pg_namespace.oid = pronamespace
    where proname = any (array['ghostdb_note_names', 'ghostdb_outbox_names']::name[])
      and tgfoid is distinct from to_regprocedure('"ghostdb"."ghostdb_note_names"()')
    group by tgfoid, nspname
  loop
    execute array_to_string(step.drops, ';');
    if not exists (select from pg_trigger where tgfoid = step.noter and tgrelid not in (with recursive tree (member) as (select root union select inhrelid::regclass from tree, lateral (select inhrelid
    from pg_inherits where inhparent = member and (select relpersistence from pg_class where oid = inhrelid) <> 't' offset 0) as children
  ) select member from tree))
      and step.noter::text <> step.noter::oid::text then
      execute format('drop function %s', step.noter);
    end if;
    if to_regclass(step.notes) <> '"ghostdb"."ghostdb_outbox"'::regclass then
      execute format('with moved as (delete from %s where rule = $1 returning data, noted) insert into %s (rule, data, noted)
        select $1, jsonb_path_query(data, ''lax $[*]''), noted from moved',
        step.notes, '"ghostdb"."ghostdb_outbox"') using 'names';
    end if;
  end loop;
  packs := (
      not exists (select from pg_inherits where inhrelid = root)
      and case (select relkind from pg_class where oid = root)
        when 'r' then not exists (select from pg_inherits where inhparent = root)
        when 'p' then current_setting('server_version_num')::int >= 150000
          and not exists (select from (with recursive tree (member) as (select root union select inhrelid::regclass from tree, lateral (select inhrelid
    from pg_inherits where inhparent = member and (select relpersistence from pg_class where oid = inhrelid) <> 't' offset 0) as children
  ) select member from tree) as members, lateral (select relkind from pg_class where oid = member offset 0) as class where relkind = 'f')
        else false end);
  -- A table that was attached with a row trigger of its own cannot get the copy of its parent's.
  for step in select member, tgname from (with recursive tree (member) as (select root union select inhrelid::regclass from tree, lateral (select inhrelid
    from pg_inherits where inhparent = member and (select relpersistence from pg_class where oid = inhrelid) <> 't' offset 0) as children
  ) select member from tree) as members
    join pg_class on pg_class.oid = member and relispartition and member <> root
    join pg_trigger on tgrelid = member and tgname = any (array['ghostdb_on_row_names', 'ghostdb_on_leave_names', 'ghostdb_on_enter_names']::name[])
    where not exists (select from pg_depend where classid = 'pg_trigger'::regclass and objid = pg_trigger.oid and deptype = 'P')
  loop
    execute format('drop trigger if exists %I on %s', step.tgname, step.member);
  end loop;
  for step in 
    select member, due.*, tgenabled::text
    from (with recursive tree (member) as (select root union select inhrelid::regclass from tree, lateral (select inhrelid
    from pg_inherits where inhparent = member and (select relpersistence from pg_class where oid = inhrelid) <> 't' offset 0) as children
  ) select member from tree) as members, lateral (select relkind, relispartition from pg_class where oid = member offset 0) as class, lateral (values
      ('ghostdb_on_row_names', 'after insert or update or delete', 'for each row', case when packs and relkind = 'r' then 'R' else 'A' end),
      ('ghostdb_on_truncate_names', 'before truncate', 'for each statement', 'A'),
      ('ghostdb_on_insert_names', 'after insert', 'referencing new table as new_rows for each statement', case when packs then 'O' end),
      ('ghostdb_on_update_names', 'after update', 'referencing old table as old_rows new table as new_rows for each statement', case when packs then 'O' end),
      ('ghostdb_on_delete_names', 'after delete', 'referencing old table as old_rows for each statement', case when packs then 'O' end),
      ('ghostdb_on_merge_names', 'before update', E'for each statement when (set_config(''ghostdb.updating_aeb24056'', case when pg_trigger_depth() = 0 and current_query() ~* E''^\\\\s*update\\\\s+("?\\\\w+"?\\\\.)?"?users"?\\\\s[^;]*;?\\\\s*$'' and strpos(coalesce(current_setting(''ghostdb.updating_aeb24056'', true), ''''), extract(epoch from statement_timestamp())::text) = 0 then ''plain '' else '''' end || extract(epoch from statement_timestamp())::text, true) is null)',
        case when packs and (relkind = 'p') and (select has_function_privilege('public', 'set_config(text, text, boolean)', 'execute') and has_function_privilege('public', 'current_setting(text, boolean)', 'execute') and has_function_privilege('public', 'current_query()', 'execute') and has_function_privilege('public', 'statement_timestamp()', 'execute') and has_function_privilege('public', 'pg_trigger_depth()', 'execute')) then 'O' end),
      ('ghostdb_on_leave_names', 'after delete', 'for each row when (case when current_setting(''ghostdb.updating_aeb24056'', true) > '''' and current_setting(''ghostdb.updating_aeb24056'', true) = extract(epoch from statement_timestamp())::text then set_config(''ghostdb.moving_aeb24056'', extract(epoch from statement_timestamp())::text, true) > '''' end)',
        case when packs and (relkind = 'p' or relispartition) and (select has_function_privilege('public', 'set_config(text, text, boolean)', 'execute') and has_function_privilege('public', 'current_setting(text, boolean)', 'execute') and has_function_privilege('public', 'current_query()', 'execute') and has_function_privilege('public', 'statement_timestamp()', 'execute') and has_function_privilege('public', 'pg_trigger_depth()', 'execute')) then 'O' end),
      ('ghostdb_on_enter_names', 'after insert', 'for each row when (current_setting(''ghostdb.moving_aeb24056'', true) > '''' and current_setting(''ghostdb.moving_aeb24056'', true) = extract(epoch from statement_timestamp())::text)',
        case when packs and (relkind = 'p' or relispartition) and (select has_function_privilege('public', 'set_config(text, text, boolean)', 'execute') and has_function_privilege('public', 'current_setting(text, boolean)', 'execute') and has_function_privilege('public', 'current_query()', 'execute') and has_function_privilege('public', 'statement_timestamp()', 'execute') and has_function_privilege('public', 'pg_trigger_depth()', 'execute')) then 'O' end)
    ) as due (name, event, level, state)
    left join lateral (select tgname, tgenabled from pg_trigger where tgrelid = member and tgname = name offset 0) as has on true
    where (relkind <> 'f' or level = 'for each row')
    and (state is null) = (tgname is not null) and (member = root or not relispartition or not level ^@ 'for each row')
  loop
    if step.state is null then
      execute format('drop trigger if exists %I on %s', step.name, step.member);
    else
      begin
        execute format('create trigger %I %s on %s %s execute function %s', step.name, step.event, step.member, step.level, '"ghostdb"."ghostdb_note_names"()');
      exception when duplicate_object then
        -- Another migration has made it after this transaction's snapshot.
      end;
    end if;
  end loop;
  for step in 
    select member, due.*, tgenabled::text
    from (with recursive tree (member) as (select root union select inhrelid::regclass from tree, lateral (select inhrelid
    from pg_inherits where inhparent = member and (select relpersistence from pg_class where oid = inhrelid) <> 't' offset 0) as children
  ) select member from tree) as members, lateral (select relkind, relispartition from pg_class where oid = member offset 0) as class, lateral (values
      ('ghostdb_on_row_names', 'after insert or update or delete', 'for each row', case when packs and relkind = 'r' then 'R' else 'A' end),
      ('ghostdb_on_truncate_names', 'before truncate', 'for each statement', 'A'),
      ('ghostdb_on_insert_names', 'after insert', 'referencing new table as new_rows for each statement', case when packs then 'O' end),
      ('ghostdb_on_update_names', 'after update', 'referencing old table as old_rows new table as new_rows for each statement', case when packs then 'O' end),
      ('ghostdb_on_delete_names', 'after delete', 'referencing old table as old_rows for each statement', case when packs then 'O' end),
      ('ghostdb_on_merge_names', 'before update', E'for each statement when (set_config(''ghostdb.updating_aeb24056'', case when pg_trigger_depth() = 0 and current_query() ~* E''^\\\\s*update\\\\s+("?\\\\w+"?\\\\.)?"?users"?\\\\s[^;]*;?\\\\s*$'' and strpos(coalesce(current_setting(''ghostdb.updating_aeb24056'', true), ''''), extract(epoch from statement_timestamp())::text) = 0 then ''plain '' else '''' end || extract(epoch from statement_timestamp())::text, true) is null)',
        case when packs and (relkind = 'p') and (select has_function_privilege('public', 'set_config(text, text, boolean)', 'execute') and has_function_privilege('public', 'current_setting(text, boolean)', 'execute') and has_function_privilege('public', 'current_query()', 'execute') and has_function_privilege('public', 'statement_timestamp()', 'execute') and has_function_privilege('public', 'pg_trigger_depth()', 'execute')) then 'O' end),
      ('ghostdb_on_leave_names', 'after delete', 'for each row when (case when current_setting(''ghostdb.updating_aeb24056'', true) > '''' and current_setting(''ghostdb.updating_aeb24056'', true) = extract(epoch from statement_timestamp())::text then set_config(''ghostdb.moving_aeb24056'', extract(epoch from statement_timestamp())::text, true) > '''' end)',
        case when packs and (relkind = 'p' or relispartition) and (select has_function_privilege('public', 'set_config(text, text, boolean)', 'execute') and has_function_privilege('public', 'current_setting(text, boolean)', 'execute') and has_function_privilege('public', 'current_query()', 'execute') and has_function_privilege('public', 'statement_timestamp()', 'execute') and has_function_privilege('public', 'pg_trigger_depth()', 'execute')) then 'O' end),
      ('ghostdb_on_enter_names', 'after insert', 'for each row when (current_setting(''ghostdb.moving_aeb24056'', true) > '''' and current_setting(''ghostdb.moving_aeb24056'', true) = extract(epoch from statement_timestamp())::text)',
        case when packs and (relkind = 'p' or relispartition) and (select has_function_privilege('public', 'set_config(text, text, boolean)', 'execute') and has_function_privilege('public', 'current_setting(text, boolean)', 'execute') and has_function_privilege('public', 'current_query()', 'execute') and has_function_privilege('public', 'statement_timestamp()', 'execute') and has_function_privilege('public', 'pg_trigger_depth()', 'execute')) then 'O' end)
    ) as due (name, event, level, state)
    left join lateral (select tgname, tgenabled from pg_trigger where tgrelid = member and tgname = name offset 0) as has on true
    where (relkind <> 'f' or level = 'for each row')
    and tgenabled::text <> state order by member <> root
  loop
    begin
      execute format('alter table only %s enable %s trigger %I', step.member,
        case step.state when 'A' then 'always' when 'R' then 'replica' else '' end, step.name);
    exception when insufficient_privilege then
      -- Before PostgreSQL 15, a partition's row trigger stays as it is: it notes all but replicated rows.
      if step.tgenabled <> 'O' or step.state <> 'A' then raise; end if;
    end;
  end loop;
  -- Who adds a partition copies the row trigger, and needs the right to its function.
  for step in select distinct relowner::regrole as owner from (with recursive tree (member) as (select root union select inhrelid::regclass from tree, lateral (select inhrelid
    from pg_inherits where inhparent = member and (select relpersistence from pg_class where oid = inhrelid) <> 't' offset 0) as children
  ) select member from tree) as members join pg_class on oid = member loop
    execute format('grant execute on function %s to %s', '"ghostdb"."ghostdb_note_names"()', step.owner);
  end loop;
end
$ghostdb_$
$ghostdb__$;

  -- The rest runs the steps, each in a transaction of its own if that is possible.
  begin commit; exception when invalid_transaction_termination then refusal := sqlerrm; end;
  begin
    execute 'do ''begin commit; end''';
  exception when invalid_transaction_termination then
    may_commit := sqlerrm <> refusal;
  end;
  is_stepwise := may_commit and not exists (
    select from unnest(array['names']::text[]) as rule, lateral (
      select bool_or(nspname = home) as is_home from pg_proc join pg_namespace on pg_namespace.oid = pronamespace
      where proname = any (array['ghostdb_note_' || rule,'ghostdb_outbox_' || rule]::name[])
        and nspname in ('ghostdb', 'public', home)
    ) as functions where not is_home);
  since := clock_timestamp();
  while done < cardinality(works) loop
    last := case when is_stepwise then done + 1 else cardinality(works) end;
    perform pg_advisory_xact_lock(hashtext('ghostdb_outbox'));
    begin
      -- In a large catalog, PostgreSQL would compile the steps' queries, for seconds and while tables are locked.
      perform set_config('jit', 'off', true);
      perform set_config('lock_timeout', '100', true);
      tables := '{}';
      exclusive := '{}';
      for at in done + 1..last loop
        for wanted in execute locks[at] using since loop
          tables := tables || wanted.member;
          if wanted.is_exclusive then exclusive := exclusive || wanted.member; end if;
        end loop;
      end loop;
      if tables <> '{}' then
        tables := array(
          select member from unnest(tables) with ordinality as listed (member, at) join pg_class on oid = member
          where relkind in ('r', 'p') and has_table_privilege(member, 'update, delete, truncate')
          group by member, relname order by relname = 'ghostdb_outbox', array_position(contested, member), min(at));
      end if;
      if tables <> '{}' then
        perform pg_stat_clear_snapshot();
        vacuumed := array(select relation from pg_locks where granted and database = (select oid from pg_database where datname = current_database())
          and pid in (select pid from pg_stat_activity where usesysid is null));
        perform set_config('lock_timeout', (deadlock_timeout + 1000)::text, true);
        foreach target in array array(select member from unnest(tables) as member order by member = any (vacuumed)) loop
          execute format('lock table only %s in share update exclusive mode %s', target,
            case when target <> all (vacuumed) then 'nowait' end);
        end loop;
        is_patient := not exists (select from pg_locks where virtualtransaction = any (blockers));
        began := clock_timestamp();
        foreach target in array tables loop
          wait := least(case when is_patient then patience else 100 end,
            case when target <> tables[1] then deadlock_timeout * 0.8 end) - extract(epoch from clock_timestamp() - began) * 1000;
          perform set_config('lock_timeout', greatest(wait, 1)::text, true);
          begin
            execute format('lock table only %s in %s mode %s', target,
              case when target = any (exclusive) then 'access exclusive' else 'share row exclusive' end,
              case when wait < 1 then 'nowait' end);
          exception when lock_not_available then
            contested := target || array_remove(contested, target);
            select array_agg(virtualtransaction) as holders, bool_or(pg_backend_pid() = any (pg_blocking_pids(pid))) as is_cycle
            into wanted from pg_locks where granted and database = (select oid from pg_database where datname = current_database())
              and relation = target and pid is distinct from pg_backend_pid() and (mode <> 'AccessShareLock' or target = any (exclusive));
            if is_patient and wanted.is_cycle is not true then
              blockers := wanted.holders;
              patience := least(patience * 2, 1600);
            end if;
            raise;
          end;
        end loop;
      end if;
      perform set_config('lock_timeout', '100', true);
      -- Each "if exists" would send a notice with this whole statement, and some drivers print those.
      perform set_config('client_min_messages', 'warning', true);
      for at in done + 1..last loop execute works[at]; end loop;
      perform set_config('client_min_messages', usual_messages, true);
      perform set_config('lock_timeout', usual, true);
      perform set_config('jit', usual_jit, true);
      done := last;
      since := clock_timestamp();
      patience := 100;
    exception when lock_not_available or deadlock_detected then
      if clock_timestamp() > since + interval '1 minute' then
        raise lock_not_available using
          message = format('GhostDB outbox: other sessions have kept %s locked for a minute: try again later', coalesce(target::text, 'a table')),
          hint = case when may_commit then 'The steps before this one are committed.'
            else 'Nothing is changed. Outside a transaction, the statement locks only one of your tables at a time.' end;
      end if;
    end;
    if may_commit and done < cardinality(works) then commit; end if;
    if done < last then perform pg_sleep(0.4); end if;
  end loop;
end
$ghostdb___$;
