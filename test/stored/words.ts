/**
 * The texts in a release's marks and entries that depend on the database. A fixture has `{{name}}` in place of each.
 * They are computed as the releases did, without the package, so a change of a formula in the source is noticed.
 */
import { createHash } from "node:crypto"

const sha256 = (text: string) => createHash("sha256").update(text).digest("hex")

const hash = (parts: unknown) => sha256(JSON.stringify(parts)).slice(0, 32)

/** A query for the facts of the table `orgs` and its server, as JSON. */
export const factsSql = `select json_build_object(
  'start', (extract(epoch from pg_postmaster_start_time()) * 1000000)::bigint::text,
  'recovery', pg_last_wal_replay_lsn(),
  'database', (select oid from pg_database where datname = current_database()),
  'system', (pg_control_system()).system_identifier::text,
  'timeline', left(pg_walfile_name(pg_current_wal_lsn()), 8),
  'file', pg_relation_filenode('ghostdb.ghostdb_outbox'),
  'triggers', md5(string_agg(oid || ':' || xmin, ' ' order by oid)),
  'members', md5(array_agg(distinct tgrelid)::text),
  'columns', (
    select concat_ws(':', left(md5(concat_ws(' ', attrelid, attnum, atttypid, attcollation, attname)), 12), xmin,
      pg_relation_filenode(attrelid))
    from pg_attribute where attrelid = 'orgs'::regclass and attnum > 0)
) from pg_trigger where tgrelid = 'orgs'::regclass`

export const wordsOf = (facts: string): Readonly<Record<string, string>> => {
  const { columns, database, file, members, recovery, start, system, timeline, triggers } = JSON.parse(facts)
  return {
    history: hash([` ${start} ${recovery} ${database} ${file}`, null, [members]]),
    lineage: hash([`${system} ${timeline} ${database}  ${file}`, null, [members]]),
    rule: hash([` ${start} ${recovery} ${database} ${file}`, null, null, null, false]),
    recovery: hash([recovery, start]),
    triggers: hash([triggers, [], true]),
    columns,
    database: `${database}/${start}/`,
    system
  }
}

/** Parses a fixture with these texts in place of its words. Its times move from its member `at` to the present. */
export const filledIn = (text: string, words: Readonly<Record<string, string>>) => {
  const passed = Date.now() - JSON.parse(text).at
  const moved = text.replace(/(?<=: ?)\d{13}\b/g, (time) => `${Number(time) + passed}`)
  return JSON.parse(moved.replace(/\{\{(\w+)\}\}/g, (word, name) => words[name] ?? word))
}

/** A query for the facts of PgCache's log, and of the table `users` with this declaration. */
export const logFactsSql = (rule: string) =>
  `select ghostdb_log.ghostdb_log_confirm(null, array['users'::regclass::oid], array['${rule}'])`

export const logWordsOf = (facts: string, rule: string): Readonly<Record<string, string>> => {
  const { epoch, snapshot, stamps } = JSON.parse(facts)
  return { epoch: sha256(`${epoch},${rule} ${stamps[0]}`).slice(0, 16), snapshot }
}

const sumOf = (rows: string, text = "xmin::text") => `(select sum(hashtextextended(${text}, 0)) from ${rows})`

/** A query for what the definition of `users` depends on, in a database that has no types or operators of its own. */
export const definitionFactsSql = `select json_build_object(
  'common', concat_ws(' ', (extract(epoch from pg_postmaster_start_time()) * 1000000)::bigint, current_database(), 0,
    ${sumOf("pg_auth_members")}, ${sumOf("pg_roles where rolsuper", "concat(oid, rolsuper, rolbypassrls, rolinherit)")}),
  'version', concat_ws(' ', c.oid, c.xmin, nspname, nspacl, ${sumOf("pg_attribute where attrelid = c.oid")})
) from pg_class as c join pg_namespace as n on n.oid = relnamespace where c.oid = 'users'::regclass`

export const definitionOf = (facts: string): string => {
  const { common, version } = JSON.parse(facts)
  return sha256(`${sha256(common)},users,${version}`).slice(0, 16)
}
