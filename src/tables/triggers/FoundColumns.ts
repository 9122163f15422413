/**
 * The SQL that chooses which columns a table's trigger records, if the user has given only the table's name. A write
 * then leaves alone the results that were filtered by other values of those columns. The migration writes the names
 * into the trigger function, with a comment that lists them, from which `PgCache` reads them at run time.
 */
import * as ColumnKinds from "../declare/ColumnKinds.ts"
import { literal } from "../declare/Quote.ts"
import { membersOf } from "./Triggers.ts"

/** Each write hashes the value of each recorded column, so their number is limited. The primary key comes first. */
const maxColumns = 32

/**
 * An expression for the names of a table's columns that are in a key or an index, and whose type allows invalidation by
 * value. A name with a quote or a backslash is left out, since it would need escapes in the function. `root` is an
 * expression for the table.
 */
export const of = (root: string) => `array(select attname::text from (
        select name, bool_or(is_primary) as is_primary from (${membersOf(root)}) as members, lateral (
          select number, bool_or(is_primary) as is_primary from (
            select unnest((indkey::int2[])[0:indnkeyatts - 1]), indisprimary from pg_index where indrelid = member
            union all select unnest(conkey), false from pg_constraint where conrelid = member and contype = 'f'
          ) as parts (number, is_primary) group by number
        ) as keys, lateral (select attname from pg_attribute where attrelid = member and attnum = number offset 0) as own (name)
        group by name
      ) as keyed, lateral (select * from pg_attribute where attrelid = ${root} and attname = name offset 0) as pg_attribute
      where attnum > 0 and attgenerated <> 'v'
        and attname !~ ${literal(`["'\\\\]`)} and ${ColumnKinds.ofAttribute} is not null
      order by is_primary desc, attnum limit ${maxColumns})`

/** The start of the comment in the trigger function. The names of the recorded columns follow as JSON. */
export const commentPrefix = "-- The noted columns are "

/** An expression for the columns that a function's source lists. It is empty if the user has declared the columns. */
export const listedIn = (source: string): string =>
  `array(select json_array_elements_text(('[' || nullif(split_part(split_part(${source}, '${commentPrefix}[', 2), E'\\n', 1), ''))::json)::name)`
