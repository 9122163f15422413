/**
 * Lists the built-in functions and keywords of PostgreSQL that are not immutable, by whether a query that uses one can
 * be cached: those that give the time, those that are harmless, and system columns that change without a write.
 */

const oneOf = (...names: ReadonlyArray<string>) => new RegExp(`^(?:${names.join(" ").replaceAll(" ", "|")})$`)

export const timeKeyword = oneOf("current_date current_time current_timestamp localtime localtimestamp")

/** `age` uses the present time only with one argument. */
export const timeFunction = oneOf("now age timeofday (?:clock|statement|transaction)_timestamp")

/** The functions that depend only on their arguments, the session's settings and what the catalog version covers. */
export const harmless = oneOf(
  "jsonb?_(?:agg|object_agg|build|to|populate|path)\\w* (?:row|array)_to_json to_jsonb?",
  "to_(?:char|date|number|timestamp|tsvector) \\w*to_tsquery ts_headline",
  "concat concat_ws format array_to_string quote_literal quote_nullable length convert(?:_from|_to)?",
  "date date_(?:trunc|part|add|subtract) extract time timetz timezone timestamp timestamptz make_timestamptz overlaps",
  "generate_series numeric money text xml enum_(?:first|last|range) pg_typeof pg_column_size pg_sleep(?:_for)?",
  "current_(?:setting|user|database|schemas?) session_user pg_has_role"
)

/** The harmless functions in C of the extensions `unaccent`, PostGIS and `pg_trgm`. */
export const harmlessInC = oneOf("unaccent st_asgeojson (?:strict_)?(?:word_)?similarity(?:_commutator)?_op")

export const physicalColumn = oneOf("ctid xmax cmin cmax")
