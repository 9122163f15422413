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

/** A query for the numbers of the columns that the table `member` has in the key of an index, or in a foreign key. */
const keyNumbers = `select number, bool_or(is_primary) as is_primary from (
            select unnest((indkey::int2[])[0:indnkeyatts - 1]), indisprimary from pg_index where indrelid = member
            union all select unnest(conkey), false from pg_constraint where conrelid = member and contype = 'f'
          ) as parts (number, is_primary) group by number`

/**
 * A query for the names of those columns in a table and all its partitions (its members), whose numbers may differ.
 * Here and below, `offset 0` keeps the planner to the catalog's indexes.
 */
const keyNamesOf = (
  root: string
) => `select name, bool_or(is_primary) as is_primary from (${membersOf(root)}) as members, lateral (
          ${keyNumbers}
        ) as keys, lateral (select attname from pg_attribute where attrelid = member and attnum = number offset 0) as own (name)
        group by name`

/**
 * An expression for those names whose type allows invalidation by value (`ofAttribute`, which reads the row of
 * `pg_attribute`). A virtual column (`v`) is left out, since a trigger does not get its value. So is a name with a
 * quote or a backslash, since it would need escapes in the function. `root` is an expression for the table.
 */
export const of = (root: string) => `array(select attname::text from (
        ${keyNamesOf(root)}
      ) as keyed, lateral (select * from pg_attribute where attrelid = ${root} and attname = name offset 0) as pg_attribute
      where attnum > 0 and attgenerated <> 'v'
        and attname !~ ${literal(`["'\\\\]`)} and ${ColumnKinds.ofAttribute} is not null
      order by is_primary desc, attnum limit ${maxColumns})`

/** The start of the comment in the trigger function. The names of the recorded columns follow as JSON. */
export const commentPrefix = "-- The noted columns are "

/** An expression for the columns that a function's source lists. It is empty if the user has declared the columns. */
export const listedIn = (source: string): string =>
  `array(select json_array_elements_text(('[' || nullif(split_part(split_part(${source}, '${commentPrefix}[', 2), E'\\n', 1), ''))::json)::name)`
