/**
 * A table that the user gives to `PgCache` by its name alone, without columns. Its migration finds the keys and indexed
 * columns, and the trigger records only digests of their values, since any of them may be secret. A cached result has a
 * tag for each digest that it depends on. The names and the digests are a stored format.
 */
import * as Sha256 from "../../core/model/Sha256.ts"
import * as FeatureTests from "../../core/runtime/FeatureTests.ts"
import * as NodeInternals from "../../core/runtime/NodeInternals.ts"
import * as DeclaredTable from "./DeclaredTable.ts"
import * as RuleNames from "./RuleNames.ts"
import * as Secrets from "./Secrets.ts"
import * as TableTags from "./TableTags.ts"

/**
 * Declares the table `todos` or `schema.todos`. Throws if a name is invalid. The result is like the declaration of a
 * table with an empty list of columns, but has a `name` of its own, after which its triggers are named.
 */
export const make = (name: string): DeclaredTable.Table => {
  const dot = name.indexOf(".")
  const [schema, table] = [dot < 0 ? undefined : name.slice(0, dot), name.slice(dot + 1)]
  const declared = DeclaredTable.make(table, {}, { schema })
  const { all } = declared
  // The name hashes two lists. The first is as for any declaration: the table's tag, and the name of its cache, of
  // which it has none. An ordinary second list begins with the quoted name, so the `""` keeps the two kinds apart.
  const ruleName = RuleNames.ofTable(table, [TableTags.ofTable(schema, table), ""], ["", all.table])
  return { ...declared, name: ruleName, isNamed: true, all: { ...all, declaration: ruleName } }
}

/** A column's name in change records and tags, and among the columns that `Rows.tagsFor` takes. */
export const nameOf = (column: string): string => `digest(${column})`

/** A digest has so many hexadecimal digits. Two values with the same one only share their invalidations. */
const digits = 16

export const digestIn = (text: string): string => `left(${Secrets.hashed(text)}, ${digits})`

let sha256: ((text: string) => string) | undefined

/** A load may name hundreds of values, and the runtime's own SHA-256 is three times as fast as the portable one. */
const fastestSha256 = (): ((text: string) => string) => {
  const { hash } = Object(NodeInternals.builtin("node:crypto"))
  const native = (text: string): string => hash("sha256", text, "hex")
  return FeatureTests.once(() => native("é") === Sha256.hex("é"))() ? native : Sha256.hex
}

const digestOf = (text: string | null): string | null => {
  sha256 ??= fastestSha256()
  return text === null ? null : sha256(text).slice(0, digits)
}

/**
 * Makes the function that describes the rows in which a column has one of some distinct texts. Their `tagsFor` gets the
 * columns that the triggers record. It gives a tag for each digest, or the whole table's tag if this column is missing.
 */
export const where = (
  { all, schema, table }: DeclaredTable.Table,
  column: string
): ((texts: ReadonlyArray<string | null>) => DeclaredTable.Rows) => {
  const name = nameOf(column)
  const tagsOf = TableTags.readerTagsOf(TableTags.ofTable(schema, table), name)
  return (texts) => {
    const tags = tagsOf(texts.map(digestOf))
    return { ...all, tagsFor: (columns) => (columns.has(name) ? tags : all.tagsFor(columns)) }
  }
}
