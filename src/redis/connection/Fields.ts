/** Reads a reply that is a list of names and values, as those of `HELLO` and `SENTINEL` are. */

/** The value of a name, or "" if the reply lacks it. */
export const fieldOf = (fields: unknown, name: string): string =>
  Array.isArray(fields) && fields.includes(name) ? String(fields[fields.indexOf(name) + 1]) : ""
