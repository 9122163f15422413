/**
 * The SQL by which the trigger of a table by name finds the columns that an update has kept, and the reading of its answer.
 *
 * The migration lists the table's columns in a comment of the function, under an id. Each row of a small update's note
 * then has that id and a digit for each column, as in `"5d41402a 1101"`. A 1 says that the statement's old and new rows
 * agree in that column, pair by pair. Any pairing will do: if they agree in all that a query reads, it cannot tell the
 * table from what it was.
 *
 * Columns go by their names, which are the same in all partitions. A column that the list lacks counts as changed, and
 * so do all of them while the table lacks a listed one. The comparison is of bytes, so it needs no equality operator,
 * depends on no setting, and tells `1.0` from `1.00`.
 */
import type { Json } from "../../core/model/Json.ts"
import { isRecord } from "../../core/model/JsonCodec.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import { literal } from "../../tables/declare/Quote.ts"
import { keptKey } from "../../tables/declare/TableTags.ts"
import { membersOf } from "../../tables/triggers/Triggers.ts"

/** An update of more rows is not compared. */
export const maxRows = 100

/**
 * An old value of more stored bytes counts as changed. PostgreSQL knows that size without reading the value, which an
 * update of another column does not read either.
 */
export const maxBytes = 8192

const comment = "-- The compared columns of the list "

/** A trigger sees a virtual column as null. */
const isCompared = "attnum > 0 and not attisdropped and attgenerated <> 'v'"

/** An aggregate over `pg_attribute`, for the source of an expression that has the digits of two rows. */
const digitsOf = (old: string, next: string) => {
  const isSame = `record_image_eq(row(${old}.%1$I), row(${next}.%1$I))`
  return `'translate(array_to_string(array[' || string_agg(format(case attlen
          when -1 then 'case when pg_column_size(${old}.%1$I) > ${maxBytes} then false else ${isSame} end'
          else '${isSame}' end, attname), ', ' order by attnum) || '], ''''), ''tf'', ''10'')'`
}

/** No column can be called `ctid`. The full join shows a row without a partner, as when a trigger has swallowed a moved row. */
const numbered = (rows: string) => `(select row_number() over () as ctid, * from ${rows})`

const code = `
      ${comment}%1$s are %2$s
      if tg_op = 'UPDATE' and tg_level = 'STATEMENT' and cardinality(changes) between 2 and ${2 * maxRows} then
        select '%1$s ' || bit_and(%3$s::varbit)::text into kept
        from ${numbered("old_rows")} as o full join ${numbered("new_rows")} as n on o.ctid = n.ctid
        having count(o.ctid) = count(n.ctid);
      elsif tg_op = 'UPDATE' and tg_level = 'ROW' then
        kept := '%1$s ' || %4$s;
      end if;`

/**
 * An expression for the PL/pgSQL that sets `kept`, once `changes` has the changed rows. `root` is an expression for the
 * table.
 */
export const comparison = (root: string): string => `(select case when names is null then '' else
      format(${literal(code)}, left(encode(sha256(convert_to(names, 'UTF8')), 'hex'), 8), names, of_pairs, of_row) end
    from (select to_json(array_agg(attname order by attnum))::text as names,
        ${digitsOf("o", "n")} as of_pairs,
        ${digitsOf("old", "new")} as of_row
      from pg_attribute where attrelid = ${root} and ${isCompared} offset 0) as compared)`

/** An expression for a row of a note, with the text of `kept`. */
export const added = (row: string, kept: string): string => `${row} || jsonb_build_object(${literal(keptKey)}, ${kept})`

/** What an inspection finds of a function's comparison. */
export interface List {
  readonly id: string
  readonly listed: ReadonlyArray<string>
  /** The columns that a migration would list now. */
  readonly actual: ReadonlyArray<string>
  /** The columns that choose a row's partition. */
  readonly keys: ReadonlyArray<string>
}

/**
 * An expression for the JSON of a function's {@link List}, which is null if it has none. A partition key's columns
 * depend on their own table, also if they are part of an expression.
 */
export const listIn = (
  source: string,
  root: string
): string => `(select json_build_object('id', parts[1], 'listed', parts[2]::json,
      'actual', array(select attname from pg_attribute where attrelid = ${root} and ${isCompared} order by attnum),
      'keys', array(select distinct attname from (${membersOf(root)}) as members, lateral (
        select (select attname from pg_attribute where attrelid = member and attnum = objsubid) from pg_depend
        where classid = 'pg_class'::regclass and objid = member and objsubid > 0 and deptype = 'i' offset 0) as keys))
    from regexp_match(${source}, '(?n)^ *${comment}([0-9a-f]+) are (.*)$') as parts where parts is not null)`

/**
 * Makes the function that gives the columns which the update of a note's row has kept. A process may meet the id of
 * another list for a moment after a migration, and then knows of none. Nor does it if the row may have moved, since a
 * reader of one partition misses it then, whichever columns that reads.
 */
export const reader = ({ actual, id, keys, listed }: List): ((row: Json) => ReadonlySet<string> | undefined) => {
  const [known, exists] = [new Lru<string, ReadonlySet<string>>(100), new Set(actual)]
  const parse = (text: string) => {
    const [ofList, digits = ""] = text.split(" ")
    const kept = new Set(listed.filter((name, at) => ofList === id && digits[at] === "1" && exists.has(name)))
    if (!keys.every((name) => kept.has(name))) kept.clear()
    known.set(text, kept)
    return kept
  }
  return (row) => {
    const text = isRecord(row) ? row[keptKey] : undefined
    if (typeof text !== "string") return undefined
    const kept = known.use(text) ?? parse(text)
    return kept.size > 0 ? kept : undefined
  }
}
