/** Quoting for SQL. DDL takes no parameters, so every name and text in it goes through one of these functions. */

export const identifier = (name: string): string => `"${name.replaceAll('"', '""')}"`

export const qualified = (schema: string | undefined, name: string): string =>
  schema === undefined ? identifier(name) : `${identifier(schema)}.${identifier(name)}`

/** Quotes a text for SQL. An escape string means the same whatever `standard_conforming_strings` is. */
export const literal = (text: string): string =>
  `${text.includes("\\") ? "E" : ""}'${text.replaceAll("\\", "\\\\").replaceAll("'", "''")}'`

/** Puts code between dollar quotes that do not occur in it. */
export const dollarQuoted = (code: string, tag = "ghostdb"): string =>
  code.includes(`$${tag}$`) ? dollarQuoted(code, `${tag}_`) : `$${tag}$\n${code}\n$${tag}$`

export const array = (texts: ReadonlyArray<string>, type: string): string =>
  `array[${texts.map(literal).join(", ")}]::${type}[]`
