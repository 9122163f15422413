/**
 * A table that is given by its name alone. Its migration finds the keys and indexed columns, and the trigger notes only
 * digests of their values, since any of them may be a token. The names and the digests are a stored format.
 */
import * as Sha256 from "../../core/model/Sha256.ts"
import * as DeclaredTable from "./DeclaredTable.ts"
import * as RuleNames from "./RuleNames.ts"
import * as Secrets from "./Secrets.ts"
import * as TableTags from "./TableTags.ts"

/** Declares the table `todos` or `schema.todos`. Throws if a name is invalid. */
export const make = (name: string): DeclaredTable.Table => {
  const dot = name.indexOf(".")
  const [schema, table] = [dot < 0 ? undefined : name.slice(0, dot), name.slice(dot + 1)]
  const declared = DeclaredTable.make(table, {}, { schema })
  // No other declaration has an empty text in the first place.
  const own = RuleNames.ofTable(table, [TableTags.ofTable(schema, table), ""], ["", declared.all.table])
  return { ...declared, name: own, isNamed: true, all: { ...declared.all, declaration: own } }
}

/** A column's name in notes and tags, and among the columns that `Rows.tagsFor` takes. */
export const nameOf = (column: string): string => `digest(${column})`

/** A digest has so many hexadecimal digits. Two values with the same one only share their invalidations. */
const digits = 16

/** An expression for the digest of a text. */
export const digestIn = (text: string): string => `left(${Secrets.hashed(text)}, ${digits})`

/** The rows in which a column has one of these texts. */
export const where = (
  { all, schema, table }: DeclaredTable.Table,
  column: string,
  texts: ReadonlyArray<string | null>
): DeclaredTable.Rows => {
  const distinct = [...new Set(texts)]
  if (distinct.length > DeclaredTable.maxWhereValues) return all
  const digests = distinct.map((text) => (text === null ? null : Sha256.hex(text).slice(0, digits)))
  const tags = TableTags.recorder(TableTags.ofTable(schema, table), nameOf(column))(digests)
  return { ...all, tagsFor: (columns) => (columns.has(nameOf(column)) ? tags : all.tagsFor(columns)) }
}
