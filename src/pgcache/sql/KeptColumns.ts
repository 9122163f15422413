/**
 * Finds the columns that an update has left unchanged, so that it spares the entries which have read only those. This
 * has the SQL for the trigger of a table that is declared only by its name, and the function that reads its answer.
 *
 * The trigger writes a **record** of the changed rows into a log. The migration lists the table's columns in a comment
 * of the trigger function, under an id. Each row in the record of a small update then has that id and a digit for each
 * column, as in `"5d41402a 1101"`. A 1 says that the statement's old and new rows agree in that column, pair by pair.
 * Any pairing will do: if old and new rows agree in all columns that a query reads, the query's result is unchanged.
 *
 * Columns go by their names, which are the same in all partitions. A column that the list lacks counts as changed. The
 * comparison is of bytes, so it needs no equality operator, depends on no setting, and tells `1.0` from `1.00`. Each
 * value is wrapped in `row(…)`, its **image**, so that one array holds values of all types.
 *
 * Only the database knows the columns, so it generates the trigger's source during the migration. {@link comment},
 * {@link ofStatement} and {@link ofRow} are **templates** of that source, whose holes it fills from {@link pieces}. For
 * the columns `id` and `done`, the first two give this. `old_rows` and `new_rows` are the update's transition tables.
 *
 * ```sql
 * -- The compared columns of the list 5d41402a are ["id","done"]
 * if cardinality(changes) between 2 and 200 then
 *   select ghostdb_log_compare('5d41402a', row(array(select array[row("id"),row("done")] from old_rows),
 *     array(select array[row("id"),row("done")] from new_rows))) into kept from (select null "id",null "done") as lost;
 * end if;
 * ```
 */
import type { Json } from "../../core/model/Json.ts"
import { isRecord } from "../../core/model/JsonCodec.ts"
import { Lru } from "../../core/runtime/Lru.ts"
import { keptKey } from "../../tables/declare/TableTags.ts"
import { membersOf } from "../../tables/triggers/Triggers.ts"
import * as Format from "./Format.ts"
import type { Names } from "./LogNames.ts"
import type { Routine } from "./LogSql.ts"

/** An aggregate over `pg_attribute`: the most rows of an update to compare. A value costs about a microsecond. */
const maxRows = "least(100, greatest(10, 2000 / greatest(count(*), 1)))"

/**
 * A value of more stored bytes counts as changed. PostgreSQL keeps such a value outside its row, where an update of
 * another column does not read it, and knows its size without reading it.
 */
const maxBytes = 2000

const commentStart = "-- The compared columns of the list "

/** A trigger sees a virtual column as null. */
const isCompared = "attnum > 0 and not attisdropped and attgenerated <> 'v'"

/** The images of a large value in an old and a new row. They differ from each other, and from any with one field. */
const [largeOld, largeNew] = ["row(0,0)", "row()"]

/** An aggregate over `pg_attribute`: the source of an array with each column's image, as `array[row(old."id"),…]`. */
const imagesOf = (prefix: string, ifLarge: string) => `'array[' || string_agg(format(case attlen
        when -1 then 'case when pg_column_size(${prefix}%1$s)>${maxBytes} then ${ifLarge} else row(${prefix}%1$s) end'
        else 'row(${prefix}%1$s)' end, quoted), ',' order by attnum) || ']'`

/**
 * A relation of one row, with the pieces of source for the table `root`. `compared` is the JSON list of its columns.
 * `max_changes` counts each updated row twice, as old and new. `nulls` selects a null under each column's name. The
 * others are arrays of images: `of_…_rows` for a statement's transition tables, and the rest for a row's trigger.
 */
export const pieces = (
  root: string
): string => `(select coalesce(to_json(array_agg(attname order by attnum))::text, '[]') as compared,
      2 * ${maxRows} as max_changes,
      string_agg('null ' || quoted, ',' order by attnum) as nulls,
      ${imagesOf("", largeOld)} as of_old_rows,
      ${imagesOf("", largeNew)} as of_new_rows,
      ${imagesOf("old.", largeOld)} as of_old,
      ${imagesOf("new.", largeNew)} as of_new
    from pg_attribute, concat('"', replace(attname, '"', '""'), '"') as quoted
    where attrelid = ${root} and ${isCompared} offset 0) as pieces`

/** Puts the value of an expression over {@link pieces} into a template. */
type Hole = (expression: string) => string

const id = "left(encode(sha256(convert_to(compared, 'UTF8')), 'hex'), 8)"

export const comment = (hole: Hole): string => `${commentStart}${hole(id)} are ${hole("compared")}`

/**
 * Sets the variable `kept` to the id and the digits, in a statement's trigger, whose variable `changes` has the old and
 * the new rows. If a listed column was dropped, its name finds the outer query's null instead, and causes no error.
 */
export const ofStatement = (names: Names, hole: Hole): string =>
  `if cardinality(changes) between 2 and ${hole("max_changes")} then
          select ${names.compare}('${hole(id)}', row(array(select ${hole("of_old_rows")} from old_rows),
            array(select ${hole("of_new_rows")} from new_rows))) into kept from (select ${hole("nulls")}) as lost;
        end if;`

/** Sets `kept` in a row's trigger. While the table lacks a listed column, that fails, and none counts as kept. */
export const ofRow = (names: Names, hole: Hole): string => `        if tg_op = 'UPDATE' then
          kept := ${names.compare}('${hole(id)}', row(array[${hole("of_old")}], array[${hole("of_new")}]));
        end if;`

/**
 * The condition that a table is partitioned, or has a parent or a child. Only then does its trigger get {@link ofRow},
 * since the row trigger of any other table serves only replication.
 */
export const mayFireForRows = (root: string): string =>
  `(select relkind = 'p' or exists (select from pg_inherits where inhrelid = oid) or exists (select from pg_inherits where inhparent = oid)
        from pg_class where oid = ${root})`

/**
 * The shared function that gives the id and the digits for a record, from a list's id and a composite of two matrices:
 * the images of the old rows, and of the new ones. PL/pgSQL takes no array of composites by itself. If some trigger has
 * skipped the insert of a row that moves to another partition, the matrices differ in height, and so in each column.
 */
export const compare = (names: Names): Routine => ({
  signature: `${names.compare}(text, record)`,
  header: "returns text language plpgsql",
  source: `${Format.comment}
  declare
    images alias for $2;
    kept pg_catalog.text := $1 || ' ';
  begin
    for at in 1..array_length(images.f1, 2) loop
      kept := kept || record_image_eq(row((images.f1)[:][at:at]), row((images.f2)[:][at:at]))::int::text;
    end loop;
    return kept;
  end`
})

/** The list of compared columns, as read from an installed trigger function, and what the table has now. */
export interface List {
  readonly id: string
  readonly listed: ReadonlyArray<string>
  /** The columns that a migration would list now. */
  readonly actual: ReadonlyArray<string>
  /** The columns that choose a row's partition. */
  readonly keys: ReadonlyArray<string>
}

/**
 * An expression for the columns of all partition keys. `pg_depend` lists each as an internal dependent of its own
 * table, also if it is part of an expression. `offset 0` keeps the planner to the indexes.
 */
const partitionKeysOf = (root: string) => `array(select distinct attname from (${membersOf(root)}) as members, lateral (
        select (select attname from pg_attribute where attrelid = member and attnum = objsubid) from pg_depend
        where classid = 'pg_class'::regclass and objid = member and objsubid > 0 and deptype = 'i' offset 0) as keys)`

/** An expression for the JSON of the {@link List} in a function's source, which is null if it has none. */
export const listIn = (
  source: string,
  root: string
): string => `(select json_build_object('id', parts[1], 'listed', parts[2]::json,
      'actual', array(select attname from pg_attribute where attrelid = ${root} and ${isCompared} order by attnum),
      'keys', ${partitionKeysOf(root)})
    from regexp_match(${source}, '(?n)^ *${commentStart}([0-9a-f]+) are (.*)$') as parts where parts is not null)`

/**
 * Makes the function that gives the columns which the update of a record's row has kept. A process may meet the id of
 * another list for a moment after a migration, and no column then counts as kept. Nor does any if a partition key has
 * changed: the row may have left its partition, which changes a query of that partition whichever columns it reads.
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
