/**
 * The SQL that makes `ghostdb_outbox`, the table of change records. Triggers insert them, and each `Outbox.layer`
 * deletes them once the cache entries of their rows are invalidated, which is called applying them. `rule` names the
 * mapping from the rows to entries. A record that must be applied again, as after an outage or when a replica of
 * PostgreSQL has caught up, is **postponed**. One that would only fail again is **set aside**.
 *
 * COMPAT(0.2.0, data): `create` makes the table of 0.2.0 and `upgrade` completes it, so that new and old tables take
 * the same path.
 *
 * | column      | meaning                                                                                          |
 * | ----------- | ------------------------------------------------------------------------------------------------ |
 * | `id`        | with `noted`, its time, the key: records from another database, or a dump, have ids of their own |
 * | `data`      | the rule's columns of one row, or an array of them, which is a packed record                     |
 * | `size`      | how many rows that is                                                                            |
 * | `due`       | when a process may take the record: at once, when its lease has ended, or never                  |
 * | `xid`       | the transaction that wrote the record, which is its position in the queue of new records         |
 * | `postponed` | the transaction that last postponed it, which is its position in the queue of postponed records  |
 * | `replicas`  | once it has been applied: a digit for each replica, 1 if that had the record by then             |
 * | `error`     | why it is set aside                                                                              |
 */

import { literal, qualified } from "../../tables/declare/Quote.ts"
import * as Names from "../declare/Names.ts"

export const create = (schema: string): string => `
  if to_regclass(${literal(Names.records(schema))}) is null then
    create table ${Names.records(schema)} (
      id bigint generated always as identity,
      rule text not null,
      data jsonb not null,
      noted timestamptz not null default clock_timestamp(),
      due timestamptz not null default '-infinity',
      error text
    );
  end if;`

/** A query for the tables that `upgrade` must lock, for `LockRetries`: the table of records, if it is out of date. */
export const locks = (schema: string): string => `
  select member, true as is_exclusive from to_regclass(${literal(Names.records(schema))}) as member
  where member is not null and to_regclass(${literal(Names.newRecordsIndex(schema))}) is null`

/**
 * Warns if a publication has the table of records, as one `FOR ALL TABLES` does. A subscriber halts at the first change
 * of a table or a column that it lacks.
 */
const warnIfPublished = (schema: string) => `
    for step in select pubname from pg_publication_tables where schemaname = ${literal(schema)} and tablename = 'ghostdb_outbox' loop
      raise warning 'GhostDB outbox: the publication % includes ghostdb_outbox, so a subscriber that lacks this table stops replicating', step.pubname
        using hint = ${literal(`Run the SQL of Outbox.migration([], { schema: "${schema.replace(/["\\]/g, "\\$&")}" }) on each subscriber.`)};
    end loop;`

/**
 * Adds the columns, indexes and sequence that are missing. A table that is up to date is not locked. Truncation by
 * vacuums is off because it would lock the table, and compression because it would cost a large statement more than it
 * saves. The sequence `lastLoss` holds the time at which a trigger last failed to write its record.
 */
export const upgrade = (schema: string): string => {
  const records = Names.records(schema)
  return `
  if to_regclass(${literal(Names.newRecordsIndex(schema))}) is null then
    alter table ${records}
      drop constraint if exists ghostdb_outbox_pkey,
      add primary key (id, noted),
      add if not exists size int not null default 1,
      add if not exists xid bigint not null default 0,
      add if not exists postponed bigint,
      add if not exists replicas text,
      set (vacuum_truncate = false);
    alter table ${records} alter xid set default txid_current(), alter data set storage external;
    drop index if exists ${["due", "noted", "postponed", "rejected"].map((name) => qualified(schema, `ghostdb_outbox_${name}`)).join(", ")};
    create index ghostdb_outbox_new on ${records} (rule, xid, id) where error is null and postponed is null;
    create index ghostdb_outbox_postponed on ${records} (rule, postponed, id) where error is null and postponed is not null;
    create index ghostdb_outbox_rejected on ${records} (rule) where error is not null;${warnIfPublished(schema)}
  end if;
  if to_regclass(${literal(Names.lastLoss(schema))}) is null then
    create sequence ${Names.lastLoss(schema)};
    grant select on ${Names.lastLoss(schema)} to public;
  end if;`
}
